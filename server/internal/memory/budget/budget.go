// Package budget sizes the memory and file descriptor budgets shared by all clients, and charges new connections
// against them.
package budget

import (
	"cmp"
	"net"
	"os"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt/internal/cluster/metric"
	"redoubt/internal/system/memory"
	"redoubt/server/internal/monitoring/stats"
	"redoubt/server/internal/remote/relay"
	"redoubt/server/internal/socket/connection"
	"redoubt/server/internal/socket/output"
)

// SessionBytes is the approximate memory of an idle connection: mostly the buffers of redcon and a goroutine stack.
const SessionBytes = 22 << 10

// A node that is short of memory or file descriptors may refuse thousands of clients at once. It logs refusalLogLines
// of them in each refusalLogInterval.
const (
	refusalLogInterval = 10 * time.Second
	refusalLogLines    = 10
)

// Resources holds the limits that all connections share, among them the budget of memory and file descriptors, and
// charges new connections to that budget. A connection itself charges what it receives and queues, and
// quota.Account charges what the engine uses for it.
type Resources struct {
	Limits connection.Limits
	Spools output.SpoolSpace
	stats  *stats.Server
	log    *zap.Logger // rate-limited
}

// Config holds the fields of server.Config with the same names.
type Config struct {
	MaxMemoryClients int64
	MaxMemoryReplies int64
	ProtoMaxBulkLen  int64
	ClientsPossible  int
	DataDir          string

	FreeBytes func(dir string) (uint64, error) // see osenv.Env
}

// New returns unused resources.
func New(cfg Config, stats *stats.Server, log *zap.Logger) *Resources {
	r := &Resources{stats: stats, log: log.WithOptions(zap.WrapCore(func(core zapcore.Core) zapcore.Core {
		return zapcore.NewSamplerWithOptions(core, refusalLogInterval, refusalLogLines, 0)
	}))}
	// A maxmemory-clients below the default does not lower the number of connections. That is what maxclients is for.
	defaultSize := memory.ForClients(0)
	size := cmp.Or(cfg.MaxMemoryClients, defaultSize)
	r.Limits.Budget = connection.NewBudget(connection.BudgetConfig{
		Size:        size,
		Connections: max(size, defaultSize) / 2,
		Files:       cfg.ClientsPossible,
		Queued:      cfg.MaxMemoryReplies,
	})
	r.Spools = output.SpoolSpace{
		Budget:    r.Limits.Budget,
		Dir:       cmp.Or(cfg.DataDir, os.TempDir()),
		FreeBytes: cfg.FreeBytes,
		OnFailure: func(err error) {
			r.log.Warn("a long reply to a write stays in memory until its client reads", zap.Error(err))
		},
	}
	r.Limits.OnDisconnect = r.NoteEviction
	r.Limits.BulkMax.Store(cfg.ProtoMaxBulkLen)
	return r
}

// NewConn returns the connection from which redcon reads.
func (r *Resources) NewConn(conn net.Conn, sentinel, plain bool) *connection.Conn {
	c := connection.New(conn, &r.Limits, &r.stats.Values)
	c.Sentinel = sentinel
	c.Plain = plain
	c.OnViolation = func(string) { r.stats.CountErrors("ERR", 1) }
	return c
}

// NoteEviction reports a client that is disconnected because of the memory that it holds.
func (r *Resources) NoteEviction(client net.Addr, reason error, bytes int64) {
	r.stats.Add(metric.EvictedClients, 1)
	r.log.Warn("a client is disconnected", zap.Stringer("client", client), zap.String("reason", reason.Error()),
		zap.Int64("bytes", bytes))
}

// Connect charges a connection to its share. If the budget is exhausted, it logs that and returns false.
func (r *Resources) Connect(share *connection.Share, conn net.Conn, f connection.Footprint) bool {
	if connection.IsTLS(conn) {
		f.Bytes += connection.TLSBytes
	}
	if share.Connect(f) {
		return true
	}
	r.log.Warn("a client is refused: connections take half of maxmemory-clients, or all files that they may open",
		zap.Stringer("client", conn.RemoteAddr()))
	return false
}

// ClientBytes returns the approximate memory of all clients.
func (r *Resources) ClientBytes() int64 {
	return r.Limits.Budget.Taken(connection.Connections, connection.Requests, connection.Copies, connection.Replies)
}

// RequestBytes returns the memory of all requests, including the copies of writes.
func (r *Resources) RequestBytes() int64 {
	return r.Limits.Budget.Taken(connection.Requests, connection.Copies)
}

// RelayFootprint is the footprint of a connection that this node relays to another node.
var RelayFootprint = connection.Footprint{Bytes: 32 << 10, Files: 2}

// SessionFootprint returns the footprint of a session. relayed is nil unless another node relays the client, which
// adds the connection to that node and a socket pair.
func SessionFootprint(relayed *relay.Conn) connection.Footprint {
	if relayed == nil {
		return connection.Footprint{Bytes: SessionBytes, Files: 1}
	}
	if relayed.Stream() != nil {
		return connection.Footprint{Bytes: SessionBytes}
	}
	return connection.Footprint{Bytes: SessionBytes + RelayFootprint.Bytes, Files: 3, Reserved: relayed.IsCall()}
}

// LimitClients lowers maxclients to the number of files that the process may open. possible is 0 if there is no limit.
func LimitClients(wanted, possible int, log *zap.Logger) int {
	if possible == 0 || wanted <= possible {
		return wanted
	}
	log.Warn("maxclients is lowered, since the process may open too few files: raise the limit (ulimit -n, "+
		"LimitNOFILE=)",
		zap.Int("wanted", wanted), zap.Int("maxclients", possible))
	return possible
}

package clientlist

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/socket/connection"
)

// Profile tracks a client's labels and recent activity, for CLIENT LIST and the idle timeout.
type Profile struct {
	Opened   time.Duration // on the server's clock
	fd       int           // -1 if the connection has no socket
	Received int           // commands that redcon has delivered

	// Other goroutines read these for CLIENT LIST.
	PipelineBytes atomic.Int64                   // the size of the last pipeline
	argBytes      atomic.Int64                   // see ShowArgs
	LastUse       atomic.Int64                   // when the last pipeline began, on the server's clock
	Last          atomic.Pointer[commands.Entry] // the command of the last call
	mu            sync.Mutex
	Labels        Labels // written under mu, and only by the session, which may read it without the lock

	addr, localAddr string // formatted by the first Describe, under mu

	// Only IdleFor uses these.
	moved     int64 // the last result of connection.Conn.Moved
	idleSince time.Duration
}

// Labels holds the attributes set by CLIENT and HELLO.
type Labels struct {
	Name, LibName, LibVersion string
	NoEvict, NoTouch          bool
	CapaRedirect              bool
	Replica                   bool
}

// IsGoRedis reports whether the client is go-redis, which resends its writes in flight when its master changes.
func (l Labels) IsGoRedis() bool { return strings.HasPrefix(l.LibName, "go-redis") }

// FollowsLeader reports whether the client is known to be another library. Several of those only leave a node on
// +switch-master, and need that before its port closes. Older versions of StackExchange.Redis only set a name.
func (l Labels) FollowsLeader() bool {
	return l.LibName != "" && !l.IsGoRedis() || strings.Contains(l.Name, "SE.Redis")
}

// Init prepares the profile of a new connection.
func (p *Profile) Init(conn *connection.Conn, now time.Duration) {
	p.Opened = now
	p.fd = -1
	p.idleSince = now
	p.LastUse.Store(int64(now))
	if socket := conn.Socket(); socket != nil {
		_ = socket.Control(func(fd uintptr) { p.fd = int(fd) })
	}
}

// Get returns the labels. Any goroutine may call it.
func (p *Profile) Get() Labels {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.Labels
}

// Update changes the labels. Only the session may call it.
func (p *Profile) Update(change func(*Labels)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(&p.Labels)
}

// NotePipeline records that a pipeline begins.
func (p *Profile) NotePipeline(commands []redcon.Command, now time.Duration) {
	p.LastUse.Store(int64(now))
	size := 0
	for i := range commands {
		size += len(commands[i].Raw)
	}
	p.PipelineBytes.Store(int64(size))
}

// ShowArgs makes CLIENT LIST show the size of the arguments of a call, until the returned function is called. It is
// used only for calls during which CLIENT LIST can run.
func (p *Profile) ShowArgs(args [][]byte) (hide func()) {
	size := 0
	for _, arg := range args {
		size += len(arg)
	}
	p.argBytes.Store(int64(size))
	return func() { p.argBytes.Store(0) }
}

// IdleFor returns how long the connection has had no traffic, as sampled by successive calls. A client that is waiting
// for a reply or for messages is never idle.
func (p *Profile) IdleFor(conn *connection.Conn, now time.Duration) time.Duration {
	if moved := conn.Moved(); moved != p.moved || conn.Executing() || conn.IsListening() {
		p.moved = moved
		p.idleSince = now
	}
	return now - p.idleSince
}

// Describe overwrites e with what the profile and the connection know. Any goroutine may call it.
func (p *Profile) Describe(e *Entry, conn *connection.Conn, now time.Duration) Labels {
	p.mu.Lock()
	if p.addr == "" {
		p.addr, p.localAddr = conn.RemoteAddr().String(), conn.LocalAddr().String()
	}
	labels := p.Labels
	*e = Entry{
		Addr:         p.addr,
		LocalAddr:    p.localAddr,
		FD:           p.fd,
		Name:         labels.Name,
		LibName:      labels.LibName,
		LibVersion:   labels.LibVersion,
		CapaRedirect: labels.CapaRedirect,
		Age:          now - p.Opened,
		Idle:         now - time.Duration(p.LastUse.Load()),
		ArgBytes:     p.argBytes.Load(),
	}
	p.mu.Unlock()
	e.OutputPieces, _ = conn.Out.Queued()
	e.OutputBytes = conn.Out.Unsent()
	if conn.Executing() {
		e.QueryBytes = p.PipelineBytes.Load()
	}
	if last := p.Last.Load(); last != nil {
		e.Command = last.Spec.FullName()
	}
	return labels
}

// ErrName refuses a name that is not printable.
var ErrName = resp.NewError("ERR Client names cannot contain spaces, newlines or special characters.")

// IsPrintable reports whether a name can be shown by CLIENT LIST, which separates its fields by spaces.
func IsPrintable(name []byte) bool {
	return !slices.ContainsFunc(name, func(c byte) bool { return c < '!' || c > '~' })
}

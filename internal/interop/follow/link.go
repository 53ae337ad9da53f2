package follow

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command/following"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

const (
	// readTimeout corresponds to Redis's repl-timeout. An idle master sends a PING every ten seconds.
	readTimeout     = time.Minute
	readBufferBytes = 256 << 10
	// valkeyVersion is announced to Valkey to indicate which RDB files this replica can read. Otherwise Valkey refuses
	// to send hashes with expiring fields.
	valkeyVersion = "9.0.0"
)

// A link replicates from one master of the source.
//
// After connect has performed the PSYNC handshake, three loops run until one of the first two fails:
//
//   - run reads the RDB file, if the master sends one, and then the command stream, and logs both in batches.
//   - monitor measures the lag, and checks that a Redis Cluster master still has its slots.
//   - A keepalive calls acknowledge, so that the master keeps the connection while the cluster is stalled.
//
// A master answers no commands on a replication connection, so queries use a second one.
type link struct {
	// The turn embeds the node's Follower, which provides open, Login, Log and Engine.
	*turn

	index       int // among the source's masters
	masterCount int

	// connect sets these fields. Afterwards, only run changes master.
	master            following.Master // the position at which the command stream starts
	fullSync          bool             // an RDB file precedes the command stream
	slots             *slotSet         // nil unless the source is a Redis Cluster
	clampsEntriesRead bool             // the master caps the ENTRIESREAD of XGROUP, so the cluster must too
	conn              net.Conn
	in                *bufio.Reader // reads conn through link.Read

	// These are the replication offsets up to which the stream has been read, and committed by the cluster. During a
	// full sync, applied is negative: see loader.offset.
	received, applied atomic.Int64

	lastReadAt atomic.Int64 // in Unix milliseconds
	bytesRead  atomic.Int64 // since the start of the RDB file, if there is one
	fileBytes  atomic.Int64 // the announced size of the RDB file, or 0
	lag        lagTracker

	queries struct {
		await.Mutex
		conn  *source // nil until the first query, and after a failed one
		close context.CancelFunc
	}
}

// connect makes the node a replica of the master. It requests a partial resync unless forceFullSync is set or the
// cluster has no position in the master's stream. The connection is closed when ctx ends.
func (l *link) connect(ctx context.Context, forceFullSync bool) error {
	if l.conn != nil {
		l.conn.Close()
	}
	s, err := l.open(ctx, l.master.Addr)
	if err != nil {
		return err
	}
	if l.master.Slots != "" {
		l.slots = new(slotSet)
		if err := errors.Join(l.slots.add(l.master.Slots), s.checkSlots(l.master.Slots)); err != nil {
			return err
		}
	}
	// The options are sent separately, because a server rejects a whole REPLCONF if it does not know one of them.
	for _, options := range [][]any{
		{"listening-port", l.Login().Port},
		{"capa", "eof", "capa", "psync2"},
		{"version", valkeyVersion},
	} {
		if _, err := s.do("REPLCONF", options...); err != nil && !redisreply.Is(err, redisreply.UnknownOption) {
			return err
		}
	}
	l.clampsEntriesRead = s.clampsEntriesRead

	// What follows PSYNC is not all RESP, so the link reads the socket itself from here on.
	l.conn = s.Conn
	l.in = bufio.NewReaderSize(l, readBufferBytes)
	return l.psync(!forceFullSync && l.master.ID != "")
}

// psync sends PSYNC and moves the link to the position that the master grants. A master may answer a request to resume
// with a full sync.
func (l *link) psync(resume bool) error {
	id, next := "?", int64(-1)
	if resume {
		id, next = l.master.ID, l.master.Offset+1
	}
	if err := l.write(resp.AppendCommand(nil, "PSYNC", []byte(id), resp.Decimal(next))); err != nil {
		return err
	}
	reply, err := l.readLine()
	if err != nil {
		return err
	}
	switch words := strings.Fields(following.Printable(reply)); {
	case words[0] == "+CONTINUE" && resume: // +CONTINUE [id]
		if len(words) > 1 { // a server's replication ID changes when it is promoted
			l.master.ID = words[1]
		}
		l.applied.Store(l.master.Offset)
	case words[0] == "+FULLRESYNC" && len(words) == 3: // +FULLRESYNC id offset
		offset, err := strconv.ParseInt(words[2], 10, 64)
		if err != nil || offset < 0 {
			return fmt.Errorf("invalid offset in the reply to PSYNC: %.200s", reply)
		}
		l.master.ID = words[1]
		l.master.Offset = offset
		l.master.DB = 0
		l.fullSync = true
		l.applied.Store(-1)
	default:
		return fmt.Errorf("unexpected reply to PSYNC: %.200s", reply)
	}
	l.received.Store(l.master.Offset)
	return nil
}

// run logs what the master sends until an error occurs. It reads the next batch while the previous one is being logged.
func (l *link) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches := make(chan *batch)
	var readErr error // valid once batches is closed
	go func() {
		defer close(batches)
		out := &batcher{ctx: ctx, to: batches}
		readErr = l.receive(out)
		_ = out.flush() // keep what arrived before the failure; flush fails only if ctx is done
	}()
	for b := range batches {
		if err := l.logBatch(ctx, b); err != nil {
			return err
		}
	}
	return readErr
}

// receive passes the RDB file, if any, and the command stream to out. It always ends with an error.
func (l *link) receive(out *batcher) error {
	if l.fullSync {
		if err := l.receiveFile(out); err != nil {
			return err
		}
		l.Log.Info("received the RDB file of a master", zap.String("master", l.master.Addr),
			zap.Int64("bytes", l.bytesRead.Load()))
	}
	out.add(following.ResumeStep(l.master))
	// If a Redis Cluster has moved slots between masters while they wrote their files, some keys may be in none of
	// them. The flag makes logBatch verify the master's slots before it logs this step.
	out.mayMigrate = true
	if err := out.flush(); err != nil {
		return err
	}
	return l.receiveCommands(out)
}

// acknowledge tells the master the offset that is durable in the cluster, so that the master's WAIT counts the cluster
// as a replica. During a full sync there is no such offset, and it sends the empty line that Redis uses as a keepalive.
func (l *link) acknowledge() {
	ack := []byte("\n")
	if applied := l.applied.Load(); applied >= 0 {
		ack = resp.AppendCommand(nil, "REPLCONF", []byte("ACK"), resp.Decimal(applied))
	}
	_ = l.write(ack) // the next read fails as well
}

// monitor checks the master's slots and samples its offset regularly, until ctx ends or the slots have changed.
func (l *link) monitor(ctx context.Context) error {
	var nextQuery time.Time
	for sleep(ctx, reportInterval) {
		if err := l.checkSlots(ctx); err != nil {
			return err
		}
		// The master is at least at the received offset, which stands in if it does not report its own.
		s := offsetSample{offset: l.received.Load(), at: time.Now()}
		if s.at.After(nextQuery) {
			offset, err := l.queryOffset(ctx)
			s.offset = max(s.offset, offset)
			if redisreply.Is(err, redisreply.Any) { // probably a missing permission, which an early retry would not fix
				nextQuery = s.at.Add(readTimeout)
			}
		}
		l.lag.add(s)
	}
	return nil
}

// queryOffset returns the master's replication offset.
func (l *link) queryOffset(ctx context.Context) (offset int64, err error) {
	l.lag.noteQuery()
	err = l.query(ctx, func(s *source) error {
		info, err := redisreply.ToInfo(s.do("INFO", "replication"))
		offset = info.Number("master_repl_offset")
		return err
	})
	if err == nil || redisreply.Is(err, redisreply.Any) {
		l.lag.noteReply()
	}
	return offset, err
}

// checkSlots returns an error if a Redis Cluster master may have sent data for slots other than its original ones.
func (l *link) checkSlots(ctx context.Context) error {
	if l.slots == nil {
		return nil
	}
	return l.query(ctx, func(s *source) error { return s.checkSlots(l.master.Slots) })
}

// query calls fn with exclusive use of the second connection, which it opens if necessary and closes after an error.
func (l *link) query(ctx context.Context, fn func(s *source) error) (err error) {
	q := &l.queries
	q.Lock()
	defer q.Unlock()
	if q.conn == nil {
		ctx, q.close = context.WithCancel(ctx)
		q.conn, err = l.open(ctx, l.master.Addr)
	}
	if err == nil {
		err = fn(q.conn)
	}
	if err != nil {
		q.close()
		q.conn = nil
	}
	return err
}

// addStatus merges the link into the status of all links. Offsets and sizes add up; otherwise the worst link counts.
func (l *link) addStatus(to *following.Link) {
	applied := l.applied.Load()
	sampled, lag := l.lag.measure(applied)
	to.Offset += max(applied, l.received.Load(), sampled)
	to.LagMS = max(to.LagMS, lag.Milliseconds())
	to.Mute = to.Mute || l.lag.isUnknown() // a master that does not report its offset leaves LagMS unreliable
	to.Up = to.Up && applied >= 0
	if at := l.lastReadAt.Load(); to.HeardAt == 0 || at < to.HeardAt {
		to.HeardAt = at
	}
	if l.fullSync {
		to.Read += l.bytesRead.Load()
		to.Total += l.fileBytes.Load()
	}
}

// Read implements io.Reader for the replication connection, with a timeout and progress counters.
func (l *link) Read(p []byte) (int, error) {
	_ = l.conn.SetReadDeadline(time.Now().Add(readTimeout)) // fails only if the connection is closed
	n, err := l.conn.Read(p)
	if n > 0 {
		l.lastReadAt.Store(time.Now().UnixMilli())
		l.bytesRead.Add(int64(n))
	}
	return n, err
}

// readLine returns the next line that is not empty. A master sends empty lines while it prepares its RDB file.
func (l *link) readLine() (string, error) {
	for {
		b, err := l.in.ReadSlice('\n')
		if text := strings.TrimSpace(string(b)); text != "" || err != nil {
			return text, err
		}
	}
}

func (l *link) write(b []byte) error {
	_ = l.conn.SetWriteDeadline(time.Now().Add(commandTimeout)) // fails only if the connection is closed
	_, err := l.conn.Write(b)
	return err
}

// annotate words an error for the operator, and adds the master's address.
func (l *link) annotate(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("it has closed the connection")
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = errors.New("it does not answer")
	}
	return fmt.Errorf("%s: %w", l.master.Addr, err)
}

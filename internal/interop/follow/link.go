package follow

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/command/following"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/redisreply"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

const (
	// readTimeout is the read timeout of the connection, like Redis's repl-timeout. A master sends a PING every ten
	// seconds.
	readTimeout = time.Minute
	// readBytes is the read buffer size.
	readBytes = 256 << 10
	// valkeyVersion is announced to Valkey to indicate which RDB files this replica can read. Otherwise Valkey refuses
	// to send hashes with expiring fields.
	valkeyVersion = "9.0.0"
	// samplesMax bounds the number of remembered offsets of a master that the cluster has not reached yet.
	samplesMax = 1024
	// muteAfter is the time that a master may take to report its offset before the lag counts as unknown.
	muteAfter = 2 * time.Second
)

// link is the connection to one master.
type link struct {
	*turn
	index, masters int
	slots          *slotSet

	// master holds the position from which replication continues. If whole is set, the master sends all keys first.
	// After connect, only run uses these fields.
	master following.Master
	whole  bool
	clamps bool // see source
	conn   net.Conn
	in     *bufio.Reader

	asking await.Mutex
	asked  *source // second connection, for queries; may be nil
	hangUp context.CancelFunc

	applied, received    atomic.Int64 // offsets; negative while keys are loaded
	heardAt, read, total atomic.Int64 // see following.Link

	mu      sync.Mutex
	samples []sample  // offsets not yet applied as of the last check
	waiting time.Time // when the wait for the master's reply began; zero if it replied
}

// sample is an offset that the master had at a time.
type sample struct {
	offset int64
	at     time.Time
}

// named adds the address of the master to an error.
func (l *link) named(err error) error {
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

// Read reads from the connection for the buffered reader in.
func (l *link) Read(p []byte) (int, error) {
	_ = l.conn.SetReadDeadline(time.Now().Add(readTimeout)) // fails only if the connection is closed
	n, err := l.conn.Read(p)
	if n > 0 {
		l.heardAt.Store(time.Now().UnixMilli())
		l.read.Add(int64(n))
	}
	return n, err
}

func (l *link) write(b []byte) error {
	_ = l.conn.SetWriteDeadline(time.Now().Add(commandTimeout))
	_, err := l.conn.Write(b)
	return err
}

// line reads the next line that is not empty. A master sends empty ones while it prepares its file.
func (l *link) line() (string, error) {
	for {
		b, err := l.in.ReadSlice('\n')
		if text := strings.TrimSpace(string(b)); text != "" || err != nil {
			return text, err
		}
	}
}

// connect makes the node a replica of the master. If whole is set, it requests a full sync.
func (l *link) connect(ctx context.Context, whole bool) error {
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
	for _, options := range [][]any{
		{"listening-port", l.Login().Port}, {"capa", "eof", "capa", "psync2"}, {"version", valkeyVersion},
	} {
		if _, err := s.ask("REPLCONF", options...); err != nil && !redisreply.Is(err, redisreply.UnknownOption) {
			return err
		}
	}
	l.clamps = s.clamps
	l.conn, l.in = s.Conn, bufio.NewReaderSize(l, readBytes)
	id, next := l.master.ID, l.master.Offset+1
	if whole || id == "" {
		id, next = "?", -1
	}
	if err := l.write(resp.AppendCommand(nil, "PSYNC", []byte(id), rebuild.Decimal(next))); err != nil {
		return err
	}
	answer, err := l.line()
	if err != nil {
		return err
	}
	return l.takeAnswer(answer, id != "?")
}

// takeAnswer parses the reply to PSYNC.
func (l *link) takeAnswer(answer string, mayGoOn bool) error {
	words := strings.Fields(following.Printable(answer))
	m := &l.master
	if words[0] == "+CONTINUE" && mayGoOn {
		if len(words) > 1 { // the server's ID changes when it is promoted
			m.ID = words[1]
		}
		l.applied.Store(m.Offset)
		l.received.Store(m.Offset)
		return nil
	}
	if words[0] == "+FULLRESYNC" && len(words) == 3 {
		if offset, err := strconv.ParseInt(words[2], 10, 64); err == nil && offset >= 0 {
			m.ID = words[1]
			m.Offset = offset
			m.DB = 0
			l.whole = true
			l.applied.Store(-1)
			l.received.Store(offset)
			return nil
		}
	}
	return fmt.Errorf("it answers PSYNC with %.200s", answer)
}

// run logs the master's stream until an error occurs. It reads the next batch while the previous one is being logged.
func (l *link) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	batches := make(chan *batch)
	out := &batcher{ctx: ctx, to: batches}
	var readErr error
	go func() {
		defer close(batches)
		readErr = l.readAll(out)
		_ = out.flush() // keep what arrived before the failure; flush fails only if ctx is done
	}()
	for b := range batches {
		if err := l.logBatch(ctx, b); err != nil {
			return err
		}
	}
	return readErr
}

func (l *link) readAll(out *batcher) error {
	if l.whole {
		if err := l.load(out); err != nil {
			return err
		}
		l.Log.Info("a master has sent all its keys", zap.String("master", l.master.Addr),
			zap.Int64("bytes", l.read.Load()))
	}
	out.add(following.ResumeStep(l.master))
	out.mayMigrate = true // the file may lack keys that have migrated
	if err := out.flush(); err != nil {
		return err
	}
	return l.commands(out)
}

// acknowledge tells the master the offset that is durable in the cluster, so that the master's WAIT counts the cluster
// as a replica. It ignores errors, since the next read fails as well.
func (l *link) acknowledge() {
	if applied := l.applied.Load(); applied >= 0 {
		_ = l.write(resp.AppendCommand(nil, "REPLCONF", []byte("ACK"), rebuild.Decimal(applied)))
	} else {
		_ = l.write([]byte("\n"))
	}
}

// keepAlive acknowledges regularly until ctx ends, even while the cluster accepts no writes.
func (l *link) keepAlive(ctx context.Context) error {
	for sleep(ctx, reportInterval) {
		l.acknowledge()
	}
	return nil
}

// ask calls question with a second connection to the master, which it opens on first use.
func (l *link) ask(ctx context.Context, question func(s *source) error) (err error) {
	l.asking.Lock()
	defer l.asking.Unlock()
	if l.asked == nil {
		ctx, l.hangUp = context.WithCancel(ctx)
		l.asked, err = l.open(ctx, l.master.Addr)
	}
	if err == nil {
		err = question(l.asked)
	}
	if err != nil {
		l.hangUp()
		l.asked = nil
	}
	return err
}

// checkSlots returns an error if a Redis Cluster master may have sent data for slots other than its original ones.
func (l *link) checkSlots(ctx context.Context) error {
	if l.slots == nil {
		return nil
	}
	return l.ask(ctx, func(s *source) error { return s.checkSlots(l.master.Slots) })
}

// watch samples the master's offset regularly until ctx ends. If the master does not report it, the received offset is
// used instead.
func (l *link) watch(ctx context.Context) error {
	var askAgain time.Time
	for sleep(ctx, reportInterval) {
		if err := l.checkSlots(ctx); err != nil {
			return err
		}
		now := sample{l.received.Load(), time.Now()}
		if now.at.After(askAgain) {
			offset, err := l.askOffset(ctx)
			now.offset = max(now.offset, offset)
			if redisreply.Is(err, redisreply.Any) {
				askAgain = now.at.Add(readTimeout)
			}
		}
		l.mu.Lock()
		if len(l.samples) == samplesMax {
			now.at, l.samples = l.samples[samplesMax-1].at, l.samples[:samplesMax-1]
		}
		l.samples = append(l.samples, now)
		l.mu.Unlock()
	}
	return nil
}

// askOffset asks the master for its replication offset.
func (l *link) askOffset(ctx context.Context) (offset int64, err error) {
	l.mu.Lock()
	l.waiting = cmp.Or(l.waiting, time.Now())
	l.mu.Unlock()
	err = l.ask(ctx, func(s *source) error {
		info, err := redisreply.ToInfo(s.ask("INFO", "replication"))
		offset = info.Number("master_repl_offset")
		return err
	})
	if err == nil || redisreply.Is(err, redisreply.Any) {
		l.mu.Lock()
		l.waiting = time.Time{}
		l.mu.Unlock()
	}
	return offset, err
}

// describe adds the link to a report.
func (l *link) describe(to *following.Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	applied := l.applied.Load()
	for len(l.samples) > 0 && l.samples[0].offset <= applied {
		l.samples = l.samples[1:]
	}
	offset := max(applied, l.received.Load())
	if n := len(l.samples); n > 0 {
		offset = max(offset, l.samples[n-1].offset)
		to.LagMS = max(to.LagMS, time.Since(l.samples[0].at).Milliseconds())
	}
	to.Offset += offset
	to.Mute = to.Mute || !l.waiting.IsZero() && time.Since(l.waiting) > muteAfter
	to.Up = to.Up && applied >= 0
	if heard := l.heardAt.Load(); to.HeardAt == 0 || heard < to.HeardAt {
		to.HeardAt = heard
	}
	if l.whole {
		to.Read += l.read.Load()
		to.Total += l.total.Load()
	}
}

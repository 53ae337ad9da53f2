package replicas

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/await"
	"redoubt/server/internal/socket/connection"
)

// sendInterval lets the effects of several log entries share a system call.
const sendInterval = 2 * time.Millisecond

var errKilled = errors.New("the connection was closed at this node")

// Link is the connection to one replica. It writes to the socket directly, bypassing the reply buffer. A single
// goroutine calls Resume or FullSync, then Stream, and finally Close.
type Link struct {
	feed     *Feed
	conn     *connection.Conn
	port     int64 // on which the replica listens
	ctx      context.Context
	cancel   context.CancelCauseFunc
	wake     chan struct{}
	accepted bool
	// awaitsAck is set after sending a file with an end marker, which a replica misses if more bytes follow at once.
	awaitsAck bool

	// Feed.mu guards these fields. The goroutine of the link reads sent without it.
	sent      replication.Position
	acked     int64 // 0 until the replica is online
	unacked   []sample
	slowSince time.Time
}

// sample records the stream's offset at a point in time.
type sample struct {
	offset int64
	at     time.Time
}

// Attach returns a link for a replica at the given position, and retains the backlog from there on.
func (f *Feed) Attach(conn *connection.Conn, port int64, at replication.Position) *Link {
	l := &Link{feed: f, conn: conn, port: port, wake: make(chan struct{}, 1)}
	l.ctx, l.cancel = context.WithCancelCause(f.Context)
	f.mu.Lock()
	defer f.mu.Unlock()
	l.sent = f.backlog.end
	if at.ID == l.sent.ID {
		l.sent.Offset = max(at.Offset, f.backlog.start)
	}
	f.links = append(f.links, l)
	return l
}

// IsAccepted reports whether the link has answered PSYNC.
func (l *Link) IsAccepted() bool { return l.accepted }

// Close releases the backlog, and ends the connection if the replica was accepted.
func (l *Link) Close() {
	l.cancel(nil)
	f := l.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	f.links = slices.DeleteFunc(f.links, func(other *Link) bool { return other == l })
}

// Start returns the first position that the link can send from the backlog of this node.
func (l *Link) Start() replication.Position { return l.sent }

// Resume accepts a partial resync. gap has the bytes between the replica's position and Start.
func (l *Link) Resume(gap []byte) error {
	if err := l.accept("+CONTINUE " + l.sent.ID.String()); err != nil {
		return err
	}
	l.feed.partialSyncs.Add(1)
	l.noteAck(l.sent.Offset - int64(len(gap)))
	return l.write(gap)
}

// FullSync sends and closes file, the reply to command.ReplicaFileCall. A file of unknown size is delimited by mark.
func (l *Link) FullSync(ctx context.Context, file *resp.Stream, mark string) error {
	defer file.Close()
	defer context.AfterFunc(ctx, func() { l.cancel(errStopping) })()
	header, err := l.readHeader(file)
	switch {
	case err != nil:
		return err
	case header.ID != l.sent.ID:
		return errBreak
	}
	l.advance(header.Offset)
	if err := l.feed.Log(command.ReplicateIndexesCall()); err != nil { // the backlog then includes the header's offset
		return err
	}
	begin := fmt.Sprint("$", header.Size)
	l.awaitsAck = header.Size == 0
	if l.awaitsAck {
		begin = "$EOF:" + mark
	}
	if err := l.accept(fmt.Sprintf("+FULLRESYNC %v %d\r\n%s", header.ID, header.Offset, begin)); err != nil {
		return err
	}
	l.feed.fullSyncs.Add(1)
	err = file.EachPart(func(parts []resp.Reply) error { return l.write(parts[0].Bytes) })
	if err != nil || !l.awaitsAck {
		return err
	}
	return l.write([]byte(mark))
}

// readHeader keeps the replica waiting while the keys are checked. A refused replica returns within a second, so the
// refusal is delayed in proportion to the time that the check has taken.
func (l *Link) readHeader(file *resp.Stream) (command.ReplicaHeader, error) {
	const backoffFactor = 4
	begun := time.Now()
	last := begun
	keepAlive := func() error {
		if time.Since(last) < time.Second {
			return context.Cause(l.ctx)
		}
		last = time.Now()
		return l.write([]byte("\n"))
	}
	header, err := command.ReadReplicaHeader(file, keepAlive)
	if err != nil {
		file.Close()
		for pause := backoffFactor * time.Since(begun); pause > 0 && keepAlive() == nil; pause -= time.Second {
			await.Sleep(l.ctx, min(pause, time.Second))
		}
	}
	return header, err
}

// accept answers PSYNC once the position of the link is durable.
func (l *Link) accept(reply string) error {
	if _, err := l.feed.awaitDurable(l.ctx); err != nil {
		return err
	}
	l.accepted = true
	l.feed.NoteRefusal("")
	context.AfterFunc(l.ctx, l.conn.Kill) // interrupts reads and writes
	return l.write([]byte(reply + "\r\n"))
}

// Stream sends the stream until the link ends, and returns the reason.
func (l *Link) Stream() error {
	reading := make(chan struct{})
	go func() {
		defer close(reading)
		l.cancel(l.readAcks())
	}()
	await.Notify(l.wake)
	for await.Receive(l.ctx, l.wake) && await.Sleep(l.ctx, sendInterval) {
		if err := l.sendDurable(); err != nil {
			l.cancel(err)
		}
	}
	<-reading
	return context.Cause(l.ctx)
}

func (l *Link) sendDurable() error {
	f := l.feed
	finishing := f.finishing.Load() // first, so that the end includes the writes of all clients
	end, err := f.awaitDurable(l.ctx)
	for err == nil {
		f.mu.Lock()
		part, acked := f.backlog.read(l.sent), l.acked
		f.mu.Unlock()
		switch {
		case finishing && acked >= end:
			return errStopping
		case l.sent.Offset >= end || l.awaitsAck && acked == 0:
			return nil
		case part == nil:
			return errBreak
		}
		part = part[:min(int64(len(part)), end-l.sent.Offset)]
		err = l.write(part)
		l.advance(l.sent.Offset + int64(len(part)))
	}
	return err
}

func (l *Link) advance(offset int64) {
	l.feed.mu.Lock()
	defer l.feed.mu.Unlock()
	l.sent.Offset = offset
}

func (l *Link) deadline() time.Time {
	return time.Now().Add(time.Duration(dynamic.ReplTimeout.Get(l.feed.Settings)) * time.Second)
}

func (l *Link) write(b []byte) error {
	for part := range slices.Chunk(b, defaultBlockBytes) {
		_ = l.conn.SetWriteDeadline(l.deadline())
		if _, err := l.conn.Conn.Write(part); err != nil {
			l.cancel(err)
			break
		}
	}
	return context.Cause(l.ctx)
}

// readAcks reads REPLCONF ACK until the connection fails or is silent for repl-timeout.
func (l *Link) readAcks() error {
	const ackBytesMax = 4 << 10
	for in := resp.NewReader(l.conn.Conn, ackBytesMax); ; {
		_ = l.conn.SetDeadline(l.deadline()) // a replica that loads its file sends newlines, but reads nothing
		mark, err := in.Peek()
		var call resp.Reply
		if mark == '*' {
			call, err = in.Read()
		} else if err == nil {
			_, err = in.ReadLine()
		}
		if err != nil {
			return err
		}
		if len(call.Elems) >= 3 && bytes.EqualFold(call.Elems[1].Bytes, []byte("ACK")) {
			offset, _ := fsm.ParseInt(call.Elems[2].Bytes)
			l.noteAck(offset)
		}
	}
}

func (l *Link) noteAck(offset int64) {
	l.feed.mu.Lock()
	defer l.feed.mu.Unlock()
	l.acked = max(l.acked, offset, 1)
	l.unacked = slices.DeleteFunc(l.unacked, func(s sample) bool { return s.offset <= offset })
	await.Notify(l.wake)
}

// noteEnd samples the end of the stream for the lag. The caller holds Feed.mu.
func (l *Link) noteEnd(offset int64) {
	if n := len(l.unacked); offset > l.acked && (n == 0 || offset > l.unacked[n-1].offset) {
		l.unacked = append(l.unacked, sample{offset, time.Now()})
	}
}

// describe returns the link's status. Feed.mu must be held.
func (l *Link) describe() nodeinfo.Replica {
	r := nodeinfo.Replica{Port: l.port, Offset: l.acked}
	r.Host, _, _ = net.SplitHostPort(l.conn.RemoteAddr().String())
	if len(l.unacked) > 0 {
		r.Lag = time.Since(l.unacked[0].at)
	}
	return r
}

package connection

import (
	"bytes"
	"io"
	"net"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"redoubt/internal/cluster/metric"
	"redoubt/test/nodetest"
)

// pair returns a connection and the client's end of it.
func pair(t *testing.T) (*Conn, net.Conn) { return pairWithin(t, limitsOf(8*QueuedMax)) }

func pairWithin(t *testing.T, l *Limits) (*Conn, net.Conn) {
	t.Helper()
	conn, client := nodetest.Sockets(t)
	c := New(conn, l, &metric.Values{})
	t.Cleanup(c.Kill)
	return c, client
}

func limitsOf(size int64) *Limits { return &Limits{Budget: NewBudget(BudgetConfig{Size: size})} }

// long is the length of a reply that stays queued after fillSockets. The system may still take a part of it, since it
// moves bytes from one socket to the other a little later.
const long = 8 << 20

// fill sends until the socket buffers are full.
func (o *Output) fillSockets(t *testing.T) (sent int) {
	t.Helper()
	for {
		sent += 1 << 20
		o.Queue(bytes.Repeat([]byte{'x'}, 1<<20))
		if pieces, _ := o.Queued(); pieces > 0 {
			return sent
		}
		if sent > 1<<30 {
			t.Fatal("the socket buffers are never full")
		}
	}
}

func TestOutputKeepsOrder(t *testing.T) {
	c, client := pair(t)
	sent := c.Out.fillSockets(t)
	var want strings.Builder
	buffer := make([]byte, 0, 1<<20)
	for i := range 5000 {
		buffer = append(buffer[:0], strings.Repeat(string(rune('a'+i%26)), 1+i%50)...)
		want.Write(buffer)
		if c.Out.Send(buffer) {
			t.Fatal("a short reply was kept without a copy, which wastes its large buffer")
		}
	}
	large := bytes.Repeat([]byte{'L'}, 3<<20)
	want.Write(large)
	if !c.Out.Send(large) {
		t.Fatal("a long reply was copied")
	}
	if err := c.Out.finish(); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(client)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != strings.Repeat("x", sent)+want.String() {
		t.Fatalf("%d bytes arrived, %d were sent, or their order is wrong", len(got), sent+want.Len())
	}
}

func TestOutputToClientThatLeaves(t *testing.T) {
	c, client := pair(t)
	c.Out.fillSockets(t)
	client.Close()
	eventually(t, "the queue is dropped", func() bool {
		pieces, _ := c.Out.Queued()
		return pieces == 0
	})
	c.Out.Send([]byte("more"))
	eventually(t, "the goroutine ends", func() bool { return !c.Out.writing.Load() })
}

// When the queue is full, the session waits until the client reads.
func TestOutputIsBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("queues 256 MB")
	}
	c, client := pair(t)
	done := make(chan struct{})
	const total = QueuedMax + 64<<20
	go func() {
		defer close(done)
		for range total >> 20 {
			c.Out.Send(make([]byte, 1<<20))
		}
	}()
	eventually(t, "the queue is full", func() bool {
		_, n := c.Out.Queued()
		return n > QueuedMax
	})
	select {
	case <-done:
		t.Fatal("Send did not wait although the queue was full")
	default:
	}
	_ = client.SetDeadline(time.Now().Add(time.Minute))
	if n, err := io.CopyN(io.Discard, client, total); err != nil {
		t.Fatalf("%d bytes, %v", n, err)
	}
	<-done
	if _, n := c.Out.Queued(); n > QueuedMax {
		t.Fatalf("%d bytes are queued, more than the maximum", n)
	}
}

// On connections without non-blocking writes, all output goes through the queue.
func TestOutputOfOtherConnections(t *testing.T) {
	client, conn := net.Pipe()
	defer client.Close()
	c := New(conn, limitsOf(long), &metric.Values{})
	c.Out.Send([]byte("hello"))
	if err := c.Out.finish(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(client); err != nil || string(got) != "hello" {
		t.Fatalf("%q, %v", got, err)
	}
}

// TestPushesBesideReplies: a message waits for the replies that are being made. What may not be late waits only if it
// would come in the middle of one.
func TestPushesBesideReplies(t *testing.T) {
	c, client := pair(t)
	c.Out.EnablePush()
	c.Out.HoldPushes()
	c.Out.Push([]byte("message "))
	c.Out.PushWithin([]byte("urgent "), QueuedMax)
	c.Out.Send([]byte("re"))
	c.Out.PushWithin([]byte("second "), QueuedMax)
	c.Out.Send([]byte("ply "))
	c.Out.ReleasePushes()
	const want = "urgent reply message second "
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || string(got) != want {
		t.Errorf("the client got %q, %v", got, err)
	}
}

// TestWriters pushes to many clients at once. One of them reads nothing until all others have received
// everything.
func TestWriters(t *testing.T) {
	const count, messages = 20, 300
	l := limitsOf(8 * QueuedMax)
	w := &l.writers
	message := func(i int) []byte { return []byte(strings.Repeat(string(rune('a'+i%26)), 20000+i)) }
	var want strings.Builder
	for i := range messages {
		want.Write(message(i))
	}
	arrived := func(from io.Reader) string {
		got := make([]byte, want.Len())
		if _, err := io.ReadFull(from, got); err != nil {
			t.Error(err)
		}
		return string(got)
	}
	var outputs []*Conn
	var readers sync.WaitGroup
	var slow net.Conn
	for i := range count {
		c, client := pairWithin(t, l)
		c.Out.EnablePush()
		outputs = append(outputs, c)
		if i == 0 {
			slow = client
			continue
		}
		readers.Go(func() {
			if arrived(client) != want.String() {
				t.Error("messages are missing, or their order is wrong")
			}
		})
	}
	for i := range messages {
		for _, c := range outputs {
			c.Out.Push(message(i))
		}
	}
	readers.Wait()
	if pieces, _ := outputs[0].Out.Queued(); pieces == 0 {
		t.Error("the output of the slow client is not queued")
	}
	if arrived(slow) != want.String() {
		t.Error("messages for a slow client are missing, or their order is wrong")
	}
	eventually(t, "all output is written", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.running == 0 && len(w.waiting) == 0 && !outputs[0].Out.writing.Load()
	})
}

// TestClientThatSendsBeforeItReads: while the session waits for a client to read, the connection receives what that
// client sends, and hands it on later.
func TestClientThatSendsBeforeItReads(t *testing.T) {
	c, client := pair(t)
	c.Out.limits.BulkMax.Store(testBulkMax)
	sent := c.Out.fillSockets(t) + long
	c.Out.Send(make([]byte, long))
	const count = 400_000 // more than the sockets hold
	pipeline := strings.Repeat(request("GET", strings.Repeat("k", 100)), count)
	go func() {
		_, _ = io.WriteString(client, pipeline)
		_, _ = io.CopyN(io.Discard, client, int64(sent))
	}()
	if !c.Out.AwaitSent(0) {
		t.Fatal("the client was disconnected")
	}
	var got strings.Builder
	for p := make([]byte, parserBuffer); got.Len() < len(pipeline); {
		n, err := c.Read(p)
		if err != nil {
			t.Fatal(err)
		}
		for i, plain := range strings.Split(string(p[:n]), placeholder) {
			if i > 0 {
				got.Write(c.In.TakeLong([]byte(placeholder)))
			}
			got.WriteString(plain)
		}
	}
	if got.String() != pipeline {
		t.Error("the requests have changed")
	}
	c.In.release()
	eventually(t, "all memory is given back", func() bool { return c.Out.limits.Budget.Taken(Requests, Replies) == 0 })
}

// TestBacklogOutlivesItsClient: the requests of a client that has closed are delivered although their replies fail.
func TestBacklogOutlivesItsClient(t *testing.T) {
	c, client := pair(t)
	c.Out.limits.BulkMax.Store(testBulkMax)
	c.Out.fillSockets(t)
	c.Out.Send(make([]byte, long))
	go func() {
		// more than the sockets hold
		_, _ = io.WriteString(client, strings.Repeat(request("INCR", strings.Repeat("k", 100)), 400_000))
		_ = client.Close()
	}()
	if c.Out.AwaitSent(0) || !c.In.source.hasBacklog() {
		t.Fatal("the client is still there, or there is no backlog")
	}
	if _, err := c.Read(make([]byte, parserBuffer)); err != nil {
		t.Errorf("the requests were dropped: %v", err)
	}
	c.Free()
	if taken := c.Out.limits.Budget.Taken(Requests, Replies); taken != 0 {
		t.Errorf("%d bytes are still counted", taken)
	}
}

// TestClientThatHasSentEverything: one that has ended its side can read, so a long reply waits for it to do so. The end
// looks like input to the system.
func TestClientThatHasSentEverything(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells a client that has ended its side from one that has sent more")
	}
	c, client := pair(t)
	c.Out.fillSockets(t)
	c.Out.Send(make([]byte, long))
	if err := client.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	sent := make(chan bool, 1)
	go func() { sent <- c.Out.AwaitSent(1 << 20) }()
	select {
	case <-sent:
		t.Error("more is made for a client that reads nothing")
	case <-time.After(200 * time.Millisecond):
	}
	_ = client.Close()
	c.Out.Fail(net.ErrClosed)
}

// TestBacklogEndsWithEviction: a client that the server has disconnected may send the same requests again.
func TestBacklogEndsWithEviction(t *testing.T) {
	c, client := pair(t)
	c.Out.limits.BulkMax.Store(testBulkMax)
	if _, err := io.WriteString(client, request("INCR", "k")); err != nil {
		t.Fatal(err)
	}
	source := &c.In.source
	eventually(t, "there is a backlog", func() bool { return source.receiveAhead(nil) && source.hasBacklog() })
	c.Out.Disconnect(ErrStuck)
	if n, err := c.Read(make([]byte, parserBuffer)); err == nil {
		t.Errorf("%d bytes of requests were handed on", n)
	}
}

// TestStalledClient: commands do not wait forever for a client that takes nothing, and it still gets its replies.
func TestStalledClient(t *testing.T) {
	c, client := pair(t)
	c.Out.stallTimeout = time.Millisecond
	sent := c.Out.fillSockets(t)
	for range 4 {
		c.Out.Send(make([]byte, long))
		if !c.Out.AwaitSent(1 << 20) {
			t.Fatal("the client was given up")
		}
	}
	if n, err := io.CopyN(io.Discard, client, int64(sent+4*long)); err != nil {
		t.Fatalf("the client got %d bytes: %v", n, err)
	}
	eventually(t, "the client counts as one that reads", func() bool {
		c.Out.mu.Lock()
		defer c.Out.mu.Unlock()
		return !c.Out.stalled
	})
}

// TestStalledClientWithoutRoom: a client that reads nothing is given up when its replies may not be queued.
func TestStalledClientWithoutRoom(t *testing.T) {
	l, reasons := limitsOf(2*long), make(chan error, 1)
	l.OnDisconnect = func(_ net.Addr, reason error, _ int64) { reasons <- reason }
	c, _ := pairWithin(t, l)
	c.Out.stallTimeout = time.Millisecond
	c.Out.fillSockets(t)
	c.Out.Send(make([]byte, 2*long))
	if !c.Out.HasFailed() || <-reasons != ErrStalled {
		t.Error("the client was not given up for having stalled")
	}
	if taken := l.Budget.Taken(Replies); taken != 0 {
		t.Errorf("%d bytes are still counted", taken)
	}
}

func TestDeferredPushes(t *testing.T) {
	const limit = 1 << 20
	var reported int64
	limits := limitsOf(QueuedMax)
	limits.Pushed.Hard.Store(limit)
	limits.OnDisconnect = func(_ net.Addr, _ error, bytes int64) { reported = bytes }
	charged := func() int64 { return limits.Budget.Taken(Replies) }

	c, _ := pairWithin(t, limits)
	c.Out.EnablePush()
	for range 2 {
		// The overhead takes memory, but the client is not behind by it.
		if !c.Out.Defer(limit, limit) || charged() != 2*limit-queuedPiece {
			t.Fatalf("at the limit, %d bytes are charged", charged())
		}
		c.Out.Undefer(limit, limit)
	}
	c.Out.Defer(limit, 0)
	c.Out.Push([]byte("x"))
	c.Out.Undefer(limit, 0)
	if reported != limit+1 || charged() != 0 {
		t.Errorf("beyond the limit, %d bytes are reported, and %d stay charged", reported, charged())
	}

	// The socket of a client that has left may still hold its writes, so it must stay open.
	reported = 0
	left, _ := pairWithin(t, limits)
	left.Out.loseReader(io.ErrClosedPipe)
	if left.Out.Defer(2*limit, 0) || reported != 0 || charged() != 0 {
		t.Errorf("for a client that has left, %d bytes are reported, and %d charged", reported, charged())
	}

	crowding, _ := pairWithin(t, limitsOf(overflowBase))
	if crowding.Out.Defer(0, 2*overflowBase) || !crowding.Out.HasFailed() {
		t.Error("a client that overflows the budget still gets output")
	}
}

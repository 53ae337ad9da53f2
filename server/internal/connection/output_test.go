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

	"redoubt/test/nodetest"
)

// pair returns an output and the client's end of its connection.
func pair(t *testing.T) (*output, net.Conn) {
	t.Helper()
	conn, client := nodetest.Sockets(t)
	o := &output{}
	o.init(conn, &Traffic{})
	return o, client
}

// long is the length of a reply that stays queued after fill. The system may still take a part of it, since it moves
// bytes from one socket to the other a little later.
const long = 8 << 20

// fill sends until the socket buffers are full.
func (o *output) fill(t *testing.T) (sent int) {
	t.Helper()
	for {
		sent += 1 << 20
		o.Send(bytes.Repeat([]byte{'x'}, 1<<20))
		if pieces, _ := o.Queued(); pieces > 0 {
			return sent
		}
		if sent > 1<<30 {
			t.Fatal("the socket buffers are never full")
		}
	}
}

func TestOutputKeepsOrder(t *testing.T) {
	o, client := pair(t)
	sent := o.fill(t)
	var want strings.Builder
	buffer := make([]byte, 0, 1<<20)
	for i := range 5000 {
		buffer = append(buffer[:0], strings.Repeat(string(rune('a'+i%26)), 1+i%50)...)
		want.Write(buffer)
		if o.Send(buffer) {
			t.Fatal("a short reply was kept without a copy, which wastes its large buffer")
		}
	}
	large := bytes.Repeat([]byte{'L'}, 3<<20)
	if want.Write(large); !o.Send(large) {
		t.Fatal("a long reply was copied")
	}
	if err := o.finish(); err != nil {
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
	o, client := pair(t)
	o.fill(t)
	client.Close()
	eventually(t, "the queue is dropped", func() bool { pieces, _ := o.Queued(); return pieces == 0 })
	o.Send([]byte("more"))
	eventually(t, "the goroutine ends", func() bool { return !o.writing.Load() })
}

// When the queue is full, the session waits until the client reads.
func TestOutputIsBounded(t *testing.T) {
	o, client := pair(t)
	done := make(chan struct{})
	const total = QueuedMax + 64<<20
	go func() {
		defer close(done)
		for range total >> 20 {
			o.Send(make([]byte, 1<<20))
		}
	}()
	eventually(t, "the queue is full", func() bool { _, n := o.Queued(); return n > QueuedMax })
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
	if _, n := o.Queued(); n > QueuedMax {
		t.Fatalf("%d bytes are queued, more than the maximum", n)
	}
}

// On connections without non-blocking writes, all output goes through the queue.
func TestOutputOfOtherConnections(t *testing.T) {
	client, conn := net.Pipe()
	defer client.Close()
	o := &output{}
	o.init(conn, &Traffic{})
	o.Send([]byte("hello"))
	if err := o.finish(); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(client); err != nil || string(got) != "hello" {
		t.Fatalf("%q, %v", got, err)
	}
}

// TestPushesBesideReplies: a message waits for the replies that are being made. What may not be late waits only if it
// would come in the middle of one.
func TestPushesBesideReplies(t *testing.T) {
	o, client := pair(t)
	o.EnablePush()
	o.HoldPushes()
	o.Push([]byte("message "))
	o.PushWithin([]byte("urgent "), QueuedMax)
	o.Send([]byte("re"))
	o.PushWithin([]byte("second "), QueuedMax)
	o.Send([]byte("ply "))
	o.ReleasePushes()
	const want = "urgent reply message second "
	got := make([]byte, len(want))
	if _, err := io.ReadFull(client, got); err != nil || string(got) != want {
		t.Errorf("the client got %q, %v", got, err)
	}
}

// TestWriters pushes to many clients at once. One of them reads nothing until all others have received
// everything.
func TestWriters(t *testing.T) {
	const count, messages = 40, 300
	w := &writers{}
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
	var outputs []*output
	var readers sync.WaitGroup
	var slow net.Conn
	for i := range count {
		o, client := pair(t)
		o.writers = w
		o.EnablePush()
		if outputs = append(outputs, o); i == 0 {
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
		for _, o := range outputs {
			o.Push(message(i))
		}
	}
	readers.Wait()
	if pieces, _ := outputs[0].Queued(); pieces == 0 {
		t.Error("the output of the slow client is not queued")
	}
	if arrived(slow) != want.String() {
		t.Error("messages for a slow client are missing, or their order is wrong")
	}
	eventually(t, "all output is written", func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.running == 0 && len(w.waiting) == 0 && !outputs[0].writing.Load()
	})
}

// TestClientThatSendsBeforeItReads: nobody may wait for a client to read while it waits to be read itself.
func TestClientThatSendsBeforeItReads(t *testing.T) {
	o, client := pair(t)
	o.fill(t)
	o.Send(make([]byte, long))
	if _, err := client.Write([]byte("the next command")); err != nil {
		t.Fatal(err)
	}
	if !o.AwaitSent(1 << 20) {
		t.Fatal("the client was disconnected")
	}
	if _, queued := o.Queued(); queued <= 1<<20 {
		t.Fatalf("only %d bytes are queued, so nobody had to wait", queued)
	}
}

// TestClientThatHasSentEverything: one that has ended its side can read, so a long reply waits for it to do so. The end
// looks like input to the system.
func TestClientThatHasSentEverything(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux tells a client that has ended its side from one that has sent more")
	}
	o, client := pair(t)
	o.fill(t)
	o.Send(make([]byte, long))
	if err := client.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	sent := make(chan bool, 1)
	go func() { sent <- o.AwaitSent(1 << 20) }()
	select {
	case <-sent:
		t.Error("more is made for a client that reads nothing")
	case <-time.After(200 * time.Millisecond):
	}
	_ = client.Close()
	o.Fail(net.ErrClosed)
}

// TestStalledClient: commands do not wait for ever for a client that takes nothing, and it still gets its replies.
func TestStalledClient(t *testing.T) {
	o, client := pair(t)
	o.patience = time.Millisecond
	sent := o.fill(t)
	for range 4 {
		o.Send(make([]byte, long))
		if !o.AwaitSent(1 << 20) {
			t.Fatal("the client was given up")
		}
	}
	if n, err := io.CopyN(io.Discard, client, int64(sent+4*long)); err != nil {
		t.Fatalf("the client got %d bytes: %v", n, err)
	}
	eventually(t, "the client counts as one that reads", func() bool { o.mu.Lock(); defer o.mu.Unlock(); return !o.stalled })
}

// TestStalledClientsShareMemory: clients that read nothing can't fill the memory together.
func TestStalledClientsShareMemory(t *testing.T) {
	all := &Traffic{QueuedMost: 5 * long}
	given := 0
	for range 4 {
		conn, _ := nodetest.Sockets(t)
		o := &output{}
		o.init(conn, all)
		o.patience = time.Millisecond
		o.fill(t)
		for range 3 {
			o.Send(make([]byte, long))
		}
		if !o.AwaitSent(1 << 20) {
			given++
		}
		if queued := all.queued.Load(); queued > all.QueuedMost {
			t.Errorf("%d bytes are queued", queued)
		}
		t.Cleanup(func() { o.Fail(errStalled) })
	}
	if given == 0 || given == 4 {
		t.Errorf("%d of 4 clients were given up", given)
	}
}

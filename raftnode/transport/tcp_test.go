package transport_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/raftnode/transport"
	"redoubt/test/nodetest"
)

// timeout is for conditions that should be met much sooner.
const timeout = 20 * time.Second

// endpoint is a Handler that records what it receives.
type endpoint struct {
	id, cluster uint64

	mu      sync.Mutex
	frames  [][]byte
	chunks  [][]byte
	refused *transport.RefusedError
	up      int
	// unreached is the last attempt that has failed, with its reason.
	unreached string
}

func (e *endpoint) Hello(to uint64) transport.Hello {
	return transport.Hello{
		Version:     1,
		ClusterID:   e.cluster,
		From:        e.id,
		To:          to,
		Incarnation: e.id,
	}
}

func (e *endpoint) Admit(h transport.Hello) error {
	if h.ClusterID != e.cluster {
		return &transport.RefusedError{Code: transport.RefusedCluster, Detail: "another cluster"}
	}
	return nil
}

func (e *endpoint) AdmitRelay(h transport.Hello) error { return e.Admit(h) }

func (e *endpoint) Receive(from transport.Hello, frame []byte) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.frames = append(e.frames, append([]byte{byte(from.From)}, frame...))
	return true
}

func (e *endpoint) ReceiveSnapshot(_ uint64, next func() ([]byte, error)) error {
	for {
		chunk, err := next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if bytes.Equal(chunk, []byte("poison")) {
			return errors.New("did not like it")
		}
		e.mu.Lock()
		e.chunks = append(e.chunks, chunk)
		e.mu.Unlock()
	}
}

func (e *endpoint) PeerUp(uint64) {
	e.mu.Lock()
	e.up++
	e.mu.Unlock()
}
func (e *endpoint) PeerDown(uint64, error) {}

func (e *endpoint) Unreached(_ uint64, addr string, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.unreached = addr + ": " + err.Error()
}

func (e *endpoint) Refused(_ uint64, err *transport.RefusedError) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.refused = err
}

// refusal returns the last refusal, or nil. Each further attempt to connect replaces it.
func (e *endpoint) refusal() *transport.RefusedError {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.refused
}

func (e *endpoint) received() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.frames)
}

func listen(t *testing.T, addr string) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

func startTCP(t *testing.T, addr string, e *endpoint) (*transport.TCP, string) {
	t.Helper()
	ln := listen(t, addr)
	tr := transport.NewTCP(ln, transport.Protection{})
	if err := tr.Start(e); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close() })
	return tr, ln.Addr().String()
}

func until(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("never: %s", what)
		}
	}
}

func TestCloseSendsQueuedFrames(t *testing.T) {
	a, b := &endpoint{id: 1, cluster: 9}, &endpoint{id: 2, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	_, addr := startTCP(t, "127.0.0.1:0", b)
	ta.SetPeers(map[uint64]string{2: addr})
	until(t, "the stream is open", func() bool { return ta.Peers()[2].Up })
	ta.Send(2, transport.Control, []byte("farewell"))
	if err := ta.Close(); err != nil {
		t.Fatal(err)
	}
	until(t, "the frame arrives", func() bool { return b.received() == 1 })
}

func TestTCPFrames(t *testing.T) {
	a, b := &endpoint{id: 1, cluster: 9}, &endpoint{id: 2, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	tb, addr := startTCP(t, "127.0.0.1:0", b)
	ta.SetPeers(map[uint64]string{2: addr})
	until(t, "the first frame", func() bool { // frames are dropped until there is a stream
		ta.Send(2, transport.Bulk, []byte("hello"))
		return b.received() > 0
	})
	const n = 500
	big := bytes.Repeat([]byte("x"), 3<<20)
	round := 0
	sendAll := func() {
		round++
		for i := range n {
			ta.Send(2, transport.Bulk, fmt.Appendf(nil, "frame %d.%d", round, i))
		}
		ta.Send(2, transport.Bulk, append(fmt.Appendf(nil, "%d", round), big...))
	}
	var connects uint64
	nodetest.Eventually(t, "the last frame", func() bool {
		if now := ta.Peers()[2].Connects; now != connects { // a stream that breaks loses its frames
			connects = now
			sendAll()
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		last := b.frames[len(b.frames)-1][1:]
		return bytes.HasPrefix(last, fmt.Append(nil, round)) && bytes.HasSuffix(last, big)
	})
	b.mu.Lock()
	for i := range n {
		if got, want := string(b.frames[len(b.frames)-n-1+i]), fmt.Sprintf("\x01frame %d.%d", round, i); got != want {
			t.Errorf("frame %d is %q", i, got)
		}
	}
	b.mu.Unlock()
	// The peer restarts at the same address.
	if err := tb.Close(); err != nil {
		t.Fatal(err)
	}
	again := &endpoint{id: 2, cluster: 9}
	startTCP(t, addr, again)
	until(t, "a frame after the peer's restart", func() bool {
		ta.Send(2, transport.Control, []byte("back"))
		return again.received() > 0
	})
}

func TestTCPSnapshot(t *testing.T) {
	a, b := &endpoint{id: 1, cluster: 9}, &endpoint{id: 2, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	_, addr := startTCP(t, "127.0.0.1:0", b)
	ta.SetPeers(map[uint64]string{2: addr})
	err := ta.SendSnapshot(2, func(emit func([]byte) error) error {
		chunk := make([]byte, 64<<10) // one buffer for all chunks, as in snapshot.Send
		for i := range 100 {
			for j := range chunk {
				chunk[j] = byte(i)
			}
			if err := emit(chunk); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || len(b.chunks) != 100 {
		t.Fatalf("%v, %d chunks", err, len(b.chunks))
	}
	for i, chunk := range b.chunks {
		if !bytes.Equal(chunk, bytes.Repeat([]byte{byte(i)}, 64<<10)) {
			t.Fatalf("chunk %d was changed in transit", i)
		}
	}
	err = ta.SendSnapshot(2, func(emit func([]byte) error) error { return emit([]byte("poison")) })
	if err == nil {
		t.Error("a snapshot that the receiver refused counts as delivered")
	}
	if err := ta.SendSnapshot(3, nil); err == nil {
		t.Error("a snapshot was delivered to an unknown node")
	}
}

func TestTCPRefusesOtherCluster(t *testing.T) {
	a, b := &endpoint{id: 1, cluster: 9}, &endpoint{id: 2, cluster: 10}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	_, addr := startTCP(t, "127.0.0.1:0", b)
	ta.SetPeers(map[uint64]string{2: addr})
	until(t, "the refusal", func() bool {
		ta.Send(2, transport.Control, []byte("hello"))
		a.mu.Lock()
		defer a.mu.Unlock()
		return a.refused != nil && a.refused.Code == transport.RefusedCluster
	})
	if b.received() != 0 || a.up != 0 {
		t.Error("frames went to another cluster")
	}
}

// TestTCPStranger connects with data that is not from a node.
func TestTCPStranger(t *testing.T) {
	b := &endpoint{id: 2, cluster: 9}
	_, addr := startTCP(t, "127.0.0.1:0", b)
	for _, garbage := range []string{
		"PING\r\n", "\x7f\xff\xff\xff0000", "GET / HTTP/1.1\r\n\r\n", "\x00\xff\x00",
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00",
	} {
		c, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte(garbage)); err != nil {
			t.Fatal(err)
		}
		c.Close()
	}
	a := &endpoint{id: 1, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	ta.SetPeers(map[uint64]string{2: addr})
	until(t, "a frame after the garbage", func() bool {
		ta.Send(2, transport.Control, []byte("hello"))
		return b.received() > 0
	})
}

// TestTCPDamage flips a bit in transit: the frame is not delivered, and a new stream is opened.
func TestTCPDamage(t *testing.T) {
	b := &endpoint{id: 2, cluster: 9}
	_, addr := startTCP(t, "127.0.0.1:0", b)
	var flips atomic.Int32
	between := listenBetween(t, addr, func(to io.Writer) io.Writer { return &flipper{to, &flips} })
	a := &endpoint{id: 1, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	ta.SetPeers(map[uint64]string{2: between.addr})
	until(t, "frames before and after the damage", func() bool {
		ta.Send(2, transport.Bulk, []byte("a frame that matters"))
		if b.received() >= 10 {
			flips.CompareAndSwap(0, 1)
		}
		return flips.Load() == 2 && b.received() > 20
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, frame := range b.frames {
		if string(frame) != "\x01a frame that matters" {
			t.Errorf("delivered: %q", frame)
		}
	}
}

// flipper changes the last byte of one write when flips is 1, and sets flips to 2.
type flipper struct {
	w     io.Writer
	flips *atomic.Int32
}

func (f *flipper) Write(p []byte) (int, error) {
	if f.flips.CompareAndSwap(1, 2) {
		p = bytes.Clone(p)
		p[len(p)-1] ^= 4
	}
	return f.w.Write(p)
}

// TestSlowNameServer: frames and snapshots reach a peer whose name takes longer to look up than a connection
// may take.
func TestSlowNameServer(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for longer than a handshake may take")
	}
	names := nodetest.UseNameServer(t)
	names.Set("peer.test", "127.0.0.1")
	names.Delay(2500 * time.Millisecond)
	a, b := &endpoint{id: 1, cluster: 9}, &endpoint{id: 2, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	_, addr := startTCP(t, "127.0.0.1:0", b)
	_, port, _ := net.SplitHostPort(addr)
	ta.SetPeers(map[uint64]string{2: "peer.test:" + port})
	if err := ta.SendSnapshot(2, func(emit func([]byte) error) error { return emit([]byte("chunk")) }); err != nil {
		t.Error(err)
	}
	until(t, "a frame", func() bool {
		ta.Send(2, transport.Control, []byte("hello"))
		return b.received() > 0
	})
}

// TestAskForIdentity: a node learns who is at an address, and nobody is connected by that.
func TestAskForIdentity(t *testing.T) {
	t.Parallel()
	a, b := &endpoint{id: 1, cluster: 9}, &endpoint{id: 2, cluster: 9}
	ta, _ := startTCP(t, "127.0.0.1:0", a)
	_, addr := startTCP(t, "127.0.0.1:0", b)
	_, foreign := startTCP(t, "127.0.0.1:0", &endpoint{id: 2, cluster: 8})
	if h, err := ta.Ask(2, addr, timeout); err != nil || h.From != 2 || h.Incarnation != 2 {
		t.Errorf("the answer is %+v, %v", h, err)
	}
	if h, err := ta.Ask(2, foreign, timeout); err == nil || h.From != 0 {
		t.Errorf("a node of another cluster answers %+v, %v", h, err)
	}
	silent := listen(t, "127.0.0.1:0")
	var err error
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		// On a busy machine the limit may end before the connection is made. The listener was then not asked.
		_, err = ta.Ask(2, silent.Addr().String(), 50*time.Millisecond)
		if dialled := (*net.OpError)(nil); !errors.As(err, &dialled) || dialled.Op != "dial" || !dialled.Timeout() {
			break
		}
	}
	if !errors.Is(err, transport.ErrSilent) {
		t.Errorf("a listener that says nothing: %v", err)
	}
	silent.Close()
	if _, err := ta.Ask(2, silent.Addr().String(), timeout); err == nil || errors.Is(err, transport.ErrSilent) {
		t.Errorf("a closed port: %v", err)
	}
	if a.up+b.up > 0 || a.refused != nil {
		t.Error("a handler has heard of the questions")
	}
}

// TestAskByName: while a name is being looked up, nobody knows whether a node is there. The lookup continues after
// Ask has returned.
func TestAskByName(t *testing.T) {
	nodetest.UseNameServer(t).Set("peer.test", "127.0.0.1")
	reachable, dial := make(chan struct{}), net.DefaultResolver.Dial
	net.DefaultResolver.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		<-reachable
		return dial(ctx, network, addr)
	}
	ta, _ := startTCP(t, "127.0.0.1:0", &endpoint{id: 1, cluster: 9})
	_, addr := startTCP(t, "127.0.0.1:0", &endpoint{id: 2, cluster: 9})
	_, port, _ := net.SplitHostPort(addr)
	if _, err := ta.Ask(2, "peer.test:"+port, 10*time.Millisecond); !errors.Is(err, transport.ErrSilent) {
		t.Errorf("before the name server answers: %v", err)
	}
	close(reachable)
	if h, err := ta.Ask(2, "peer.test:"+port, timeout); err != nil || h.From != 2 {
		t.Errorf("after its answer: %+v, %v", h, err)
	}
	if _, err := ta.Ask(2, "nobody.test:"+port, timeout); err == nil || errors.Is(err, transport.ErrSilent) {
		t.Errorf("a name without an address: %v", err)
	}
}

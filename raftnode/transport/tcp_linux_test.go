package transport_test

import (
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"redoubt/raftnode/transport"
	"redoubt/test/partition"
)

// leaver counts lost peers.
type leaver struct {
	endpoint
	lost atomic.Int32
}

func (l *leaver) PeerDown(uint64, error) { l.lost.Add(1) }

// listenIn listens in the network namespace of a node. The socket stays there.
func listenIn(t *testing.T, id int) net.Listener {
	t.Helper()
	runtime.LockOSThread() // never unlocked, so that the thread ends with the goroutine
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	other, err := os.Open(partition.Namespace(id))
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := unix.Setns(int(other.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	ln := listen(t, partition.Host(id)+":8000")
	if err := unix.Setns(int(own.Fd()), unix.CLONE_NEWNET); err != nil {
		t.Fatal(err)
	}
	return ln
}

// A peer that is cut off closes nothing. Its stream ends anyway, and a new one opens when it can be reached
// again.
func TestTCPCutOff(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for the kernel to give up a connection")
	}
	t.Parallel()
	if !partition.Inside(t) {
		return
	}
	w := partition.New(t, 1)
	a, b := &leaver{endpoint: endpoint{id: 1, cluster: 9}}, &endpoint{id: 2, cluster: 9}
	ln := listenIn(t, 1)
	tb := transport.NewTCP(ln, transport.Protection{})
	if err := tb.Start(b); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tb.Close() })
	ta := transport.NewTCP(listen(t, partition.Host(partition.Clients)+":8000"), transport.Protection{})
	if err := ta.Start(a); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ta.Close() })
	ta.SetPeers(map[uint64]string{2: ln.Addr().String()})
	arrives := func() {
		t.Helper()
		before := b.received()
		until(t, "a frame arrives", func() bool {
			ta.Send(2, transport.Control, []byte("hello"))
			return b.received() > before
		})
	}
	arrives()
	w.Cut(partition.Way{From: partition.Clients, To: 1}, partition.Way{From: 1, To: partition.Clients})
	until(t, "the stream ends", func() bool {
		ta.Send(2, transport.Control, []byte("lost"))
		return a.lost.Load() > 0
	})
	w.Heal()
	arrives()
}

package transport_test

import (
	"testing"

	"redoubt/raftnode/transport"
)

// numbered is an endpoint that identifies its process.
type numbered struct {
	endpoint
	run uint64
}

func (n *numbered) Hello(to uint64) transport.Hello {
	h := n.endpoint.Hello(to)
	h.Run = n.run
	return h
}

// TestDialBack: a peer returns at another port, while the streams to its former process stay open. It is reached there.
func TestDialBack(t *testing.T) {
	sender, at := startTCP(t, "127.0.0.1:0", &endpoint{id: 1, cluster: 7})
	var advertised string
	for run := range uint64(2) {
		ln, process := listen(t, "127.0.0.1:0"), &numbered{endpoint{id: 2, cluster: 7}, run + 1}
		peer := transport.NewTCP(ln, transport.Protection{})
		t.Cleanup(func() { peer.Close() })
		if err := peer.Start(process); err != nil {
			t.Fatal(err)
		}
		if advertised == "" {
			advertised = ln.Addr().String()
			sender.SetPeers(map[uint64]string{2: advertised})
		} else {
			peer.SetPeers(map[uint64]string{1: at})
		}
		until(t, "the process receives frames", func() bool {
			sender.Send(2, transport.Control, []byte("frame"))
			return process.received() > 0
		})
		if got := sender.Endpoints()[advertised]; got != ln.Addr().String() {
			t.Errorf("the process at %s is reached at %q", ln.Addr(), got)
		}
		ln.Close()
	}
}

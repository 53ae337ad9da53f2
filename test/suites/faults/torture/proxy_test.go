package torture_test

import (
	"bytes"
	"io"
	"math/rand"
	"net"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// way is the direction from one node to another.
type way struct{ from, to int }

// trouble is a fault of the network in one direction between two nodes. TCP retransmits lost packets, so loss shows as
// a delay or as a broken connection.
type trouble struct {
	cut   bool          // nothing arrives while it lasts
	delay time.Duration // the least delay of a chunk of data; the longest is twice that
	loss  float64       // the share of chunks that arrive lossDelay later
	reset float64       // the share of chunks that break the connection
}

const lossDelay = 250 * time.Millisecond

// network has the proxies between the nodes, one in front of each node. A trouble affects all connections between two
// nodes, regardless of which node opened them.
type network struct {
	mu       sync.Mutex
	troubles map[way]trouble
	healed   chan struct{} // closed and replaced when troubles change
	conns    map[*relay]bool
	rnd      *rand.Rand

	held atomic.Int64 // chunks affected by a trouble
}

// relay is one connection through a proxy.
type relay struct {
	net      *network
	to       int
	from     atomic.Int64 // the node that opened the connection; 0 until it has sent its number
	in, out  net.Conn     // the connection from that node, and the one to the target
	closeOne sync.Once
}

func newNetwork(seed int64) *network {
	return &network{troubles: make(map[way]trouble), healed: make(chan struct{}), conns: make(map[*relay]bool),
		rnd: rand.New(rand.NewSource(seed))}
}

// proxy starts the proxy of node to, which listens on target. It returns the address of the proxy.
func (n *network) proxy(t *testing.T, to int, target string) (addr string) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	go func() {
		for {
			in, err := ln.Accept()
			if err != nil {
				return
			}
			go n.relay(in, to, target)
		}
	}()
	return ln.Addr().String()
}

func (n *network) relay(in net.Conn, to int, target string) {
	out, err := net.Dial("tcp", target)
	if err != nil {
		in.Close()
		return
	}
	r := &relay{net: n, to: to, in: in, out: out}
	n.mu.Lock()
	n.conns[r] = true
	n.mu.Unlock()
	go r.pump(in, out, true)
	go r.pump(out, in, false)
}

func (r *relay) close() {
	r.closeOne.Do(func() {
		r.in.Close()
		r.out.Close()
		r.net.mu.Lock()
		delete(r.net.conns, r)
		r.net.mu.Unlock()
	})
}

// otherShards stands in a way for all nodes of other shards.
const otherShards = -1

// hello matches the number of the sender in the first message of a stream.
var hello = regexp.MustCompile(`"From":(\d+),`)

// pump copies data from one side to the other, subject to the current trouble.
func (r *relay) pump(src io.Reader, dst io.Writer, forward bool) {
	defer r.close()
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		if forward && r.from.Load() == 0 {
			if m := hello.FindSubmatch(buf[:n]); m != nil {
				from, _ := strconv.ParseInt(string(m[1]), 10, 64)
				if bytes.Contains(buf[:n], []byte(`"Guest":true`)) {
					from = otherShards
				}
				r.from.Store(from)
			}
		}
		if !r.pass(forward) {
			return
		}
		if _, err := dst.Write(buf[:n]); err != nil {
			return
		}
	}
}

func (r *relay) way(forward bool) way {
	w := way{int(r.from.Load()), r.to}
	if !forward {
		w.from, w.to = w.to, w.from
	}
	return w
}

// pass waits until a chunk may be forwarded. It returns false if the connection has to break.
func (r *relay) pass(forward bool) bool {
	n := r.net
	for met := false; ; met = true {
		n.mu.Lock()
		tr, healed := n.troubles[r.way(forward)], n.healed
		chance, late := n.rnd.Float64(), n.rnd.Float64()
		alive := n.conns[r]
		n.mu.Unlock()
		if tr != (trouble{}) && !met {
			n.held.Add(1)
		}
		switch {
		case !alive:
			return false
		case tr.cut:
			<-healed
			continue
		case chance < tr.reset:
			return false
		case chance < tr.reset+tr.loss:
			time.Sleep(lossDelay)
		}
		time.Sleep(tr.delay + time.Duration(late*float64(tr.delay)))
		return true
	}
}

// set applies a trouble to the given ways.
func (n *network) set(tr trouble, ways ...way) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, w := range ways {
		n.troubles[w] = tr
	}
	n.changed()
}

// heal ends all troubles. Delayed data arrive now or, with reset, are lost with their connections.
func (n *network) heal(reset bool) {
	n.mu.Lock()
	var broken []*relay
	for r := range n.conns {
		if _, is := n.troubles[r.way(true)]; reset && is {
			broken = append(broken, r)
		} else if _, is := n.troubles[r.way(false)]; reset && is {
			broken = append(broken, r)
		}
	}
	for _, r := range broken {
		delete(n.conns, r)
	}
	clear(n.troubles)
	n.changed()
	n.mu.Unlock()
	for _, r := range broken {
		r.close()
	}
}

// changed wakes the waiting relays. The caller holds n.mu.
func (n *network) changed() {
	close(n.healed)
	n.healed = make(chan struct{})
}

// ways returns the ways between two sets of nodes, in one direction.
func ways(from, to []int) (out []way) {
	for _, f := range from {
		for _, t := range to {
			if f != t && !slices.Contains(out, way{f, t}) {
				out = append(out, way{f, t})
			}
		}
	}
	return out
}

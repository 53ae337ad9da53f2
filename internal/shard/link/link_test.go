package link

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/raftnode/transport"
	"redoubt/test/nodetest"
)

// fakeNode is the only member of a shard. It reports that it leads, but runs no mover.
type fakeNode struct {
	Node
	*transport.TCP
	link      *Link
	stop      func()
	ownership atomic.Pointer[fsm.Ownership]
	changed   chan struct{}
}

func (n *fakeNode) View() *shard.View                 { return n.link.View() }
func (n *fakeNode) Ownership() *fsm.Ownership         { return n.ownership.Load() }
func (n *fakeNode) OwnershipChanged() <-chan struct{} { return n.changed }
func (*fakeNode) Changed() <-chan struct{}            { return nil }
func (*fakeNode) Leading() bool                       { return false }
func (*fakeNode) Hidden() fsm.Size                    { return fsm.Size{} }
func (*fakeNode) Measure() Stats                      { return Stats{Keys: 7} }
func (*fakeNode) Barrier() error                      { return nil }
func (*fakeNode) Sync() error                         { return nil }

func (n *fakeNode) Describe() shard.Report {
	return shard.Report{Up: true, Leader: 1, Members: []shard.Member{{ID: 1, PeerAddr: n.Addr().String()}}}
}

func newFakeNode(t testing.TB, group uint64) *fakeNode {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := &fakeNode{TCP: transport.NewTCP(ln, transport.Protection{}), changed: make(chan struct{}, 1)}
	n.link = New(Config{Node: n, Network: n, NodeID: 1, Group: group, Addr: ln.Addr().String(), Logger: zap.NewNop()})
	echo := func(_ context.Context, from shard.ID, request []byte) ([]byte, error) {
		if string(request) == "refuse" {
			return nil, shard.Refusal("ERR no")
		}
		return fmt.Appendf(nil, "%d %s", from, request), nil
	}
	n.link.Handle("echo", echo)
	n.link.Handle(RepairService, echo)
	n.link.AcceptProxied(func(_ shard.ID, about []byte, client net.Conn) error {
		if len(about) == 0 {
			return errors.New("who?")
		}
		go func() {
			defer client.Close()
			_, _ = io.Copy(client, client)
		}()
		return nil
	})
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	n.link.Start(ctx)
	running.Go(func() { n.link.Run(ctx) })
	_ = n.Start(nil) // guests need no handler
	n.stop = sync.OnceFunc(func() {
		cancel()
		_ = n.Close()
		running.Wait()
	})
	t.Cleanup(n.stop)
	return n
}

func (n *fakeNode) adopt(self shard.ID, m shard.Map) {
	note, _ := json.Marshal(shard.Record{Self: self, Group: n.link.Group(), Map: m})
	n.ownership.Store(&fsm.Ownership{Note: note})
	n.changed <- struct{}{}
}

func mapOf(epoch uint64, nodes ...*fakeNode) shard.Map {
	m := shard.Map{Cluster: 9, Epoch: epoch}
	for i, n := range nodes {
		m.Shards = append(m.Shards, shard.Shard{
			ID:    shard.ID(i + 1),
			Group: n.link.Group(),
			Peers: []string{n.Addr().String()},
		})
	}
	return m
}

func (n *fakeNode) awaitUp(t testing.TB, id shard.ID, up bool) {
	t.Helper()
	nodetest.Eventually(t, fmt.Sprintf("shard %d is up: %v", id, up), func() bool {
		return n.View().Report(id).Up == up
	})
}

func linkedPair(t testing.TB) (home, second *fakeNode) {
	home, second = newFakeNode(t, 11), newFakeNode(t, 22)
	home.adopt(1, mapOf(1, home, second))
	second.adopt(2, mapOf(1, home, second))
	home.awaitUp(t, 2, true)
	second.awaitUp(t, 1, true)
	return home, second
}

func TestCallsAndClients(t *testing.T) {
	home, second := linkedPair(t)
	l, ctx := second.link, t.Context()
	for _, to := range []shard.ID{1, 1, 2} {
		if reply, err := l.Call(ctx, to, "echo", []byte("a b")); string(reply) != "2 a b" || err != nil {
			t.Errorf("call to shard %d: %q, %v", to, reply, err)
		}
	}
	if _, err := l.Call(ctx, 1, "echo", []byte("refuse")); err != shard.Refusal("ERR no") {
		t.Errorf("refused call: %v", err)
	}
	if _, err := l.Connect(ctx, 1, nil); !errors.Is(err, ErrUnreachable) ||
		!strings.Contains(err.Error(), "who?") {
		t.Errorf("refused client: %v", err)
	}
	conn, err := l.Connect(ctx, 1, []byte("x"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sent := strings.Repeat("bytes", 100_000)
	go func() { _, _ = io.WriteString(conn, sent) }()
	got := make([]byte, len(sent))
	if _, err := io.ReadFull(conn, got); err != nil || string(got) != sent {
		t.Fatalf("the client's bytes do not come back: %v", err)
	}
	if allocs := testing.AllocsPerRun(1000, func() { l.View() }); allocs != 0 {
		t.Errorf("View allocates %v times", allocs)
	}

	changed := l.Changed()
	home.stop()
	<-changed
	second.awaitUp(t, 1, false)
	if r := l.View().Report(1); r.Master() == nil || r.Keys != 7 {
		t.Errorf("a shard that is down has lost its report: %+v", r)
	}
	if _, err := conn.Read(got); err == nil {
		t.Error("the client's connection outlives the node")
	}
	if _, err := l.Call(ctx, 1, "echo", nil); !errors.Is(err, ErrUnreachable) {
		t.Errorf("call to a shard that is down: %v", err)
	}
}

func TestNodeThatRefusesGetsARest(t *testing.T) {
	home, second := linkedPair(t)
	var asked atomic.Int64
	home.link.AcceptProxied(func(shard.ID, []byte, net.Conn) error {
		asked.Add(1)
		return errors.New("full")
	})
	const attempts = 20
	for range attempts {
		if _, err := second.link.ConnectAt(t.Context(), 1, home.link.cfg.Addr, nil); !errors.Is(err, ErrUnreachable) {
			t.Fatal(err)
		}
	}
	if asked.Load() == attempts {
		t.Error("each attempt has reached the node")
	}
}

func TestWhoMayCall(t *testing.T) {
	home, second := linkedPair(t)
	ctx := t.Context()
	mayCall := func(n *fakeNode) bool {
		_, err := n.link.Call(ctx, 1, "echo", nil)
		return err == nil
	}
	if !mayCall(second) {
		t.Fatal("a shard of the map is refused")
	}

	restored := newFakeNode(t, 33)
	home.adopt(1, mapOf(2, home, restored))
	if mayCall(second) {
		t.Error("a shard that was replaced may still call")
	}
	if _, err := second.link.Connect(ctx, 1, []byte("x")); err == nil {
		t.Error("a shard that was replaced may still send clients")
	}
	if _, err := second.link.Submit(ctx, 1, &shard.Balance{}); !errors.As(err, new(shard.Refusal)) {
		t.Errorf("a step of a shard that was replaced: %v", err)
	}
	if r, err := second.link.Submit(ctx, 1, nil); err != nil || r.Map.Epoch != 2 {
		t.Errorf("a shard that was replaced cannot read the map: %v", err)
	}
	if reply, err := second.link.CallAt(ctx, home.Addr().String(), RepairService, nil); string(reply) != "0 " {
		t.Errorf("repair: %q, %v", reply, err)
	}
	restored.adopt(2, mapOf(2, home, restored))
	home.awaitUp(t, 2, true)
	if got := home.View().Report(2).Group; got != 33 {
		t.Errorf("the home watches group %d", got)
	}

	third := newFakeNode(t, 44)
	third.adopt(3, mapOf(3, home, restored, third))
	third.awaitUp(t, 1, true)
	if !mayCall(third) {
		t.Error("a shard with a newer map is refused")
	}

	foreign, m := newFakeNode(t, 33), mapOf(4, home, restored)
	m.Cluster++
	foreign.adopt(2, m)
	if _, err := foreign.link.CallAt(ctx, home.Addr().String(), RepairService, nil); err == nil ||
		!strings.Contains(err.Error(), "another cluster") {
		t.Errorf("a shard of another cluster: %v", err)
	}
}

// typicalMap has shards of three nodes, each with slots in eight ranges.
func typicalMap(shards int) shard.Map {
	m := shard.Map{Cluster: 1<<63 + 1, Epoch: 12345}
	for i := range shards {
		s := shard.Shard{ID: shard.ID(i + 1), Group: 1<<63 + uint64(i)}
		for node := range 3 {
			s.Peers = append(s.Peers, fmt.Sprintf("redoubt-%d-%d.redoubt.svc:16379", i, node))
		}
		for part := i; part < 8*shards; part += shards {
			s.Slots = s.Slots.Union(slots.Range{
				First: uint16(part * 16384 / (8 * shards)),
				Last:  uint16((part+1)*16384/(8*shards) - 1),
			}.Set())
		}
		m.Shards = append(m.Shards, s)
	}
	return m
}

// BenchmarkRecord measures what each step costs a node: the log decodes and encodes the record, and the view decodes
// it.
func BenchmarkRecord(b *testing.B) {
	for _, shards := range []int{2, 100, 1000} {
		b.Run(fmt.Sprint(shards), func(b *testing.B) {
			note, _ := json.Marshal(shard.Record{Self: 1, Map: typicalMap(shards)})
			for b.Loop() {
				r, _ := shard.Decode(&fsm.Ownership{Note: note})
				note, _ = json.Marshal(r)
				_, _ = shard.Decode(&fsm.Ownership{Note: note})
			}
			b.ReportMetric(float64(len(note)), "bytes")
		})
	}
}

// BenchmarkUpdate measures what a report with new statistics costs its receiver, apart from the network.
func BenchmarkUpdate(b *testing.B) {
	for _, shards := range []int{2, 100, 1000} {
		b.Run(fmt.Sprint(shards), func(b *testing.B) {
			m := typicalMap(shards)
			l := &Link{reports: map[shard.ID]shard.Report{}, changed: make(chan struct{})}
			r := shard.Report{Up: true, Leader: 1, Term: 5, Keys: 1e7, Bytes: 1e10, Writes: 1e5, Commands: 1e5}
			for i, addr := range m.Shards[1].Peers {
				r.Members = append(r.Members, shard.Member{
					ID:           uint64(i + 1),
					Voter:        true,
					Up:           true,
					PeerAddr:     addr,
					ClientAddr:   addr,
					SentinelAddr: addr,
				})
			}
			for _, s := range m.Shards {
				r.ID, r.Group = s.ID, s.Group
				l.reports[s.ID] = r
			}
			l.publish(nil, &shard.Record{Self: 1, Map: m}, false)
			encoded, _ := json.Marshal(update{Node: 1, Report: r})
			for b.Loop() {
				var got update
				_ = json.Unmarshal(encoded, &got)
				l.note(r.ID, func(r *shard.Report) { *r = got.Report })
			}
			b.ReportMetric(float64(len(encoded)), "bytes")
		})
	}
}

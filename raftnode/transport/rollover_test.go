package transport

import (
	"net"
	"testing"

	"redoubt/internal/cluster/protection"
	"redoubt/wire"
)

// greeter is the handler of a node that only guests and reviews reach.
type greeter struct {
	Handler
	id uint64
}

func (g greeter) Hello(uint64) Hello { return Hello{ClusterID: 1, From: g.id} }

// rollingNode returns a node that echoes the records of guests.
func rollingNode(t *testing.T, id uint64, secret string, former ...string) *TCP {
	t.Helper()
	secrets, err := wire.ParseSecrets(secret)
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	node := NewTCP(ln, Protection{Secrets: secrets.WithRollover(former)})
	t.Cleanup(func() { _ = node.Close() })
	node.SetGuests(func(g *Guest) {
		for record, err := g.Receive(); err == nil; record, err = g.Receive() {
			_ = g.Send(record)
		}
	})
	if err := node.Start(greeter{id: id}); err != nil {
		t.Fatal(err)
	}
	return node
}

const earlierSecret, laterSecret = "the secret of last year", "the secret of this year"

func TestRolloverClosesOnlyUnnamedStreams(t *testing.T) {
	t.Parallel()
	node, member := rollingNode(t, 1, laterSecret, earlierSecret), rollingNode(t, 2, laterSecret, earlierSecret)
	retired := rollingNode(t, 3, earlierSecret)
	streams := map[*TCP]*stream{}
	for _, from := range []*TCP{member, retired} {
		first := guestOpening(Hello{})
		first.offer = retired.protect.Secrets
		s, _, err := from.negotiateTLS(t.Context(), target{addr: node.Addr().String()}, first)
		if err == nil {
			err = from.register(s)
		}
		if err != nil {
			t.Fatal(err)
		}
		streams[from] = s
	}
	review, err := node.Review(t.Context(), 1, 2, member.Addr().String())
	if err != nil || !review.SameSecret {
		t.Fatalf("%+v, %v", review, err)
	}
	node.protect.Secrets.Forget(node.protect.Secrets.Used())
	node.CloseOutdated([]protection.Review{review})
	for from, s := range streams {
		_ = s.send([]byte("echo"))
		if _, err := s.read(helloMax); (err == nil) != (from == member) {
			t.Errorf("the stream of node %d: %v", from.handler.Hello(0).From, err)
		}
	}
}

func TestRolloverReviews(t *testing.T) {
	t.Parallel()
	node := rollingNode(t, 1, laterSecret, earlierSecret)
	for name, other := range map[string]*TCP{
		"has not changed":  rollingNode(t, 2, earlierSecret),
		"has changed back": rollingNode(t, 2, earlierSecret, laterSecret),
	} {
		review, err := node.Review(t.Context(), 1, 2, other.Addr().String())
		if err != nil || review.SameSecret || review.KeepsTLS {
			t.Errorf("a node that %s: %+v, %v", name, review, err)
		}
	}
	if _, err := node.Review(t.Context(), 1, 2, rollingNode(t, 3, laterSecret).Addr().String()); err == nil {
		t.Error("node 3 has answered for node 2")
	}
}

// A stranger has inherited the address of a member that still has the former secret.
func TestRolloverFallsBackAtTheSameEndpoint(t *testing.T) {
	t.Parallel()
	node, member := rollingNode(t, 1, laterSecret, earlierSecret), rollingNode(t, 2, earlierSecret)
	stale := rollingNode(t, 3, "the secret of a stranger").Addr().String()
	node.HintEndpoints(map[string]string{stale: member.Addr().String()})
	for attempt := range 3 {
		if _, err := node.Review(t.Context(), 1, 2, stale); err != nil && attempt > 0 {
			t.Errorf("attempt %d: %v", attempt, err)
		}
	}
}

package start

import (
	"net"
	"strings"
	"testing"
	"time"

	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/start/decide"
	"redoubt/raftnode"
	"redoubt/raftnode/transport"
)

func listenWithDesk(t *testing.T, a inquiry.Answer) (*inquiry.Agent, *transport.TCP) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	peers := transport.NewTCP(ln, transport.Protection{})
	t.Cleanup(func() { _ = peers.Close() })
	return inquiry.NewAgent(peers, nil, a), peers
}

func TestSilenceDoesNotUndoWhatAPeerHasShown(t *testing.T) {
	t.Parallel()
	agent, _ := listenWithDesk(t, inquiry.Answer{State: inquiry.Empty})
	peer, port := listenWithDesk(t, inquiry.Answer{State: inquiry.Bad})
	v := &survey{cfg: &Config{}, settings: decide.Settings{FounderID: 1}, agent: agent}
	v.add(port.Addr().String())
	for i, c := range []struct {
		says inquiry.State
		want decide.State
	}{
		{inquiry.Bad, decide.HasData}, {"nonsense", decide.HasData}, {"nonsense", decide.HasData},
		{inquiry.Empty, decide.Blank}, {"nonsense", decide.Unclear},
	} {
		peer.Set(inquiry.Answer{State: c.says})
		if got := v.ask(t.Context(), time.Minute)[0].State; got != c.want {
			t.Errorf("round %d: the state is %d, want %d", i, got, c.want)
		}
	}
}

// TestAddressOfAnotherShardIsForeign: a name may still resolve to an address that a pod of another shard has taken.
func TestAddressOfAnotherShardIsForeign(t *testing.T) {
	t.Parallel()
	v := &survey{
		cfg:      &Config{Founders: map[uint64]string{1: "home-0:1"}},
		settings: decide.Settings{Addr: "home-1:1", SelfHeal: true},
	}
	for founder, want := range map[string]bool{"home-0:1": false, "shard-0:1": true} {
		members, err := raftnode.InitialMembership(1, []raftnode.Member{{ID: 1, RaftAddr: founder}})
		p := v.describe(inquiry.Answer{
			State:      inquiry.Member,
			Founders:   map[uint64]string{1: founder},
			Membership: members,
		})
		if err != nil || p.Differs != want {
			t.Errorf("%s: %+v, %v", founder, p, err)
		}
	}
}

func TestEmptyPodAnswersOnlyForItsOwnNames(t *testing.T) {
	t.Parallel()
	v := &survey{cfg: &Config{Installation: "own"}}
	for _, c := range []struct {
		seed, installation string
		misdirected        bool
	}{
		{"db-1.db-peers:6379", "own", false}, {"db-peers:6379", "own", false}, {"10.0.0.2:6379", "", false},
		{"db-2.db-peers:6379", "own", true}, {"db-1.db-peers:6379", "twin", true},
	} {
		a := inquiry.Answer{
			Addr:         c.seed,
			ClientPort:   true,
			State:        inquiry.Empty,
			RaftAddr:     "db-1.db-peers:16379",
			Installation: c.installation,
		}
		if got := v.isMisdirected(a); got != c.misdirected {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestWaitNamesNewerVersion(t *testing.T) {
	t.Parallel()
	agent, _ := listenWithDesk(t, inquiry.Answer{State: inquiry.Empty})
	_, port := listenWithDesk(t, inquiry.Answer{State: inquiry.Member, Membership: []byte(`{"version":99}`)})
	var s starter
	s.survey = &survey{cfg: &Config{}, settings: decide.Settings{FounderID: 1}, agent: agent}
	s.survey.add(port.Addr().String())
	peers := s.survey.ask(t.Context(), time.Minute)
	reason := s.explain(decide.Decision{Reason: decide.PeerHasData, Peer: &peers[0]}).Error()
	if !strings.Contains(reason, "the cluster is at version 99") {
		t.Error(reason)
	}
}

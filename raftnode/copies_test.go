package raftnode

import (
	"errors"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/raftnode/transport"
)

// answering is a Transport in whose network a node answers at some addresses.
type answering struct {
	nowhere
	at map[string]transport.Hello
}

func (a answering) Ask(_ uint64, addr string, _ time.Duration) (transport.Hello, error) {
	if h, ok := a.at[addr]; ok && h.From == 0 {
		return h, transport.ErrSilent
	} else if ok {
		return h, nil
	}
	return transport.Hello{}, errors.New("nobody is there")
}

// TestAdmitRun: node 1 admits the process that continues node 2, and refuses others with a copy of its directory.
func TestAdmitRun(t *testing.T) {
	hello := func(run, starts, last uint64) transport.Hello {
		return transport.Hello{
			Version:     VersionMax,
			VersionMin:  VersionMin,
			ClusterID:   7,
			From:        2,
			To:          1,
			Incarnation: 12,
			Addr:        "b:1",
			Run:         run,
			Starts:      starts,
			Last:        last,
		}
	}
	deposed := hello(71, 4, 1)
	deposed.Term = 1000
	for name, c := range map[string]struct {
		hello  transport.Hello
		at     map[string]transport.Hello
		refuse bool
	}{
		"the logged run": {hello: hello(70, 3, 1)},
		"a restart":      {hello: hello(71, 4, 3)},
		"a restart, found at its address": {hello: hello(71, 4, 3),
			at: map[string]transport.Hello{"b:1": hello(71, 4, 3)}},
		"another program at the address": {hello: hello(71, 4, 3), at: map[string]transport.Hello{
			"b:1": {From: 3, Incarnation: 13, Run: 9},
		}},
		"after a later leader cut its log": {hello: deposed},
		"a second process": {hello: hello(71, 4, 3),
			at: map[string]transport.Hello{"b:1": hello(70, 3, 3)}, refuse: true},
		"an older copy":                          {hello: hello(71, 2, 3), refuse: true},
		"another copy of the same start":         {hello: hello(71, 3, 3), refuse: true},
		"a copy without an acknowledged entry":   {hello: hello(71, 4, 1), refuse: true},
		"a restarted copy without another entry": {hello: hello(71, 9, 1), refuse: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSteppedGroup(t)
			s.peers.transport = answering{at: c.at}
			s.elect()
			ms, changed := s.peers.members().with(Member{ID: 2, RaftAddr: "b:1", Incarnation: 12, Run: 70, Starts: 3})
			if !changed {
				t.Fatal("the member does not change")
			}
			s.peers.setMembers(ms)
			s.fromPeer(&pb.Message{
				Type:  pb.MsgAppResp.Enum(),
				From:  new(uint64(2)),
				Term:  new(s.loop.state.term),
				Index: new(s.lastIndex()),
			})
			err := s.Admit(c.hello)
			refused := (*transport.RefusedError)(nil)
			if errors.As(err, &refused) != c.refuse ||
				c.refuse && (refused.Code != transport.RefusedCopy || refused.Node != 2) {
				t.Errorf("the answer to %+v is %v", c.hello, err)
			}
		})
	}
}

// TestSilentAddress: a new run waits while somebody at the node's address accepts connections and says nothing, but not
// forever.
func TestSilentAddress(t *testing.T) {
	s := newSteppedGroup(t)
	s.peers.transport = answering{at: map[string]transport.Hello{"b:1": {}}}
	hello := transport.Hello{
		Version:     VersionMax,
		VersionMin:  VersionMin,
		ClusterID:   7,
		From:        2,
		To:          1,
		Incarnation: 12,
		Run:         70,
		Starts:      1,
	}
	for range 2 {
		if err := s.Admit(hello); err == nil || errors.As(err, new(*transport.RefusedError)) {
			t.Fatalf("the answer is %v", err)
		}
		s.now += silentRunTimeout / 2
	}
	if err := s.Admit(hello); err != nil {
		t.Error(err)
	}
}

// TestOwnRun: a process stops when the log says that another one is this node, and its directory is not used again.
func TestOwnRun(t *testing.T) {
	s := newSteppedGroup(t)
	s.applier.setMembers(membership{
		Members: []Member{{ID: 1, Incarnation: 11, Run: s.peers.process.run, Starts: s.peers.process.starts}},
	})
	s.applier.setMembers(membership{
		Members: []Member{{ID: 1, Incarnation: 11, Run: 99, Starts: s.peers.process.starts - 1}},
	})
	s.applier.setMembers(membership{Members: []Member{{ID: 1, Incarnation: 10, Run: 99, Starts: 9}}})
	if err := s.Err(); err != nil {
		t.Fatal(err)
	}
	s.applier.setMembers(membership{
		Members: []Member{{ID: 1, Incarnation: 11, Run: 99, Starts: s.peers.process.starts}},
	})
	if copied := (*CopyError)(nil); !errors.As(s.Err(), &copied) || s.cfg.Log.Copied() == "" {
		t.Errorf("the node has the error %v, and its log the note %q", s.Err(), s.cfg.Log.Copied())
	}
}

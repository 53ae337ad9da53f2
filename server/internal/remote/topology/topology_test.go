package topology

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/cluster/nodeinfo"
)

type fakeEngine struct {
	view    nodeinfo.View
	members []nodeinfo.Member
}

func (e *fakeEngine) View() nodeinfo.View        { return e.view }
func (e *fakeEngine) Members() []nodeinfo.Member { return slices.Clone(e.members) }

func (e *fakeEngine) Progress(context.Context) ([]nodeinfo.Member, error) { return e.Members(), nil }

func (e *fakeEngine) Relay(uint64, []byte, bool) (func(net.Conn), error) { return nil, net.ErrClosed }

func TestEventsOfAFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &fakeEngine{view: nodeinfo.View{Leader: 2}, members: []nodeinfo.Member{
			{ID: 1, Voter: true, Self: true, Active: true}, {ID: 2, Voter: true, Active: true, ClientAddr: "b:2"},
			{ID: 3, ClientAddr: "learner:3", Active: true}}}
		var events []string
		tracker := New(Config{Advertise: "a:1", MasterName: "m", Started: time.Now(),
			Switch:  func(text string, ofLeader bool) { events = append(events, fmt.Sprint(ofLeader, " ", text)) },
			Publish: func(event, text string) { events = append(events, event+" "+text) }}, e)
		step := func(master string, want ...string) {
			t.Helper()
			events = nil
			tracker.checkLeader()
			tracker.checkMembers(t.Context())
			if nodes := tracker.Cluster(false).Nodes; len(nodes) != 2 || nodes.Master().Addr() != master ||
				!slices.Equal(events, want) {
				t.Errorf("the nodes are %+v after the events %q", nodes, events)
			}
		}
		step("b:2")
		e.view.Leader = 0
		step("b:2", "+sdown master m b 2", "+odown master m b 2")
		e.view.Leader, e.members[1].Active = 1, false
		step("a:1", "true m b 2 a 1", "+slave slave b:2 b 2 @ m a 1", "false m b 2 a 1")
		time.Sleep(2 * downAfter)
		step("a:1", "+sdown slave b:2 b 2 @ m a 1")
	})
}

// As in Redis, CLUSTER SHARDS has both ports of a node, whichever the client uses.
func TestPorts(t *testing.T) {
	for tlsAddr, want := range map[string][2]int{"": {7002, 0}, "host:9002": {7002, 9002}, "host:7002": {0, 7002}} {
		node := Node{Member: nodeinfo.Member{ClientAddr: "host:7002", TLSAddr: tlsAddr}}
		if plain, secure := new(Cluster).portsOf(&node); [2]int{plain, secure} != want {
			t.Errorf("with the address %q for TLS, the ports are %d and %d", tlsAddr, plain, secure)
		}
	}
}

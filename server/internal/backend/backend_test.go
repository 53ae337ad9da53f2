package backend

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/execute"
)

type fakeShards struct {
	link.Off
	view *shard.View
}

func (f fakeShards) View() *shard.View { return f.view }

// ownerOfA is the view of a shard that has the slot of the key a, and no other.
func ownerOfA() *shard.View {
	slot := fsm.Slot([]byte("a"))
	owned := slots.Range{
		First: slot,
		Last:  slot,
	}
	return &shard.View{Record: &shard.Record{
		Self:  shard.Home,
		Owned: owned.Set(),
	}}
}

func newTestClient(view *shard.View, traits Traits) *Client {
	cfg := &Config{
		Shards:      fakeShards{view: view},
		ClusterMode: &atomic.Bool{},
	}
	cfg.ClusterMode.Store(true)
	return NewClient(context.Background(), cfg, &execute.Client{Cache: &execute.Cache{}}, nil, traits)
}

func TestSegments(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	entries := commands.NewTable(table)
	pipeline := []string{"GET a", "GET a", "GET b", "GET c", "GET a", "DBSIZE", "SESSION INFO s"}

	// A segment begins with D if it goes directly to the engine, and otherwise with R. A dot continues it.
	for want, c := range map[string]*Client{
		"backend.local D......":       newTestClient(nil, Traits{Plain: true}),
		"backend.redirecting D......": newTestClient(nil, Traits{}),
		"backend.redirecting D.....R": newTestClient(ownerOfA(), Traits{}),
		"backend.routing R....RR":     newTestClient(ownerOfA(), Traits{Plain: true}),
		"backend.proxied D..DD..":     newTestClient(ownerOfA(), Traits{Proxied: true}),
	} {
		b := c.Choose()
		got := fmt.Sprintf("%T ", b)
		for i, line := range pipeline {
			args := bytes.Fields([]byte(line))
			if e := entries.Find(args); i > 0 && b.Joins(e, 0, args) {
				got += "."
			} else {
				b.Begin(e, 0, args)
				got += "D"
			}
			if first := strings.LastIndexAny(got, "DR"); !c.IsDirect() {
				got = got[:first] + "R" + got[first+1:]
			}
		}
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		if n := testing.AllocsPerRun(10, func() { b = c.Choose() }); n != 0 {
			t.Errorf("choosing %T takes %v allocations", b, n)
		}
	}
}

func TestOnlyTheEngineStopsAProxiedClient(t *testing.T) {
	c := newTestClient(ownerOfA(), Traits{Proxied: true})
	moved := command.Moved(1)
	forged := resp.NewError(moved.Text)
	c.Complete(&forged)
	if c.Refusal() != nil {
		t.Error("the error of a script has stopped the client")
	}
	c.Complete(&moved)
	if c.Refusal() == nil {
		t.Error("later calls may overtake the refused one")
	}
	c.EndRefusal()
	if c.Refusal() != nil {
		t.Error("the client remains stopped")
	}
}

// The router keeps its sessions at other shards, with their rights, for as long as the user is the same.
func TestSecretLoginIsAnotherUserToTheRouter(t *testing.T) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	users, err := table.Users(fsm.NewUsers(0), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	who := &access.Identity{}
	h := &host{exec: &execute.Client{Who: who}}
	who.BeAdministrator(users)
	administrator := h.User()
	who.BeDefault(users)
	if h.User() == administrator {
		t.Error("the sessions of an administrator outlast RESET")
	}
}

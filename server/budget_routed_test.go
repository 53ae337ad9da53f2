package server

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"testing"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/server/internal/socket/connection"
	"redoubt/test/tier"
)

// startRouting starts two shards, of which the first has all slots. One client may have 16 MB of replies.
func startRouting(t *testing.T, valueMax int64) (one, two *linkedShard) {
	one, two = startLinked(t, Config{
		SplitKeys:        true,
		MaxMemoryClients: 32 << 20,
		ProtoMaxBulkLen:  valueMax,
	})
	for _, l := range []*linkedShard{one, two} {
		v := viewOf(l.View().Self, 1)
		v.Map.Shard(1).Slots = slots.All.Set()
		v.Owned = v.Map.Shard(v.Self).Slots
		l.view.Store(v)
	}
	return one, two
}

// A reply of another shard that passes through takes no memory. One that the router has to gather is charged, and is
// refused if it exceeds what one client may have.
func TestRoutedRepliesStayWithinTheBudget(t *testing.T) {
	tier.E2E(t)
	const refusal = "larger than maxmemory-clients allows for one client (16 MB)"
	one, two := startRouting(t, 8<<20)
	value := resp.NewBulk(make([]byte, 1<<20))
	one.engine.answerWith(func(args [][]byte) resp.Reply {
		if string(args[0]) == "KEYS" {
			return resp.NewArray(slices.Repeat([]resp.Reply{value}, 20))
		}
		return resp.NewArray(slices.Repeat([]resp.Reply{value}, len(args)-1))
	})
	two.engine.answerWith(func([][]byte) resp.Reply { return resp.NewArray(nil) })
	charged := func() int64 { return two.resources.Limits.Budget.Taken(connection.Replies) }

	c := two.dial(t)
	for call, want := range map[string]string{
		"MGET" + strings.Repeat(" a", 20):   "*20\r\n",
		"MGET" + strings.Repeat(" a b", 5):  "*10\r\n",
		"MGET" + strings.Repeat(" b c", 5):  "*10\r\n",
		"MGET" + strings.Repeat(" a b", 10): refusal,
		"KEYS *":                            refusal,
	} {
		if got := c.call(strings.Fields(call)...); !strings.Contains(got, want) {
			t.Errorf("%s: got %.80q, want %q", call, got, want)
		}
		eventually(t, "the memory is released", func() bool { return charged() == 0 })
	}

	caller, err := two.Guest(c.LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	defer caller.Hold(nil)()
	reply := caller.Do(0, bytes.Fields([]byte("MGET a a a a"))...)
	if reply.IsError() || charged() < 4<<20 {
		t.Errorf("a Caller is charged %d bytes: %q", charged(), reply.Text)
	}
	reply.Drop()
	reply = caller.Do(0, []byte("KEYS"), []byte("*"))
	if !strings.Contains(reply.Text, refusal) {
		t.Errorf("a Caller gets %.80q", reply.Text)
	}
}

func anonymousAt(t *testing.T, l *linkedShard) *Caller {
	caller, err := l.Guest(l.dial(t).LocalAddr())
	if err != nil {
		t.Fatal(err)
	}
	return caller
}

func TestRoutedWriteWhoseReplyHasNoRoomIsUncertain(t *testing.T) {
	one, two := startRouting(t, 8<<20)
	popped := slices.Repeat([]resp.Reply{resp.NewBulk(make([]byte, 1<<20))}, 20)
	one.engine.answerWith(func([][]byte) resp.Reply { return resp.NewArray(popped) })
	reply := anonymousAt(t, two).Do(0, bytes.Fields([]byte("LPOP a 20"))...)
	if reply.Cause != resp.CauseUncertain {
		t.Errorf("got %.80q", reply.Text)
	}
}

func TestLargestValueCanBeGathered(t *testing.T) {
	const size = 20 << 20
	one, two := startRouting(t, size)
	one.engine.answerWith(func([][]byte) resp.Reply { return resp.NewBulk(make([]byte, size)) })
	for _, atomic := range []bool{false, true} {
		reply := anonymousAt(t, two).DoAll(0, atomic, bytes.Fields([]byte("GET a")))[0]
		value, err := reply.Whole()
		if err != nil || len(value.Bytes) != size {
			t.Errorf("atomic %v: got %d bytes, %.80q, %v", atomic, len(value.Bytes), value.Text, err)
		}
	}
}

func TestCallerIsChargedForRepliesOfItsOwnShard(t *testing.T) {
	one, _ := startRouting(t, 8<<20)
	one.engine.answerWith(func([][]byte) resp.Reply { return resp.NewBulk(make([]byte, 1<<20)) })
	caller := anonymousAt(t, one)
	defer caller.Hold(nil)()
	pop := bytes.Fields([]byte("LPOP a"))
	caller.DoAll(0, false, pop, pop, pop)
	if charged := one.resources.Limits.Budget.Taken(connection.Replies); charged < 3<<20 {
		t.Errorf("%d bytes are charged", charged)
	}
}

func TestBlockedClientKeepsNoMemoryForReplies(t *testing.T) {
	one, _ := startRouting(t, 8<<20)
	var first sync.Once
	one.engine.answerWith(func(args [][]byte) resp.Reply {
		first.Do(func() { one.clients.all()[0].Account.KeepBytes(1 << 20) }) // as fsm.Request.Room does
		return one.answer(args)
	})
	one.dial(t).send(request("BLPOP", "{a}list", "0"))
	eventually(t, "the client is blocked", func() bool { return one.blockedClients() == 1 })
	if charged := one.resources.Limits.Budget.Taken(connection.Replies); charged != 0 {
		t.Errorf("%d bytes are charged", charged)
	}
}

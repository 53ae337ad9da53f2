package command

import (
	"encoding/json"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// TestDelayedTickets repeats a call with its first ticket after each event by which a shard may have forgotten it.
func TestDelayedTickets(t *testing.T) {
	r := shard.Record{Self: 2, Owned: slots.All.Set(), Map: shard.Map{HomeCatalog: true}}
	m := newMachine(t, Spec{Name: "RECORD", Arity: 1, Flags: Write, Run: func(tx *fsm.Txn, _ [][]byte) resp.Reply {
		note, _ := json.Marshal(r)
		tx.SetOwnership(&fsm.Ownership{Served: r.Owned, Note: note})
		return resp.OK
	}})
	key := []byte("\x00s")
	once := func(asked shard.Moment, born uint64, want resp.Reply) {
		t.Helper()
		ticket := append(appendNumbers([]byte{ticketMark}, asked.Sweeps, asked.Moves, born, 0, 0, 0), key...)
		got := m.request("ONCE", "s", "1", string(ticket), "INCR", "t")
		if got.Text != want.Text || got.Int != want.Int {
			t.Fatalf("got %q, want %q", got.Append(nil, 2), want.Append(nil, 2))
		}
	}
	sweep := func(ended ...shard.SessionID) {
		m.expect(shard.StepCommand+" SWEEP "+string(shard.Call(&shard.Sweep{Ended: ended}).Args[2]), "+OK")
	}
	first, moved := r.Moment(), Moved(tagSlot.First)
	m.expect("RECORD", "+OK", "ONCE s 1 0 INCR t", "-"+moved.Text)
	once(first, 5, resp.NewInt(1))
	sweep()
	once(first, 5, resp.NewInt(1))
	sweep(shard.SessionID{Key: key, Born: 5})
	m.expect("SESSION COUNT", ":0")
	once(first, 5, moved)

	second := shard.Moment{Sweeps: 1}
	once(second, 7, resp.NewInt(2))
	sweep(shard.SessionID{Key: key, Born: 5})
	once(second, 6, errNoSession)
	r.In = shard.Incoming{Move: 1, Phase: shard.Mine}
	m.expect("RECORD", "+OK")
	once(second, 7, resp.NewInt(2))
	r.In.Range = tagSlot
	m.expect("RECORD", "+OK")
	once(second, 7, moved)
}

// recordAfter logs steps that must succeed, and returns the record afterwards.
func (m *machine) recordAfter(steps ...shard.Step) *shard.Record {
	m.t.Helper()
	for _, step := range steps {
		if reply, err := m.try(shard.Call(step).Args); err != nil || reply.IsError() {
			m.t.Fatalf("%T: %s %v", step, reply.Text, err)
		}
	}
	r, err := shard.Decode(m.fsm.Ownership())
	if err != nil {
		m.t.Fatal(err)
	}
	return r
}

func newMachineBeforeUnion(t *testing.T) (m *machine, upgrade func()) {
	m = newMachineWith(t, fsm.Options{Version: gate.HomeCatalog - 1}, Spec{
		Name:  "UPGRADE",
		Arity: 1,
		Flags: Write,
		Run: func(tx *fsm.Txn, _ [][]byte) resp.Reply {
			s := tx.Settings()
			s.Version = gate.HomeCatalog
			tx.SetSettings(s)
			return resp.OK
		},
	})
	return m, func() { m.expect("UPGRADE", "+OK") }
}

// twoShards returns a home, and a shard that serves all slots.
func twoShards(t *testing.T) (home, other *machine) {
	home, other = newMachine(t), newMachine(t)
	m := home.recordAfter(&shard.Enable{Group: 1}, &shard.Admit{Group: 2}).Map
	other.recordAfter(&shard.Enter{Group: 2, Map: &m})
	m.Shard(2).Slots = slots.All.Set()
	other.recordAfter(&shard.Halt{Token: 1}, &shard.Resume{Token: 1, Map: &m})
	return home, other
}

// onceWithTicket executes a call of ONCE after the home has logged its claim.
func (m *machine) onceWithTicket(home *machine, line string) string {
	m.t.Helper()
	calls := []fsm.Call{{Args: words(line)}}
	reply, err := home.try(ClaimCalls(&fsm.Request{Calls: calls})[0].Args)
	if err == nil {
		reply, err = m.try(WithTickets(calls, shard.Moment{}, []resp.Reply{reply})[0].Args)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return shortReply(reply, 2)
}

func TestUnionEndsSessionsOfSeveralShards(t *testing.T) {
	for others, want := range []string{":1", noSession} {
		m, upgrade := newMachineBeforeUnion(t)
		m.expect("SESSION OPEN s", ":0", "ONCE s 1 0 INCR n", ":1")
		m.recordAfter(&shard.Enable{Group: 1})
		if others > 0 {
			m.recordAfter(&shard.Admit{Group: 2})
		}
		upgrade()
		m.recordAfter(&shard.Unite{})
		m.expect("ONCE s 1 0 INCR n", want, "SESSION OPEN later", ":0")
		m.recordAfter(&shard.Unite{})
		m.expect("ONCE later 1 0 INCR n", ":2")
	}
}

func TestRestoredHomeEndsSessions(t *testing.T) {
	home, other := twoShards(t)
	repair := func(group uint64) {
		m := home.recordAfter(&shard.Halt{Token: 1}).Map
		m.Shard(shard.Home).Group = group
		home.recordAfter(&shard.Resume{Token: 1, Map: &m})
	}
	const call = "ONCE s 1 0 INCR n"
	home.expect("SESSION OPEN s", ":0")
	repair(1)
	other.expectText("the same home", other.onceWithTicket(home, call), ":1")
	repair(3)
	other.expectText("a restored home", other.onceWithTicket(home, call), noSession)
	home.expect("SESSION OPEN s", ":0")
	other.expectText("a new session", other.onceWithTicket(home, call), ":2")
}

func TestTicketHasReplyOfHome(t *testing.T) {
	home, other := twoShards(t)
	home.expect("SESSION OPEN s", ":0", "RPUSH q first "+strings.Repeat("x", fsm.SessionReplyMax), ":2")
	other.expect("RPUSH q later", ":1")
	for i, want := range []string{"first", "-" + errReplyGone.Text} {
		call := "ONCE s " + strconv.Itoa(i+1) + " 0 LPOP q"
		home.do(call)
		other.expectText(call, other.onceWithTicket(home, call), want)
	}
	other.expectText("a new call", other.onceWithTicket(home, "ONCE s 3 0 LPOP q"), "later")
}

func TestStrippedMapIsCompletedAfterUpgrade(t *testing.T) {
	home := newMachine(t)
	spread := &shard.Spread{Placement: slots.Placement{DB: 1}, Enable: &shard.Enable{Group: 1}}
	whole := home.recordAfter(spread, &shard.Admit{Group: 2}).Map
	m, upgrade := newMachineBeforeUnion(t)
	stripped := m.recordAfter(&shard.Enter{Group: 2, Map: &whole}, &shard.Learn{Map: &whole}).Map
	if stripped.HomeCatalog || stripped.Placement != nil {
		t.Errorf("before the upgrade: %+v", stripped)
	}
	upgrade()
	r := m.recordAfter(&shard.Learn{Map: &whole}, &shard.Learn{Map: &stripped})
	if !r.Map.HomeCatalog || !m.fsm.Ownership().Placement.Equal(whole.Placement) {
		t.Errorf("after the upgrade: %+v", r.Map)
	}
	home.recordAfter(&shard.Halt{Token: 1})
	if reply, _ := home.try(shard.Call(&shard.Resume{Token: 1, Map: &stripped}).Args); !reply.IsError() {
		t.Error("a repair has taken the rule from the home")
	}
}

package command

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// tagSlot is the slot whose state these tests change. The shard serves all others.
var tagSlot = slots.Range{First: fsm.Slot([]byte("t")), Last: fsm.Slot([]byte("t"))}

// ownSpec returns the command OWN: see machine.own.
func ownSpec() Spec {
	return Spec{Name: "OWN", Arity: 5, Flags: Write, Run: func(tx *fsm.Txn, args [][]byte) resp.Reply {
		all, one := slots.All.Set(), tagSlot.Set()
		tx.SetOwnership(map[string]*fsm.Ownership{"served": {Served: all}, "fenced": {Served: all, Fenced: one},
			"awaited": {Served: all.Without(one), Awaited: one}, "away": {Served: all.Without(one)}}[string(args[1])])
		var size fsm.Size
		for i, n := range []*int64{&size.Rows, &size.Expires, &size.Bytes} {
			*n, _ = parseInt(args[2+i])
		}
		tx.SetHidden(size)
		return resp.OK
	}}
}

// newShard returns a machine with the command OWN that serves all slots.
func newShard(t *testing.T) *machine {
	m := newMachine(t, ownSpec())
	m.own("served")
	return m
}

// own makes tagSlot served, fenced, awaited or away.
func (m *machine) own(state string) {
	m.t.Helper()
	var size fsm.Size
	if state == "awaited" || state == "away" {
		size = m.tagSize()
	}
	m.expect("OWN "+state+" "+string(resp.Decimal(size.Rows))+" "+string(resp.Decimal(size.Expires))+" "+
		string(resp.Decimal(size.Bytes)), "+OK")
}

// snapshot returns the current state, which is released when the test ends.
func (m *machine) snapshot() *fsm.SlotSnapshot {
	m.t.Helper()
	s, err := m.fsm.SnapshotSlots()
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(s.Close)
	return s
}

// tagSize returns the size of the rows of tagSlot.
func (m *machine) tagSize() fsm.Size {
	m.t.Helper()
	size, err := m.snapshot().Size(tagSlot.Set())
	if err != nil {
		m.t.Fatal(err)
	}
	return size
}

// tagChanged reports whether another round of a move would send a key of tagSlot.
func (m *machine) tagChanged(since *fsm.SlotSnapshot) (changed bool) {
	m.t.Helper()
	s := m.snapshot()
	defer s.Close()
	if _, err := s.Export(fsm.Round{Range: tagSlot, Since: since}, func(piece []byte) error {
		changed = changed || strings.Contains(string(piece), "{t}")
		return nil
	}); err != nil {
		m.t.Fatal(err)
	}
	return changed
}

// tagKeys are keys of all types in tagSlot. Their names and values contain the word secret.
var tagKeys = []string{"{t}secret-l", "{t}secret-s", "{t}secret-z", "{t}secret-h", "{t}secret-x", "{t}secret-t"}

// fillTag creates tagKeys, and a key and a field that expire in 10 ms.
func (m *machine) fillTag() {
	const fill = `for i = 1, 3 do
		local v = 'secret' .. i
		redis.call('rpush', KEYS[1], v) redis.call('sadd', KEYS[2], v) redis.call('zadd', KEYS[3], i, v)
		redis.call('hset', KEYS[4], v, v) redis.call('xadd', KEYS[5], i .. '-1', 'f', v) redis.call('append', KEYS[6], v)
	end`
	m.write(slices.Concat([]string{"EVAL", fill, "6"}, tagKeys)...)
	m.expect("SET {t}secret-e secret PX 10", "+OK", "HPEXPIRE {t}secret-h 10 FIELDS 1 secret1", "*1\r\n:1")
}

// request executes a call as its flags say. A call that has to wait gets fsm.ErrMoving.
func (m *machine) request(call ...string) resp.Reply {
	m.t.Helper()
	args := bytesOf(call...)
	req := &fsm.Request{Calls: []fsm.Call{m.table.Find(args).CallOf(0, args)}, Users: fsm.Unchecked}
	if !req.Calls[0].Read {
		m.apply(req)
	} else if _, err := m.fsm.Read(req, 0); err != nil {
		m.t.Fatal(err)
	}
	if req.Moving {
		return fsm.ErrMoving
	}
	return req.Replies[0]
}

// TestNoCommandReachesFrozenRows calls every command with keys of tagSlot: by itself, in ONCE, and in a script that
// does not declare them.
func TestNoCommandReachesFrozenRows(t *testing.T) {
	for _, state := range []string{"away", "awaited", "fenced"} {
		r, m := rand.New(rand.NewPCG(3, 3)), newShard(t)
		m.fillTag()
		m.own(state)
		m.now += 20
		m.expect("SESSION OPEN mine", ":0")
		before := m.snapshot()
		refused := 0
		for _, container := range m.table.All() {
			for _, s := range append(pointers(container.Sub), container) {
				if s.Run == nil || s.custom || s.Wrapped != nil ||
					state == "away" && strings.HasPrefix(s.Name, "FLUSH") {
					continue
				}
				args, _ := s.Arguments()
				for _, key := range append(tagKeys[:6:6], "{t}secret-e", "{t}missing") {
					c := newRandomCall(r, s, args)
					for i, word := range c.words {
						if slices.Contains(c.keys, word) {
							c.words[i] = key
						}
					}
					refused += m.checkFrozen(state, c)
				}
				if m.tagChanged(before) {
					t.Fatalf("%s has changed rows that are %s", s.Name, state)
				}
			}
		}
		m.expect("SWEEPEXPIRED 512", ":0")
		if m.tagChanged(before) || refused < 500 {
			t.Errorf("a sweep has changed rows that are %s, or only %d calls were refused", state, refused)
		}
		if _, err := m.fsm.Check(func() error { return nil }); err != nil {
			t.Error(err)
		}
		m.own("served")
		m.expect("SWEEPEXPIRED 512", ":2")
		if !m.tagChanged(before) {
			t.Error("the test does not notice changes")
		}
	}
}

// checkFrozen makes a call in all its forms, and returns 1 if the call had to be rejected.
func (m *machine) checkFrozen(state string, c *randomCall) (refused int) {
	m.t.Helper()
	direct := [][]string{c.words}
	if _, bad := m.table.wrappedInONCE(
		bytesOf(append([]string{"ONCE", "mine", "1", "0"}, c.words...)...)); !bad.IsError() && len(c.keys) > 0 {
		direct = append(direct, append([]string{"ONCE", "mine", "1", "0"}, c.words...))
	}
	want := fsm.ErrMoving
	if state == "away" {
		want = Moved(tagSlot.First)
	}
	if len(c.keys) > 0 && (state != "fenced" || c.spec.MayWrite(bytesOf(c.words...))) {
		refused = 1
	}
	for i, call := range append(direct, append([]string{"EVAL", "return redis.pcall(unpack(ARGV))", "0"}, c.words...)) {
		got := encoded(m.request(call...))
		if state != "fenced" && strings.Contains(got, "secret") ||
			refused == 1 && i < len(direct) && got != encoded(want) {
			m.t.Errorf("%s on rows that are %s: %q", call, state, got)
		}
	}
	return refused
}

func TestHiddenRowsAreNotListed(t *testing.T) {
	m := newShard(t)
	m.fillTag()
	m.expect("SET a 1", "+OK", "SET b 1 PX 10", "+OK", "SET c 1 EX 100", "+OK")
	m.request("RANDOMKEY") // takes a census
	m.own("away")
	m.now += 20
	slot := strconv.Itoa(int(tagSlot.First))
	m.expect("DBSIZE", ":2", "SWEEPEXPIRED 1", ":1", "DBSIZE", ":2", "SLOTCOUNT "+slot, ":0", "SLOTKEYS "+slot+" 9",
		"*0", "KEYS *t*", "*0")
	if st := m.fsm.Stats().DB[0]; st.Keys != 2 || st.Expires != 1 {
		t.Errorf("the statistics are %+v", st)
	}
	for _, call := range [][]string{{"SCAN", "0"}, {"SYNCDUMP", "redis", "ALL"}} {
		if got := encoded(m.request(call...)); strings.Contains(got, "secret") {
			t.Errorf("%s: %q", call, got)
		}
	}
	drawn := func() string {
		var keys []string
		for range 300 {
			keys = append(keys, string(m.request("RANDOMKEY").Bytes))
		}
		slices.Sort(keys)
		return strings.Join(slices.Compact(keys), " ")
	}
	if got := drawn(); got != "a c" {
		t.Errorf("RANDOMKEY returns %s", got)
	}
	m.own("served")
	m.expect("SWEEPEXPIRED 512", ":2", "DBSIZE", ":8")
	if got := drawn(); strings.Count(got, "secret") != len(tagKeys) {
		t.Errorf("RANDOMKEY returns %s", got)
	}
}

func TestFrozenRowsAreNotEvicted(t *testing.T) {
	for _, state := range []string{"away", "fenced"} {
		m := newShard(t)
		m.fillTag()
		version := string(resp.Decimal(m.request("VERSION", tagKeys[0]).Int))
		m.expect("SET a 1", "+OK", "SETCONFIG ALWAYS maxmemory 1 maxmemory-policy allkeys-random", "+OK")
		m.own(state)
		picked, err := m.fsm.EvictionCandidates(new(fsm.EvictionCursor), 1, 1<<20, 100)
		if err != nil || len(picked) != 1 || string(picked[0].Key) != "a" {
			t.Errorf("%s: the candidates are %v, %v", state, picked, err)
		}
		for _, exists := range []string{":1", ":0"} { // the second time, the slot is served
			m.request("EVICT", tagKeys[0], version)
			m.own("served")
			m.expect("EXISTS "+tagKeys[0], exists)
		}
	}
}

// TestEvictionAcrossSlots evicts keys that were chosen before the state of one of their slots changed.
func TestEvictionAcrossSlots(t *testing.T) {
	for state, left := range map[string]string{"served": ":0", "fenced": ":1", "awaited": ":1", "away": ":1"} {
		m := newShard(t)
		call := "EVICT"
		for _, key := range []string{"a", "t", "b"} {
			m.expect("SET "+key+" 1", "+OK")
			call += " " + key + " " + string(resp.Decimal(m.request("VERSION", key).Int))
		}
		m.expect("SETCONFIG ALWAYS maxmemory 1 maxmemory-policy allkeys-random", "+OK")
		m.own(state)
		m.expect(call, "+OK")
		m.own("served")
		m.expect("EXISTS t", left, "DBSIZE", left)
	}
}

func TestRulesOfShards(t *testing.T) {
	m := newShard(t)
	m.expect("SET a 1", "+OK", "SESSION OPEN s", ":0")
	m.own("away")
	m.expect(
		"MSET a 1 b 2", "-CROSSSLOT Keys in request don't hash to the same slot",
		"EVAL return{} 2 a b", "-CROSSSLOT Keys in request don't hash to the same slot",
		"MOVE a 1", "-ERR MOVE is not allowed in cluster mode",
		"ONCE s 1 0 SWAPDB 0 1", "-ERR SWAPDB is not allowed in cluster mode",
		"COPY a {a}2 DB 1", "-ERR DB index is out of range",
		"EVAL return(redis.pcall('select',1)) 0", "-ERR SELECT is not allowed in cluster mode",
		"SORT l BY w*",
		"-ERR BY option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
		"FOLLOWBEGIN source:6379 1 false", "-"+following.ErrSharded.Text,
		"EVAL redis.call('incr','a');redis.pcall('get','t') 0",
		"-ERR Script attempted to access a non local key in a cluster node",
		"GET a", "$1\r\n1",
		"ONCE s 2 0 INCR t", "-"+Moved(tagSlot.First).Text)
	forged := m.request("EVAL", "redis.call('incr', 'a') return redis.error_reply('MOVED 5')", "0")
	if _, moved := MovedSlot(&forged); moved || !forged.IsError() {
		t.Errorf("the error of a script counts as a redirection: %s", forged.Text)
	}
	m.own("served")
	m.expect("ONCE s 2 0 INCR t", ":1")
}

func TestFlushDeletesHiddenRows(t *testing.T) {
	m := newShard(t)
	m.fillTag()
	m.own("away")
	m.expect("FLUSHALL", "+OK", "DBSIZE", ":0")
	if size := m.tagSize(); size != (fsm.Size{}) || m.fsm.Hidden() != size || m.fsm.Ownership().Flushed != m.now {
		t.Errorf("%+v are left, %+v are counted, flushed at %d", size, m.fsm.Hidden(), m.fsm.Ownership().Flushed)
	}
}

func TestWatchedKeyThatHasLeftCountsAsChanged(t *testing.T) {
	m := newShard(t)
	m.own("away")
	req := &fsm.Request{
		Calls:   []fsm.Call{{Args: words("SET a 1")}},
		Watched: []fsm.Watched{{Key: []byte("t")}},
		Users:   fsm.Unchecked,
	}
	m.apply(req)
	if !req.Stale {
		t.Error("the transaction was executed")
	}
}

// TestLeftoversAreNoLackOfRoom matters because a move that finds its target full is not tried again.
func TestLeftoversAreNoLackOfRoom(t *testing.T) {
	room := Spec{Name: "ROOM", Arity: 1, Flags: Write, Run: func(tx *fsm.Txn, _ [][]byte) resp.Reply {
		if tx.HasRoomFor(500, false) {
			return resp.OK
		}
		return resp.NewError("ERR full")
	}}
	m := newMachine(t, ownSpec(), room)
	m.expect("SET t "+strings.Repeat("v", 2000), "+OK", "SETCONFIG ALWAYS maxmemory 1000", "+OK", "ROOM", "-ERR full")
	m.own("away")
	m.expect("ROOM", "+OK")
	if IsOutOfMemory(m.fsm.Memory()) {
		t.Error("hidden rows make the shard full")
	}
}

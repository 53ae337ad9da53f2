package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/slots"
)

// absencePair is a watchPair whose proposing node watches the missing key "lock". The other node restarts after each
// attempt, so it only knows what it has stored.
type absencePair struct {
	*watchPair
	t       *testing.T
	options Options // of the other node
	req     *Request
}

func newAbsencePair(t *testing.T) *absencePair {
	here, there := watchOptions(t), watchOptions(t)
	here.Version, there.Version = gate.WatchedAbsence, gate.WatchedAbsence
	p := &absencePair{
		watchPair: &watchPair{here: openMachine(t, here), there: openMachine(t, there), now: 1000},
		t:         t,
		options:   there,
		req:       &Request{Watched: []Watched{{Key: []byte("lock")}}, Calls: calls(0, "INCR ran")},
	}
	p.do(t, 1, "SET lock 1 0")
	p.do(t, 2, "SET lock 1 1") // expired
	p.do(t, 3, "SET lock 1 1050")
	p.req.Absent = []*absentkeys.Watch{absentkeys.NewWatch(0, [][]byte{[]byte("lock")})}
	p.readIsStale()
	return p
}

func (p *absencePair) readIsStale() bool {
	req := &Request{Watched: p.req.Watched, Calls: calls(0, "GET ran")}
	req.Absent = p.req.Absent
	if _, err := p.here.Read(req, 0); err != nil {
		p.t.Fatal(err)
	}
	return req.Stale
}

// run applies an entry for each part of "a; b | c", and lets time pass after it.
func (p *absencePair) run(script string) {
	for entry := range strings.SplitSeq(script, " | ") {
		p.do(p.t, 0, strings.Split(entry, "; ")...)
		p.now += 100
	}
	p.do(p.t, 0, "NOW")
}

// exec proposes the transaction as a node does. meanwhile runs between each check of the node and its entry.
func (p *absencePair) exec(meanwhile func(attempt int)) (executed bool) {
	for attempt := range 3 {
		created, unseen := absentkeys.Check(p.req.Absent)
		if created {
			return false
		}
		p.req.Absence.Unseen = unseen
		if err := p.there.Close(); err != nil {
			p.t.Fatal(err)
		}
		p.there = openMachine(p.t, p.options)
		meanwhile(attempt)
		p.apply(p.t, p.req)
		if !p.req.Postponed {
			return !p.req.Stale
		}
	}
	p.t.Fatal("the transaction is still in doubt")
	return false
}

const churn = "SET other 1 0; DEL other"

func TestWatchedKeyComesAndGoes(t *testing.T) {
	for script, changes := range map[string]bool{
		"SET lock 1 0; DEL lock":              true,
		"SET lock 1 0 | DEL lock":             true,
		"SET lock 1 1050":                     true,
		"SET lock 1 1050 | SWEEP 9":           true,
		"SET lock 1 0; FLUSHDB":               true,
		"FLUSHDB; SET lock 1 0; FLUSHDB":      true,
		"SET lock 1 0; SWAPDB 0 4":            true,
		"SWAPDB 0 1; SWAPDB 0 1":              true,
		"SWAPDB 0 1 | FLUSHDB":                true,
		"SWAPDB 0 1 | DEL lock":               true,
		churn:                                 false,
		"DEL lock":                            false,
		"SET other 1 0; FLUSHDB":              false,
		"SWAPDB 0 2":                          false,
		"SWAPDB 0 4 | SWAPDB 0 4; SWAPDB 1 2": false,
	} {
		t.Run(script+" before EXEC", func(t *testing.T) {
			p := newAbsencePair(t)
			p.run(script)
			if stale := p.readIsStale(); stale != changes {
				t.Errorf("a read is stale: %v", stale)
			}
			if executed := p.exec(func(int) {}); executed == changes {
				t.Errorf("executed: %v", executed)
			}
		})
		for during := range 2 {
			t.Run(fmt.Sprint(script, " during attempt ", during), func(t *testing.T) {
				p := newAbsencePair(t)
				executed := p.exec(func(attempt int) {
					if attempt == during {
						p.run(script)
					} else {
						p.do(t, 0, strings.Split(churn, "; ")...)
					}
				})
				if executed == changes {
					t.Errorf("executed: %v", executed)
				}
			})
		}
	}
}

func TestWatchedKeyArrivesAndExpires(t *testing.T) {
	p := newAbsencePair(t)
	if p.exec(func(int) { p.run("SWAPDB 0 3") }) {
		t.Error("the transaction was executed")
	}
}

func TestAbsenceTakesTwoAttemptsAtMost(t *testing.T) {
	for script, doubts := range map[string]int{
		"SET other 1 0; DEL old":    0,
		churn:                       1,
		"SET other 1 0; FLUSHDB":    1,
		churn + "; SWAPDB 1 2; NOW": 1,
	} {
		p := newAbsencePair(t)
		p.do(t, 0, "SET old 1 0")
		if !p.exec(func(int) { p.run(script) }) || p.req.Doubts != doubts {
			t.Errorf("%s: stale %v after %d doubts", script, p.req.Stale, p.req.Doubts)
		}
		if p.here.applier.tx.ks.Traps != nil {
			t.Errorf("%s: traps are left", script)
		}
	}
}

// Clients that watch the same key must not use up each other's traps, nor leave them for ever.
func TestTrapsBelongToTheirTransaction(t *testing.T) {
	p := newAbsencePair(t)
	_, p.req.Absence.Unseen = absentkeys.Check(p.req.Absent)
	clients := []*Request{new(*p.req), new(*p.req), new(*p.req)}
	p.run(churn)
	p.apply(t, clients...)
	p.run(churn)
	p.apply(t, clients[:2]...)
	if slices.ContainsFunc(clients[:2], func(r *Request) bool { return r.Postponed || r.Doubts != 1 }) {
		t.Error("a second attempt is in doubt")
	}
	p.now += trapMillis
	if !p.exec(func(int) {}) || p.here.applier.tx.ks.Traps != nil {
		t.Error("the traps of a client that has left are still there")
	}
}

func TestWatchDoesNotOutliveItsMachine(t *testing.T) {
	p := newAbsencePair(t)
	if err := p.here.Close(); err != nil {
		t.Fatal(err)
	}
	if created, _ := absentkeys.Check(p.req.Absent); !created {
		t.Error("a snapshot could hide the creation of a key")
	}
}

func TestWatchedKeyWhoseSlotLeaves(t *testing.T) {
	var table absentkeys.Table
	leaves := absentkeys.NewWatch(0, [][]byte{[]byte("a")})
	stays := absentkeys.NewWatch(0, [][]byte{[]byte("b")})
	table.Add(leaves)
	table.Add(stays)
	left := slots.Range{First: Slot([]byte("a")), Last: slots.Count - 1}.Set()
	log := eventLog{absent: &table, effects: Effects{Left: &left}}
	log.reportCreated(changeset.New(), &keyspace.State{})
	for w, want := range map[*absentkeys.Watch]bool{leaves: true, stays: false} {
		if created, _ := absentkeys.Check([]*absentkeys.Watch{w}); created != want {
			t.Errorf("created: %v, want %v", created, want)
		}
	}
}

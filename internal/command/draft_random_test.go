package command

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/test/tier"
)

// draftRun is a call beside the log whose pieces are logged one by one.
type draftRun struct {
	line   string
	name   []byte
	draft  *fsm.Draft
	pieces []fsm.Call
}

// draftScene has a machine on which drafts are made, and one that executes the same calls in the log.
type draftScene struct {
	t             *testing.T
	r             *rand.Rand
	beside, inLog *machine
	runs          []*draftRun
	committed     int
}

// TestRandomDrafts logs the pieces of several drafts in random order, with other calls between them. A draft that is
// committed must have done what the call does in the log at that moment; one that is not must leave nothing behind.
func TestRandomDrafts(t *testing.T) {
	tier.E2E(t)
	skipIfShort(t)
	committed := 0
	for seed := range uint64(12) {
		s := &draftScene{t: t, r: rand.New(rand.NewPCG(seed, 1)), beside: newFirstMachine(t), inLog: newFirstMachine(t)}
		s.both("SETVERSION", "2")
		storeSources(s.both)
		for range 100 {
			s.step()
		}
		s.runs = nil
		s.pass(1 << 40) // what was not committed expires, and everything else that has a time
		if got, want := s.beside.content(), s.inLog.content(); !slices.Equal(got, want) {
			t.Fatalf("seed %d: the content is\n%.1500q, want\n%.1500q", seed, got, want)
		}
		if _, err := s.beside.fsm.Check(func() error { return nil }); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		committed += s.committed
	}
	if committed < 20 {
		t.Errorf("only %d drafts were committed", committed)
	}
}

func (s *draftScene) step() {
	switch n := s.r.IntN(20); {
	case n < 5 && len(s.runs) < 3:
		s.begin(draftedCalls[s.r.IntN(len(draftedCalls))])
	case n < 16 && len(s.runs) > 0:
		s.advance(s.r.IntN(len(s.runs)))
	case n == 16:
		s.pass(s.r.Int64N(5000))
	case n == 17 && s.r.IntN(4) == 0:
		s.both("FLUSHALL")
		storeSources(s.both)
	default:
		lines := []string{
			"SADD s1 new%d", "SREM s2 member%d", "SETBIT bits %d 1", "ZADD zset %d x", "RPUSH list %d",
			"HSET hash f%d v",
			"HPEXPIRE timed 1%d FIELDS 2 field4 field7", "HPEXPIRE hash 3%d FIELDS 1 field9",
			"HSETEX timed KEEPTTL FIELDS 1 field%d new",
			"HDEL timed field%d", "HGETDEL hash FIELDS 1 field%d", "HPERSIST timed FIELDS 2 field4 field8",
			"PEXPIRE zset 2%d", "DEL out", "RENAME s1 s2", "PERSIST zset", "SWAPDB 0 1",
		}
		line := lines[s.r.IntN(len(lines))]
		if strings.Contains(line, "%d") {
			line = fmt.Sprintf(line, s.r.IntN(5000))
		}
		s.both(strings.Fields(line)...)
	}
}

// both executes a call on both machines, which have to answer the same.
func (s *draftScene) both(args ...string) {
	s.t.Helper()
	s.inLog.index = max(s.inLog.index, s.beside.index)
	s.beside.index = s.inLog.index
	got, err := s.beside.try(bytesOf(args...))
	want, errInLog := s.inLog.try(bytesOf(args...))
	if err != nil || errInLog != nil || encoded(got) != encoded(want) {
		s.t.Fatalf("%.100q: %.100q %v, want %.100q %v", args, encoded(got), err, encoded(want), errInLog)
	}
}

// pass lets time pass, and deletes what has expired.
func (s *draftScene) pass(milliseconds int64) {
	for _, m := range []*machine{s.beside, s.inLog} {
		m.now += milliseconds
		if _, err := m.try(words("SWEEPEXPIRED 1000")); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *draftScene) begin(line string) {
	args := words(line)
	d, err := s.beside.fsm.Draft(&fsm.Request{
		Calls: []fsm.Call{s.beside.table.Find(args).CallOf(0, args)},
		Users: fsm.Unchecked,
	}, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if d == nil {
		return // the call has to run in the log
	}
	run := &draftRun{
		line:   line,
		name:   fmt.Appendf(nil, "%d", s.beside.index),
		draft:  d,
		pieces: slices.Collect(DraftCalls(nil, d)),
	}
	for i := range run.pieces {
		run.pieces[i].Args[1] = run.name
	}
	s.runs = append(s.runs, run)
}

// advance logs the next piece of a draft, or its end.
func (s *draftScene) advance(i int) {
	run := s.runs[i]
	if len(run.pieces) > 0 {
		s.beside.apply(&fsm.Request{Calls: run.pieces[:1], Users: fsm.Unchecked})
		run.pieces = run.pieces[1:]
		return
	}
	s.runs = slices.Delete(s.runs, i, i+1)
	commit := &fsm.Request{
		Calls:   []fsm.Call{CommitDraftCall(run.name, run.draft)},
		Watched: run.draft.Watched,
		Users:   fsm.Unchecked,
	}
	s.beside.apply(commit)
	if commit.Stale || commit.Replies[0].IsError() {
		return
	}
	s.committed++
	want, err := s.inLog.try(words(run.line))
	if err != nil || encoded(run.draft.Reply) != encoded(want) {
		s.t.Fatalf("%s: answered with %.100q, want %.100q %v", run.line, encoded(run.draft.Reply), encoded(want), err)
	}
}

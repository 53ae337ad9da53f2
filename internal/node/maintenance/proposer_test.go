package maintenance

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// TestRefusedChoreIsToldAndPaused: a call that the log always refuses is logged ever more rarely, and the operator
// hears of each attempt. Other commands go on.
func TestRefusedChoreIsToldAndPaused(t *testing.T) {
	t.Parallel()
	write := func(req *fsm.Request) error {
		req.Replies = []resp.Reply{resp.OK}
		if string(req.Calls[0].Args[1]) == "many" {
			req.Replies[0] = resp.NewError("ERR not a number")
		}
		return nil
	}
	core, warnings := observer.New(zap.WarnLevel)
	now, attempts := time.Duration(0), 0
	c := NewProposer(write, func() time.Duration { return now }, zap.New(core))
	for ; now < 10*time.Minute; now += tick {
		if _, err := c.Log(call("SWEEPEXPIRED", "many")); errors.Is(err, errRefused) {
			attempts++
		} else if !errors.Is(err, errBackingOff) {
			t.Fatal(err)
		}
	}
	if attempts < 10 || attempts > 20 || warnings.Len() != attempts {
		t.Errorf("%d attempts and %d warnings in ten minutes", attempts, warnings.Len())
	}
	if _, err := c.Log(call("SET", "k", "v")); err != nil {
		t.Errorf("another command: %v", err)
	}
	now += backoffMax
	if _, err := c.Log(command.SweepCall(1)); err != nil || len(c.backoffs) != 0 {
		t.Errorf("after the pause: %v, %v", err, c.backoffs)
	}
}

// TestSweeperAsksForLess has a state of version 2 whose expired keys have more bytes than a sweep may change.
func TestSweeperAsksForLess(t *testing.T) {
	t.Parallel()
	const keys = 500
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	m, err := fsm.Open(fsm.Options{
		FS:       vfs.NewMem(),
		Exec:     table.Exec,
		Version:  gate.BoundedChores - 1,
		Halvings: 8,
		Logger:   zap.NewNop().Sugar(),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	now, last := time.Second, ""
	core, warnings := observer.New(zap.WarnLevel)
	c := NewProposer(func(req *fsm.Request) error {
		last = string(req.Calls[0].Args[1])
		return m.Apply([]fsm.Entry{
			{Position: fsm.Position{Index: m.Applied().Index + 1, Term: 1}, Time: now.Milliseconds(),
				Batches: []fsm.Batch{{Payload: fsm.AppendRequest(nil, req), Local: req}}},
		})
	}, func() time.Duration { return now }, zap.New(core))
	for i := range keys {
		if _, err := c.Log(call("SET", strconv.Itoa(i)+strings.Repeat("k", 3000), "v", "PX", "1")); err != nil {
			t.Fatal(err)
		}
	}
	s := Sweeper{Proposer: c, Allowance: unlimited, MayBuild: always}
	for range 50 {
		now += tick
		_, _ = s.sweep(1, s.limit())
	}
	if swept := m.Stats().ExpiredKeys; swept != keys || warnings.Len() == 0 || last != strconv.Itoa(SweepMax) {
		t.Errorf("%d keys were swept with %d warnings, and the last sweep has asked for %s",
			swept, warnings.Len(), last)
	}
}

const tick = 100 * time.Millisecond

func call(words ...string) fsm.Call {
	var c fsm.Call
	for _, w := range words {
		c.Args = append(c.Args, []byte(w))
	}
	return c
}

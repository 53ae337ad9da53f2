package command

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

// logWithin applies calls with an allowance, and fails the test if they are postponed.
func (m *machine) logWithin(allowance int64, calls ...fsm.Call) {
	m.t.Helper()
	entry, req := m.entry(calls[0].Args, false)
	req.Calls = calls
	req.Allowance = allowance
	entry.Batches[0].Payload = fsm.AppendRequest(nil, req)
	if err := m.fsm.Apply([]fsm.Entry{entry}); err != nil || req.Postponed {
		m.t.Fatalf("%v, with %d bytes needed", err, req.Needed)
	}
}

// A batch that was rolled back for its size would be proposed again forever.
func TestFollowedStepsStopWithinTheAllowance(t *testing.T) {
	m := newFollower(t)
	m.log(SetVersionCall(gate.Allowances))
	m.loaded()
	steps := sent("SETRANGE a 999 x", "SETRANGE b 999 x", "SETRANGE c 999 x", "SETRANGE d 999 x", "SETRANGE e 999 x")
	m.logWithin(4000, m.stepsCall(steps...))
	m.expect("DBSIZE", ":2")
}

func TestMaintenanceStopsAtTheAllowance(t *testing.T) {
	const documents, allowance = 3000, 100_000
	evict := "EVICT"
	for i := range 500 {
		evict += fmt.Sprint(" ", i*6, " 0")
	}
	for trigger, call := range map[string]string{
		"PEXPIRE %d 500": "SWEEPEXPIRED 500",
		"SETCONFIG ALWAYS maxmemory 1 maxmemory-policy allkeys-random": evict,
		"FT.CREATE second SCHEMA tag TAG":                              "SWEEPEXPIRED 500",
	} {
		m := newMachineWith(t, fsm.Options{Version: gate.Allowances})
		m.expect("FT.CREATE index SCHEMA tag TAG", "+OK")
		for i := range documents {
			m.expect(fmt.Sprintf("HSET %d tag %0300d", i, i*769%documents), ":1")
			if strings.Contains(trigger, "%d") {
				m.do(fmt.Sprintf(trigger, i))
			}
		}
		if !strings.Contains(trigger, "%d") {
			m.do(trigger)
		}
		m.now += 1000
		m.logWithin(allowance, slices.Repeat([]fsm.Call{{Args: words(call)}}, 50)...)
		if changed := m.fsm.LastWork().ChangedBytes; changed < allowance || changed > 2*allowance {
			t.Errorf("after %s, %d bytes were changed", trigger, changed)
		}
	}
}

func TestGarbageIsFreedWithinTheAllowance(t *testing.T) {
	const members, allowance = 30_000, 200_000
	m := newMachineWith(t, fsm.Options{Version: gate.Allowances})
	add := words("ZADD z")
	for i := range members {
		add = append(add, words(fmt.Sprintf("%d %080d", i, i*769%members))...)
	}
	m.logWithin(0, fsm.Call{Args: add})
	m.expect("ZREMRANGEBYRANK z 0 14999", ":15000")
	m.now += 1000
	m.logWithin(allowance, fsm.Call{Args: words("SWEEPEXPIRED 500")})
	if changed := m.fsm.LastWork().ChangedBytes; changed == 0 || changed > 2*allowance {
		t.Errorf("%d bytes were changed", changed)
	}
}

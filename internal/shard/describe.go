package shard

import "fmt"

// Activity returns a sentence about the move in progress, or about why there is none.
func (s *Summary) Activity() string {
	switch m := s.Move; {
	case m != nil && m.Total > 0:
		return fmt.Sprintf("Move %d takes slots %s from shard %d to shard %d: %d %% copied.",
			m.Number, m.Range, m.From, m.To, m.Copied*100/m.Total)
	case m != nil:
		return fmt.Sprintf("Move %d takes slots %s from shard %d to shard %d.", m.Number, m.Range, m.From, m.To)
	case !s.Balanced:
		return "Further slots are due to move."
	case !s.Balance:
		return "No slots are moving, and the balancer is off."
	}
	return "No slots are moving."
}

// Fault is a kind of Notice. Its value is the name of the alarm.
type Fault string

// The values of Fault.
const (
	FaultDown      Fault = "shard-down"
	FaultSuspended Fault = "shard-suspended"
	FaultHalted    Fault = "shard-halted"
	FaultFull      Fault = "shard-full"
	FaultRemoved   Fault = "shard-removed"
	FaultStuck     Fault = "slots-stuck"
	FaultMove      Fault = "move-failing"
)

// Notice is something that needs an operator's attention.
type Notice struct {
	Text    string
	Impairs bool // some slots are not served
	Fault   Fault
	Shard   ID // 0 if no single shard is at fault
}

// Problems returns what needs attention.
func (s *Summary) Problems() (list []Notice) {
	add := func(when bool, fault Fault, id ID, impairs bool, format string, args ...any) {
		if when {
			list = append(list, Notice{Text: fmt.Sprintf(format, args...), Impairs: impairs, Fault: fault, Shard: id})
		}
	}
	add(s.State == StateSuspended, FaultSuspended, s.Self, true,
		"This shard was restored or replaced, and serves nothing until SHARD REPAIR.")
	for i := range s.Shards {
		if one := &s.Shards[i]; one.ID != s.Self {
			add(one.State == StateDown, FaultDown, one.ID, !one.Slots.Empty(),
				"Shard %d is down, or this node cannot reach it.", one.ID)
			add(one.State == StateSuspended, FaultSuspended, one.ID, true, "Shard %d waits for SHARD REPAIR.", one.ID)
			add(one.State == StateHalted, FaultHalted, one.ID, true,
				"Shard %d has lost acknowledged writes, and serves no keys.", one.ID)
			add(one.Full, FaultFull, one.ID, false, "Shard %d exceeds a memory limit and refuses writes.", one.ID)
		}
	}
	add(s.State == StateRemoved, FaultRemoved, s.Self, false, "This shard was removed, and its nodes can be stopped.")
	add(!s.Stuck.Empty(), FaultStuck, 0, false, "%d slots are too large to move within move-pause.", s.Stuck.Len())
	add(s.Problem.Cause != "" && s.Problem.Cause != CausePassing, FaultMove, 0, false,
		"The last move has failed: %s", s.Problem.Text)
	return list
}

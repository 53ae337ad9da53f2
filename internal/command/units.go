package command

import (
	"bytes"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/unit"
)

// FirstUnit returns the calls of the first unit: see package unit.
func FirstUnit(calls []fsm.Call) []fsm.Call {
	end := min(1, len(calls))
	for end < len(calls) && calls[end].Unit == unit.Continues {
		end++
	}
	return calls[:end]
}

// UnitStart returns the index at which the unit of calls[i] begins. i may be len(calls).
func UnitStart(calls []fsm.Call, i int) int {
	for i < len(calls) && calls[i].Unit == unit.Continues {
		i--
	}
	return i
}

// HasTransaction reports whether a request is a transaction, or contains one.
func HasTransaction(req *fsm.Request) bool {
	return req.Atomic ||
		slices.ContainsFunc(req.Calls, func(c fsm.Call) bool { return c.Unit.InTransaction() })
}

// HasOtherWrite reports whether a request contains any write other than calls to a script.
func HasOtherWrite(req *fsm.Request, script *fsm.Call) bool {
	return slices.ContainsFunc(req.Calls, func(c fsm.Call) bool { return !c.Read && !SameScript(&c, script) })
}

// SameScript reports whether a call runs the same script as another.
func SameScript(c, script *fsm.Call) bool { return c.Script && bytes.Equal(c.Args[1], script.Args[1]) }

// IsMessage reports whether a call was made by PublishCall.
func IsMessage(c fsm.Call) bool { return !c.Read && string(c.Args[0]) == publishName }

package command

import (
	"errors"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// Upkeep commands are those that any leader would log again, so that losing them is harmless. Even an idle cluster
// logs them, to advance log time for a read or after an election.
const sweepExpired, setUnitMB = "SWEEPEXPIRED", "SETUNITMB"

// SweepCall returns the call that deletes up to limit expired keys.
func SweepCall(limit int64) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte(sweepExpired), resp.Decimal(limit)}}
}

// SetUnitMBCall returns the call that sets how many megabytes a call or a transaction may change: see fsm/unit.go.
func SetUnitMBCall(n uint32) fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte(setUnitMB), resp.Decimal(int64(n))}}
}

// upkeepMax is the largest payload that IsUpkeep inspects, which avoids decoding large writes.
const upkeepMax = 32 << 10

var errNotUpkeep = errors.New("the proposal has a write")

// IsUpkeep reports whether a proposal consists only of upkeep commands.
func IsUpkeep(payload []byte) bool {
	return len(payload) <= upkeepMax && fsm.EachCall(payload, func(c fsm.Call) error {
		onlyRecords := len(c.Args) == startupWords && string(c.Args[0]) == startupName
		if onlyRecords || len(c.Args) > 0 && (string(c.Args[0]) == sweepExpired || string(c.Args[0]) == setUnitMB) {
			return nil
		}
		return errNotUpkeep
	}) == nil
}

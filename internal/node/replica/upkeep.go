package replica

import (
	"errors"

	"redoubt/fsm"
)

// upkeepMax bounds the size of a proposal with upkeep, so that large writes need not be decoded.
const upkeepMax = 32 << 10

var errWrite = errors.New("the proposal has a write")

// IsUpkeep reports whether a proposal has only calls that any leader would log again, so that their loss costs nothing.
// Even an idle cluster logs them: to advance its time for a read, or after an election.
func IsUpkeep(payload []byte) bool {
	return len(payload) <= upkeepMax && fsm.EachCall(payload, func(c fsm.Call) error {
		if len(c.Args) > 0 && (string(c.Args[0]) == "SWEEPEXPIRED" || string(c.Args[0]) == "SETUNITMB") {
			return nil
		}
		return errWrite
	}) == nil
}

// IsUpkeep lets the Raft group call the function of that name.
func (*Replica) IsUpkeep(payload []byte) bool { return IsUpkeep(payload) }

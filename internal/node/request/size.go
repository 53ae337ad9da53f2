package request

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
)

// The state machine rolls back a unit that exceeds the size limit, but only after every node has logged it and built
// changes of that size. A unit whose arguments alone exceed the limit is therefore rejected before it is logged.

// mayBeOversized is a quick test that is false if no unit among calls can exceed the size limit with its arguments.
func mayBeOversized(calls []fsm.Call) bool {
	var bytes int64
	for i := range calls {
		bytes += sortedCopies*argBytes(&calls[i]) + int64(len(calls[i].Args))*fsm.RowOverhead
	}
	return bytes > fsm.SizeLimit(0)
}

// sortedCopies is how often a sorted set stores a member: by name and by score.
const sortedCopies = 2

// storedCopies returns how often a command stores its arguments. It is 0 if they do not tell how much it will store.
func storedCopies(spec *command.Spec) int64 {
	if spec.Flags&command.DenyOOM == 0 || spec.BuildsLargeValue {
		return 0
	}
	switch spec.Category {
	case command.CategoryString, command.CategoryHash, command.CategoryList, command.CategorySet,
		command.CategoryStream:
		return 1
	case command.CategoryZSet, command.CategoryGeo:
		return sortedCopies
	}
	return 0
}

// storedBytes returns the bytes that a unit asks to store, with the overhead of each distinct key.
func (a *admission) storedBytes(unit []fsm.Call) (bytes int64) {
	var keys []uint64
	for i := range unit {
		c := &unit[i]
		spec, args := a.table.Find(c.Args).Unwrap(c.Args)
		copies := storedCopies(spec)
		if c.Read || copies == 0 {
			continue
		}
		bytes += copies * argBytes(&fsm.Call{Args: args[1:]})
		for _, key := range spec.CallKeys(args) {
			keys = append(keys, xxhash.Sum64(args[key.Index])+uint64(c.DB))
		}
	}
	slices.Sort(keys)
	return bytes + int64(len(slices.Compact(keys)))*fsm.RowOverhead
}

// refuseOversized adds the refusals of the units that exceed the size limit to refusals, which may be nil.
func (a *admission) refuseOversized(req *fsm.Request, calls []fsm.Call, refusals []resp.Reply) []resp.Reply {
	if !mayBeOversized(calls) {
		return refusals
	}
	limit := fsm.SizeLimit(a.settings().UnitMB)
	for first := 0; first < len(calls); {
		unit := calls[first:]
		if !req.Atomic {
			unit = command.FirstUnit(unit)
		}
		if a.storedBytes(unit) > limit {
			refusals = append(refusals, make([]resp.Reply, len(calls)-len(refusals))...)
			if !refusals[first].IsError() {
				refusals[first] = fsm.ErrUnitBytes(limit)
			}
		}
		first += len(unit)
	}
	return refusals
}

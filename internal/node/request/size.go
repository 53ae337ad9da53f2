package request

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/memory"
)

// The state machine rolls back a unit that exceeds the size limit, but only after every node has logged it and built
// changes of that size. A unit whose arguments alone exceed the limit is therefore rejected before it is logged.

// The memory that each byte of a key's name may take until Pebble has flushed and compacted a write or a deletion of
// it. With less, the node would end, and again whenever it replayed the entry. Only keys from before gate.ShortKeys are
// long enough for that to matter.
const writtenNameMemory, deletedNameMemory = 40, 12

// nameMemory returns the memory that this node has for the copies of a name.
func nameMemory() int64 {
	return max(cmp.Or(memory.Usable(), math.MaxInt64), writtenNameMemory*fsm.KeyBytesMax)
}

// mayBeOversized is a quick test that is false if no unit among calls can exceed a limit with its arguments.
func (a *admission) mayBeOversized(calls []fsm.Call) bool {
	var bytes int64
	for i := range calls {
		bytes += sortedCopies*argBytes(&calls[i]) + int64(len(calls[i].Args))*fsm.RowOverhead
	}
	return bytes > min(fsm.SizeLimit(0), a.nameMemory/writtenNameMemory)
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

// onlyDeletes reports whether a command either deletes one of its keys or leaves it alone. That writes no name.
func onlyDeletes(spec *command.Spec, key command.Key) bool {
	return key.Flags&command.KeyRM != 0 ||
		key.Index == 1 && slices.Contains([]string{"GETDEL", "DELEX", "RENAME", "RENAMENX"}, spec.Name)
}

// nameError returns the error for a unit that writes or deletes a name for which the node lacks memory, or else the
// zero reply.
func (a *admission) nameError(unit []fsm.Call) resp.Reply {
	for i := range unit {
		if unit[i].Read {
			continue
		}
		spec, args := a.table.Find(unit[i].Args).Unwrap(unit[i].Args)
		for _, key := range spec.CallKeys(args) {
			switch size := int64(len(args[key.Index])); {
			case size*writtenNameMemory > a.nameMemory && !onlyDeletes(spec, key):
				return resp.NewError(fmt.Sprintf("ERR the name of a new key may have at most %d bytes, and a stored "+
					"one of over %d can only be read, renamed or deleted", fsm.KeyBytesMax,
					a.nameMemory/writtenNameMemory))
			case size*deletedNameMemory > a.nameMemory:
				return resp.NewError(fmt.Sprintf("ERR to rename or delete a key whose name has %d bytes, give each "+
					"node %d MB of memory", size, size*deletedNameMemory>>20+1))
			}
		}
	}
	return resp.Reply{}
}

// sizeError returns the error for a unit that is too large, or else the zero reply.
func (a *admission) sizeError(unit []fsm.Call) resp.Reply {
	if refusal := a.nameError(unit); refusal.IsError() {
		return refusal
	}
	if limit := fsm.SizeLimit(a.settings().UnitMB); a.storedBytes(unit) > limit {
		return fsm.ErrUnitBytes(limit)
	}
	return resp.Reply{}
}

// refuseOversized adds the refusals of the units that are too large to refusals, which may be nil.
func (a *admission) refuseOversized(req *fsm.Request, calls []fsm.Call, refusals []resp.Reply) []resp.Reply {
	if !a.mayBeOversized(calls) {
		return refusals
	}
	for first := 0; first < len(calls); {
		unit := calls[first:]
		if !req.Atomic {
			unit = command.FirstUnit(unit)
		}
		if refusal := a.sizeError(unit); refusal.IsError() {
			refusals = append(refusals, make([]resp.Reply, len(calls)-len(refusals))...)
			if !refusals[first].IsError() {
				refusals[first] = refusal
			}
		}
		first += len(unit)
	}
	return refusals
}

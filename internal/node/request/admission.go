package request

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/node/maxmemory"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/raftnode"
)

// admission decides which calls must be refused before they are logged.
type admission struct {
	table    *command.Table
	settings func() fsm.Settings
	memory   func() fsm.Memory
	space    func() raftnode.Space // on the disks of the cluster
	waits    Waits
	reclaim  func(timeout time.Duration)
	timeout  time.Duration

	budget maxmemory.Budget
}

// limits are the reasons why calls may be refused at the moment.
type limits struct {
	commands int64 // the version of the custom commands that the cluster has enabled, or everyCommand
	space    raftnode.Space
	full     bool // the data set has reached maxmemory, and nothing can be evicted
	readOnly bool // the node is a read-only learner
}

const everyCommand = -1

var noLimits = limits{commands: everyCommand, space: raftnode.SpaceOK}

// lacksCommands reports whether the cluster has yet to enable some commands of the program.
func (a *admission) lacksCommands() bool { return int64(a.table.Newest()) > a.settings().Commands }

// reserve returns the limits that apply to calls, and reserves the bytes that they may add until release. It may wait
// for evictions and sweeps.
func (a *admission) reserve(calls []fsm.Call) (l limits, reserved int64) {
	l = noLimits
	if a.lacksCommands() {
		l.commands = a.settings().Commands
	}
	l.space = a.space()
	if l.space == raftnode.SpaceOK && a.memory().MaxMemory > 0 {
		if size := a.addedBytes(calls); size > 0 {
			l.full = !a.reserveBytes(calls, size)
			if !l.full {
				reserved = size
			}
		}
	}
	return l, reserved
}

// reserveBytes reserves room in the data set, and reports whether there is any. Expired keys and the garbage of trims
// take room until they are swept, but are no reason to refuse a write.
func (a *admission) reserveBytes(calls []fsm.Call, size int64) bool {
	memory := func() fsm.Memory { return a.memoryFor(calls) }
	for tries := 0; !a.waits.Reserve(&a.budget, size, memory, a.timeout); tries++ {
		a.reclaim(a.timeout)
		if memory().Over() || tries == reclaimsMax {
			return false
		}
	}
	return true
}

// memoryFor returns the size by which calls are admitted. Hidden rows count only against the pieces that add them, so
// it is the move that waits for evictions or fails, and not the clients.
func (a *admission) memoryFor(calls []fsm.Call) fsm.Memory {
	m := a.memory()
	if m.Internal.HiddenBytes == 0 || slices.ContainsFunc(calls, isPiece) {
		return m
	}
	return command.ServedMemory(m)
}

func isPiece(c fsm.Call) bool { return len(c.Args) > 0 && string(c.Args[0]) == shard.PieceCommand }

// reclaimsMax is how often a write tries again after other writes have taken the room that sweeps have made.
const reclaimsMax = 16

// failsScripts reports whether calls have a script that would find the data set full. The log decides that, so the
// sweeps have to come first.
func failsScripts(m fsm.Memory, calls []fsm.Call) bool {
	return m.Over() && !m.Evictable && slices.ContainsFunc(calls, func(c fsm.Call) bool { return c.Script && !c.Read })
}

// untilRoom returns how many calls to attempt while the data set is full. A write that needs room waits for the next
// attempt if a call before it deletes something.
func (a *admission) untilRoom(calls []fsm.Call) int {
	deletes := false
	for i := range calls {
		c := &calls[i]
		if !a.writesWith(c, command.DenyOOM) {
			deletes = deletes || c.Takes || a.writesWith(c, command.Write) && len(a.table.Find(c.Args).Keys) == 0
		} else if deletes {
			return i
		}
	}
	return len(calls)
}

// tryReserve is reserve without waiting. ok is false, and nothing is reserved, if any limit applies.
func (a *admission) tryReserve(calls []fsm.Call) (reserved int64, ok bool) {
	if a.lacksCommands() || a.space() != raftnode.SpaceOK {
		return 0, false
	}
	m := a.memoryFor(calls)
	if failsScripts(m, calls) {
		return 0, false
	}
	if m.MaxMemory > 0 {
		reserved = a.addedBytes(calls)
	}
	return reserved, reserved == 0 || a.budget.TryReserve(m, reserved)
}

// admitsNow reports whether no limit applies to calls at the moment.
func (a *admission) admitsNow(calls []fsm.Call) bool {
	reserved, ok := a.tryReserve(calls)
	if ok {
		a.release(reserved)
	}
	return ok
}

func (a *admission) release(reserved int64) { a.budget.Release(reserved) }

// addedBytes estimates how many bytes calls may add to the data set. Scripts do not count: they apply maxmemory to each
// of their commands.
func (a *admission) addedBytes(calls []fsm.Call) (size int64) {
	const rowOverhead = 32
	for i := range calls {
		if a.writesWith(&calls[i], command.DenyOOM) {
			size += rowOverhead + argBytes(&calls[i])
		}
	}
	return size
}

func argBytes(c *fsm.Call) (size int64) {
	for _, arg := range c.Args {
		size += int64(len(arg))
	}
	return size
}

// writesWith reports whether a call is a write whose command has one of the flags.
func (a *admission) writesWith(c *fsm.Call, flags command.Flags) bool {
	return (!c.Read || command.StandsForWrite(c)) && a.table.HasFlag(c.Args, flags)
}

// refusal returns the reply to a call that must not be executed, or a reply of kind None.
func (a *admission) refusal(c *fsm.Call, l limits) resp.Reply {
	if l.commands != everyCommand {
		if refusal, known := a.table.Known(c.Args, l.commands); !known {
			return refusal
		}
	}
	switch {
	case c.Read && !command.StandsForWrite(c):
	case l.readOnly && a.table.IsClientWrite(c.Args):
		return command.ErrFollowing
	case l.space == raftnode.SpaceNone:
		return command.NoRoomToDelete
	case l.space == raftnode.SpaceLow && a.writesWith(c, command.DenyOOM|command.WriteSystem):
		return command.NoRoom
	case l.full && a.writesWith(c, command.DenyOOM):
		return command.OutOfMemory
	}
	return resp.Reply{}
}

// spaceRefusal is refusal for the disk space alone.
func (a *admission) spaceRefusal(c *fsm.Call) resp.Reply {
	return a.refusal(c, limits{commands: everyCommand, space: a.space()})
}

// refusals returns the refusal of each call and the index of the first refused call, or nil if all calls are admitted.
func (a *admission) refusals(calls []fsm.Call, l limits) (all []resp.Reply, first int) {
	if l == noLimits {
		return nil, 0
	}
	for i := range calls {
		if refusal := a.refusal(&calls[i], l); refusal.Kind != resp.None {
			if all == nil {
				all, first = make([]resp.Reply, len(calls)), i
			}
			all[i] = refusal
		}
	}
	return all, first
}

package request

import (
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/node/maxmemory"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// admission decides which calls must be refused before they are logged.
type admission struct {
	table    *command.Table
	settings func() fsm.Settings
	memory   func() fsm.Memory
	space    func() raftnode.Space // on the disks of the cluster
	waits    Waits
	reclaim  func(needed func() bool, timeout time.Duration)
	timeout  time.Duration

	budgets [limitCount]maxmemory.Budget
}

// limits are the reasons why calls may be refused at the moment.
type limits struct {
	commands int64 // the version of the custom commands that the cluster has enabled, or everyCommand
	space    raftnode.Space
	full     limitSet // those that are exceeded with nothing to evict
	readOnly bool     // the node is a read-only learner
}

const everyCommand = -1

var noLimits = limits{commands: everyCommand, space: raftnode.SpaceOK}

// lacksCommands reports whether the cluster has yet to enable some commands of the program.
func (a *admission) lacksCommands() bool { return int64(a.table.Newest()) > a.settings().Commands }

// reserve returns the limits that apply to calls, and reserves the bytes that they may add until release. It may wait
// for evictions and sweeps.
func (a *admission) reserve(calls []fsm.Call, waited *phase.Times) (l limits, reserved []room) {
	l = noLimits
	if a.lacksCommands() {
		l.commands = a.settings().Commands
	}
	l.space = a.space()
	if l.space == raftnode.SpaceOK {
		reserved, l.full = a.reserveRoom(calls, waited)
	}
	return l, reserved
}

// tryReserve is reserve without waiting. ok is false, and nothing is reserved, if any limit applies.
func (a *admission) tryReserve(calls []fsm.Call) (reserved []room, ok bool) {
	if a.lacksCommands() || a.space() != raftnode.SpaceOK {
		return nil, false
	}
	return a.tryReserveRoom(calls)
}

// admitsNow reports whether no limit applies to calls at the moment.
func (a *admission) admitsNow(calls []fsm.Call) bool {
	reserved, ok := a.tryReserve(calls)
	if ok {
		a.release(reserved)
	}
	return ok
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
	case a.lacksRoom(c, l.full):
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

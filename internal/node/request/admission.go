package request

import (
	"context"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/node/maxmemory"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/raftnode"
)

// admission decides which calls must be rejected before they are logged.
type admission struct {
	table    *command.Table
	settings func() fsm.Settings
	memory   func() fsm.Memory
	space    func() raftnode.Space // on the disks of the cluster
	disk     Disk
	waits    Waits
	reclaim  func(needed func() bool, timeout time.Duration)
	timeout  time.Duration
	closing  context.Context

	allowanceMax int64
	nameMemory   int64 // see the function
	budgets      [limitCount]maxmemory.Budget
}

// limits are the reasons why calls may be rejected at the moment.
type limits struct {
	commands int64     // the version of the custom commands that the cluster has enabled, or everyCommand
	admitted footprint // the first that the disks have space for
	full     limitSet  // memory limits that are exceeded with nothing to evict
	readOnly bool      // the node is a read-only learner
}

// reservation is what admitted calls hold until they have been applied.
type reservation struct {
	memory []room
	disk   int64 // bytes
}

const everyCommand = -1

var noLimits = limits{commands: everyCommand}

// lacksCommands reports whether the cluster has yet to enable some custom commands.
func (a *admission) lacksCommands() bool { return int64(a.table.Newest()) > a.settings().Commands }

// reserve returns the limits that apply to calls, and reserves the bytes that they may add until release. It may wait
// for evictions and sweeps.
func (a *admission) reserve(req *fsm.Request, calls []fsm.Call) (l limits, reserved reservation) {
	l = noLimits
	if a.lacksCommands() {
		l.commands = a.settings().Commands
	}
	reserved.disk, l.admitted = a.claimDisk(calls, req.Needed)
	if l.admitted == addsData {
		reserved.memory, l.full = a.reserveRoom(req, calls)
	}
	return l, reserved
}

// tryReserve is reserve without waiting. ok is false, and nothing is reserved, if any limit applies.
func (a *admission) tryReserve(calls []fsm.Call) (reserved reservation, ok bool) {
	reserved.disk = a.estimate(calls, addsData)
	if a.lacksCommands() || a.space() != raftnode.SpaceOK || !a.disk.Claim(reserved.disk) {
		return reservation{}, false
	}
	reserved.memory, ok = a.tryReserveRoom(calls)
	if !ok {
		a.disk.Release(reserved.disk)
		return reservation{}, false
	}
	return reserved, true
}

func (a *admission) release(r reservation) {
	a.disk.Release(r.disk)
	a.releaseRoom(r.memory)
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
	case l.admitted > addsData && a.footprintOf(c) < l.admitted:
		return l.admitted.noRoom()
	case a.lacksRoom(c, l.full):
		return command.OutOfMemory
	}
	return resp.Reply{}
}

// A write must fit within both its database's limit and the overall limit. Limits are identified by database number, or
// by dataSet. The overall limit is reserved last, so that a write waiting on its own database does not tie up memory
// that other databases could use.
const (
	dataSet    = fsm.Databases
	limitCount = dataSet + 1
)

// room is a byte reservation against one memory limit.
type room struct {
	limit int
	bytes int64
}

// limitSet has a bit for each limit.
type limitSet uint32

func (s limitSet) has(limit int) bool { return s&(1<<limit) != 0 }

// reclaimsMax limits a write's retries when other writes take the memory freed by sweeps.
const reclaimsMax = 16

// reserveRoom reserves the bytes that calls may add, and returns the limits that have no room.
func (a *admission) reserveRoom(req *fsm.Request, calls []fsm.Call) (reserved []room, full limitSet) {
	m := a.memory()
	for _, r := range a.neededRoom(&m, calls) {
		if a.awaitRoom(req, calls, r) {
			reserved = append(reserved, r)
		} else {
			full |= 1 << r.limit
		}
	}
	return reserved, full
}

// awaitRoom waits to reserve memory, and reports whether it succeeded. Expired keys and garbage left by trims use
// memory until they are swept, but must not cause a write to be rejected.
func (a *admission) awaitRoom(req *fsm.Request, calls []fsm.Call, r room) bool {
	memory := func() fsm.Memory { return a.memoryFor(new(a.memory()), r.limit, calls) }
	if a.budgets[r.limit].TryReserve(memory(), r.bytes) {
		return true
	}
	load.NoteWait(req.Origin, phase.Memory)
	defer req.Waits.AddSince(phase.Memory, time.Now())
	over := func() bool { return memory().Over() }
	for tries := 0; !a.waits.Reserve(&a.budgets[r.limit], r.bytes, memory, a.timeout); tries++ {
		a.reclaim(over, a.timeout)
		if over() || tries == reclaimsMax {
			return false
		}
	}
	return true
}

// tryReserveRoom is reserveRoom without waiting. It reserves nothing unless all limits have room.
func (a *admission) tryReserveRoom(calls []fsm.Call) (reserved []room, ok bool) {
	m := a.memory()
	if failsScripts(&m, calls) {
		return nil, false
	}
	needed := a.neededRoom(&m, calls)
	for i, r := range needed {
		if !a.budgets[r.limit].TryReserve(a.memoryFor(&m, r.limit, calls), r.bytes) {
			a.releaseRoom(needed[:i])
			return nil, false
		}
	}
	return needed, true
}

func (a *admission) releaseRoom(reserved []room) {
	for _, r := range reserved {
		a.budgets[r.limit].Release(r.bytes)
	}
}

// memoryFor returns the memory usage to check calls against, for the given limit. Hidden rows are excluded, except for
// slot move pieces before gate.UnchargedHiddenRows.
func (a *admission) memoryFor(m *fsm.Memory, limit int, calls []fsm.Call) fsm.Memory {
	switch {
	case limit != dataSet:
		return m.Database(limit)
	case m.HiddenBytes == 0,
		slices.ContainsFunc(calls, isPiece) && a.settings().Version < gate.UnchargedHiddenRows:
		return *m
	}
	return command.ServedMemory(*m)
}

func isPiece(c fsm.Call) bool { return len(c.Args) > 0 && string(c.Args[0]) == shard.PieceCommand }

// neededRoom estimates how many bytes calls may add within each limit that is set. The log rejects the commands of a
// script one by one, so a script needs room only in order to wait for evictions.
func (a *admission) neededRoom(m *fsm.Memory, calls []fsm.Call) (needed []room) {
	const rowOverhead = 32
	if !hasLimits(m) {
		return nil
	}
	var bytes [limitCount]int64
	for i := range calls {
		c := &calls[i]
		size := rowOverhead + argBytes(c)
		if m.MaxMemory > 0 && (a.writesWith(c, command.DenyOOM) || isWritingScript(c) && isEvicting(*m)) {
			bytes[dataSet] += size
		}
		if !m.LimitsDatabases() {
			continue
		}
		if db, grows := a.grownDatabase(c); grows {
			bytes[db] += size
		} else if isWritingScript(c) && isEvicting(m.Database(c.DB)) {
			bytes[c.DB] += size
		}
	}
	for limit, size := range &bytes {
		if size > 0 && (limit == dataSet || m.Database(limit).MaxMemory > 0) {
			needed = append(needed, room{limit: limit, bytes: size})
		}
	}
	return needed
}

func hasLimits(m *fsm.Memory) bool { return m.MaxMemory > 0 || m.LimitsDatabases() }

func isEvicting(m fsm.Memory) bool { return m.Over() && m.Evictable }

func isWritingScript(c *fsm.Call) bool { return c.Script && !c.Read }

// grownDatabase returns the database to which a call may add data. Slot move pieces are throttled like writes, so that
// they do not arrive faster than the target can evict.
func (a *admission) grownDatabase(c *fsm.Call) (db int, grows bool) {
	switch {
	case c.Read && !command.StandsForWrite(c):
		return 0, false
	case isPiece(*c):
		return a.memory().SpreadDB, true
	}
	db, grows = a.table.Find(c.Args).GrownDatabase(c.DB, c.Args)
	return db, grows && db >= 0 && db < fsm.Databases
}

// lacksRoom reports whether a call needs room within one of the limits that are full.
func (a *admission) lacksRoom(c *fsm.Call, full limitSet) bool {
	if full == 0 {
		return false
	}
	db, grows := a.grownDatabase(c)
	return grows && full.has(db) || full.has(dataSet) && a.writesWith(c, command.DenyOOM)
}

// failsScripts reports whether calls include a script that would find the data set or its database full.
func failsScripts(m *fsm.Memory, calls []fsm.Call) bool {
	return hasLimits(m) && slices.ContainsFunc(calls, func(c fsm.Call) bool {
		return isWritingScript(&c) && (command.IsOutOfMemory(*m) || command.IsOutOfMemory(m.Database(c.DB)))
	})
}

// reclaimForScripts sweeps if a script would hit a memory limit. The limit is checked when the entry is applied, so the
// sweeps must be logged first.
func (a *admission) reclaimForScripts(calls []fsm.Call) {
	if failsScripts(new(a.memory()), calls) {
		a.reclaim(func() bool { return failsScripts(new(a.memory()), calls) }, a.timeout)
	}
}

// untilRoom returns how many calls to attempt while limits are full. A write that lacks room waits for the next attempt
// if a call before it deletes something.
func (a *admission) untilRoom(calls []fsm.Call, full limitSet) int {
	deletes := false
	for i := range calls {
		c := &calls[i]
		if !a.lacksRoom(c, full) {
			deletes = deletes || c.Takes || a.writesWith(c, command.Write) && len(a.table.Find(c.Args).Keys) == 0
		} else if deletes {
			return i
		}
	}
	return len(calls)
}

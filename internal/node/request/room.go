package request

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/command"
	"redoubt/internal/shard"
)

// A write needs room within the limit of its database, and within that of the data set. A limit is identified by the
// number of its database, or by dataSet. That comes last, so that a write which waits for its database takes no room
// from the other databases meanwhile.
const (
	dataSet    = fsm.Databases
	limitCount = dataSet + 1
)

// room is a number of bytes within one limit.
type room struct {
	limit int
	bytes int64
}

// limitSet has a bit for each limit.
type limitSet uint32

func (s limitSet) has(limit int) bool { return s&(1<<limit) != 0 }

// reclaimsMax is how often a write tries again after other writes have taken the room that sweeps have made.
const reclaimsMax = 16

// reserveRoom reserves the bytes that calls may add, and returns the limits that have no room.
func (a *admission) reserveRoom(calls []fsm.Call, waited *phase.Times) (reserved []room, full limitSet) {
	m := a.memory()
	for _, r := range a.neededRoom(&m, calls) {
		if a.awaitRoom(calls, r, waited) {
			reserved = append(reserved, r)
		} else {
			full |= 1 << r.limit
		}
	}
	return reserved, full
}

// awaitRoom reserves room, and reports whether there is any. Expired keys and the garbage of trims take room until they
// are swept, but are no reason to refuse a write.
func (a *admission) awaitRoom(calls []fsm.Call, r room, waited *phase.Times) bool {
	memory := func() fsm.Memory { return a.memoryFor(new(a.memory()), r.limit, calls) }
	if a.budgets[r.limit].TryReserve(memory(), r.bytes) {
		return true
	}
	defer waited.AddSince(phase.Memory, time.Now())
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
			a.release(needed[:i])
			return nil, false
		}
	}
	return needed, true
}

func (a *admission) release(reserved []room) {
	for _, r := range reserved {
		a.budgets[r.limit].Release(r.bytes)
	}
}

// memoryFor returns the size by which a limit admits calls. Hidden rows do not count, except against the pieces that
// add them in a cluster that evicts for them.
func (a *admission) memoryFor(m *fsm.Memory, limit int, calls []fsm.Call) fsm.Memory {
	switch {
	case limit != dataSet:
		return m.Internal.Database(limit)
	case m.Internal.HiddenBytes == 0,
		slices.ContainsFunc(calls, isPiece) && a.settings().Version < gate.UnchargedHiddenRows:
		return *m
	}
	return command.ServedMemory(*m)
}

func isPiece(c fsm.Call) bool { return len(c.Args) > 0 && string(c.Args[0]) == shard.PieceCommand }

// neededRoom estimates how many bytes calls may add within each limit that is set. The log refuses the commands of a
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
		if !m.Internal.LimitsDatabases() {
			continue
		}
		if db, grows := a.grownDatabase(c); grows {
			bytes[db] += size
		} else if isWritingScript(c) && isEvicting(m.Internal.Database(c.DB)) {
			bytes[c.DB] += size
		}
	}
	for limit, size := range &bytes {
		if size > 0 && (limit == dataSet || m.Internal.Database(limit).MaxMemory > 0) {
			needed = append(needed, room{limit: limit, bytes: size})
		}
	}
	return needed
}

func hasLimits(m *fsm.Memory) bool { return m.MaxMemory > 0 || m.Internal.LimitsDatabases() }

func isEvicting(m fsm.Memory) bool { return m.Over() && m.Evictable }

func isWritingScript(c *fsm.Call) bool { return c.Script && !c.Read }

// grownDatabase returns the database that a call may make grow. A piece waits like a write, so that slots do not arrive
// faster than their target evicts.
func (a *admission) grownDatabase(c *fsm.Call) (db int, grows bool) {
	switch {
	case c.Read && !command.StandsForWrite(c):
		return 0, false
	case isPiece(*c):
		return a.memory().Internal.SpreadDB, true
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

// failsScripts reports whether calls have a script that would find the data set or its database full.
func failsScripts(m *fsm.Memory, calls []fsm.Call) bool {
	return hasLimits(m) && slices.ContainsFunc(calls, func(c fsm.Call) bool {
		return isWritingScript(&c) && (command.IsOutOfMemory(*m) || command.IsOutOfMemory(m.Internal.Database(c.DB)))
	})
}

// reclaimForScripts sweeps if a script would find no room. The log decides that, so the sweeps have to come first.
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

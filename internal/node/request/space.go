package request

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// Disk sets this node's disk space aside for writes in flight. disk.Monitor documents the methods.
type Disk interface {
	Portion() int
	Estimate(calls int, argBytes int64) int64
	Claim(bytes int64) bool
	AwaitClaim(bytes int64) bool
	ClaimReserve(bytes int64, rewrites bool) bool
	Release(bytes int64)
}

// footprint classifies writes by the disk space that they need. They are rejected in this order.
type footprint uint8

const (
	addsData     footprint = iota
	rewritesRows           // as EXPIRE and RENAME do
	deletesRows
	dropsDatabases // which is never rejected
)

// admittedAt is the first footprint that each level of space admits.
var admittedAt = [...]footprint{
	raftnode.SpaceOK:   addsData,
	raftnode.SpaceLow:  rewritesRows,
	raftnode.SpaceNone: dropsDatabases,
}

func (a *admission) footprintOf(c *fsm.Call) footprint {
	if a.writesWith(c, command.DenyOOM|command.WriteSystem) {
		return addsData
	}
	updates := func(key command.KeySpec) bool { return key.Flags&(command.KeyUpdate|command.KeyInsert) != 0 }
	switch spec := a.table.Find(c.Args); {
	case spec.Name == "FLUSHALL", spec.Name == "FLUSHDB":
		return dropsDatabases
	case c.Takes && len(spec.Keys) == 1: // such as XACK
	case slices.ContainsFunc(spec.Keys, updates):
		return rewritesRows
	}
	return deletesRows
}

// noRoom returns the reply to a write that is rejected while f is the first admitted footprint.
func (f footprint) noRoom() resp.Reply {
	if f > deletesRows {
		return command.NoRoomToDelete
	}
	return command.NoRoom
}

// estimate returns the bytes to claim for the writes that are admitted.
func (a *admission) estimate(calls []fsm.Call, admitted footprint) int64 {
	writes, bytes := 0, int64(0)
	for i := range calls {
		if c := &calls[i]; !c.Read && (admitted == addsData || a.footprintOf(c) >= admitted) {
			writes++
			bytes += argBytes(c)
		}
	}
	return a.disk.Estimate(writes, bytes)
}

// claimDisk claims the disk space for as many calls as possible, and returns the first footprint that is admitted.
func (a *admission) claimDisk(calls []fsm.Call) (claimed int64, admitted footprint) {
	has := func(f footprint) bool {
		return slices.ContainsFunc(calls, func(c fsm.Call) bool { return !c.Read && a.footprintOf(&c) == f })
	}
	for admitted = admittedAt[a.space()]; admitted < dropsDatabases; admitted++ {
		bytes := a.estimate(calls, admitted)
		switch {
		case admitted == addsData && (a.disk.Claim(bytes) || has(addsData) && a.disk.AwaitClaim(bytes)),
			admitted > addsData && a.disk.ClaimReserve(bytes, admitted == rewritesRows && has(rewritesRows)):
			return bytes, max(admitted, admittedAt[a.space()]) // the level may have changed during a wait
		case admitted > addsData && (admitted == deletesRows || !has(rewritesRows)):
			return 0, max(deletesRows, admittedAt[a.space()]) // only the level stops deletions
		}
	}
	return 0, admitted
}

func (a *admission) portion() int { return a.disk.Portion() }

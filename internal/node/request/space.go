package request

import (
	"context"
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// A logged write cannot be rejected for lack of space, because all nodes must reach the same result. But its arguments
// do not tell how much it will store: a script or a COPY of a few bytes may create megabytes. The invariant is that a
// request never changes more than its proposer has found room for:
//
//  1. The proposer estimates the request's size, and claims that much disk space.
//  2. It logs the request with an allowance, which is the claim plus a share of the free space.
//  3. Every node rolls back the unit that exceeds the allowance, and postpones the rest of the request.
//  4. The proposer now knows the size of that unit. It claims that, and proposes the unit alone or rejects it.
//
// Before gate.Allowances there is only the first step.

// claimWait limits how long a write waits for disk space.
const claimWait = 2 * time.Second

// Disk sets this node's disk space aside for writes in flight. disk.Monitor documents the methods.
type Disk interface {
	Portion() int
	Estimate(calls int, argBytes int64) int64
	Allowance(claim int64) int64
	Claim(bytes int64) bool
	AwaitClaim(ctx context.Context, bytes int64) bool
	ClaimReserve(ctx context.Context, bytes int64, rewrites bool) bool
	ClaimRest(bytes int64) bool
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
	switch spec, _ := a.table.Find(c.Args).Unwrap(c.Args); {
	case spec.Name == "FLUSHALL", spec.Name == "FLUSHDB":
		return dropsDatabases
	case spec.Name == "XREADGROUP", spec.Name == "XAUTOCLAIM": // they add pending entries, but draining needs them
		return rewritesRows
	case spec.Name == "XACK", len(spec.Keys) == 1 && spec.Keys[0].Flags&command.KeyDelete != 0:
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
// needed is how many bytes the calls have changed in an earlier attempt.
func (a *admission) claimDisk(calls []fsm.Call, needed int64) (claimed int64, admitted footprint) {
	const marginDivisor = 8 // the values may have grown since
	least := needed + needed/marginDivisor
	admitted = admittedAt[a.space()]
	if bytes := max(a.estimate(calls, admitted), least); bytes == 0 || admitted == addsData && a.disk.Claim(bytes) {
		return bytes, admitted
	}
	ctx, cancel := context.WithTimeout(a.closing, min(claimWait, a.timeout))
	defer cancel()
	for ; admitted < dropsDatabases; admitted++ {
		present := slices.ContainsFunc(calls, func(c fsm.Call) bool { return !c.Read && a.footprintOf(&c) == admitted })
		estimate := a.estimate(calls, admitted)
		if bytes := max(estimate, least); present && a.awaitClaim(ctx, bytes, admitted, needed > estimate) {
			return bytes, max(admitted, admittedAt[a.space()]) // the level may have changed during the wait
		} else if !present && admitted == deletesRows {
			break
		}
	}
	return 0, admitted
}

// awaitClaim paces a deletion that has exceeded its estimate like a rewrite, since it changes many pages.
func (a *admission) awaitClaim(ctx context.Context, bytes int64, f footprint, exceeded bool) bool {
	if f == addsData {
		return a.disk.AwaitClaim(ctx, bytes)
	}
	return a.disk.ClaimReserve(ctx, bytes, f == rewritesRows || exceeded) || f == deletesRows && a.disk.ClaimRest(bytes)
}

// claimPiece claims the disk space for a piece of a draft until release is called, or returns a nodeinfo.Refusal.
func (a *admission) claimPiece(drafted []fsm.Call, piece *fsm.Call) (release func(), err error) {
	claimed, admitted := a.claimDisk(drafted, argBytes(piece))
	if a.footprintOf(&drafted[0]) < admitted {
		a.disk.Release(claimed)
		return nil, nodeinfo.Refusal{Reply: admitted.noRoom()}
	}
	return func() { a.disk.Release(claimed) }, nil
}

func (a *admission) setAllowance(req *fsm.Request, r reservation) {
	req.Allowance = min(a.disk.Allowance(r.disk), max(a.allowanceMax, 2*req.Needed))
}

// portion returns how many calls of a request should be attempted at a time.
func (a *admission) portion(req *fsm.Request) int {
	if req.Needed > 0 {
		return 1
	}
	return a.disk.Portion()
}

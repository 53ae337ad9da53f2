package command

import (
	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// XREADGROUP with CLAIM first returns the entries that have been pending in the group for too long, whichever consumer
// they were delivered to.

var (
	errXReadClaim   = resp.NewError("ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.")
	errMinIdleInt   = resp.NewError("ERR min-idle-time is not an integer or out of range")
	errMinIdleMinus = resp.NewError("ERR min-idle-time must be a positive integer")
)

// claimableInSpec is a read that the server makes for blocked clients.
var claimableInSpec = Spec{
	Name:     "CLAIMABLEIN",
	Arity:    4,
	Flags:    ReadOnly | Internal,
	Keys:     oneKey(KeyRO),
	Category: CategoryStream,
	Since:    "0.7.0",
	Summary:  "Returns in how many milliseconds an entry may have been pending in a group for so long.",
	Run:      cmdClaimableIn,
}

func (o *xreadArgs) parseClaim(arg []byte, grouped bool) resp.Reply {
	if !grouped {
		return errXReadClaim
	}
	var ok bool
	o.claims = true
	o.minIdle, ok = parseInt(arg)
	switch {
	case !ok:
		return errMinIdleInt
	case o.minIdle < 0:
		return errMinIdleMinus
	}
	return resp.Reply{}
}

// claimIdle assigns idle pending entries to a consumer and adds them to the reply.
func (o *xreadArgs) claimIdle(
	tx *fsm.Txn, s *fsm.StreamValue, g *fsm.StreamGroup, c *fsm.StreamConsumer, entries *fsm.ReplyList,
) {
	g.Index()
	var claimed, deleted []fsm.StreamPending
	for p := range g.Idle() {
		if !p.IsIdle(tx.Now(), o.minIdle) || o.hasEnough(entries) || len(deleted) == deliveredMax {
			break
		}
		e, found := s.Get(p.ID)
		if !found {
			deleted = append(deleted, p)
			continue
		}
		entries.Add(o.budget.spend(o.deliveredReply(e, tx.Now()-p.Time, p.Count)))
		p.Time = tx.Now()
		p.Count++
		claimed = append(claimed, p)
	}
	for _, p := range deleted {
		g.HideIdle(p)
	}
	for _, p := range claimed {
		c.Give(p)
		c.Active = tx.Now()
	}
}

// deliveredReply returns an entry as a reply. With CLAIM, it appends the idle time and the delivery count.
func (o *xreadArgs) deliveredReply(e fsm.StreamEntry, idle int64, count uint64) resp.Reply {
	reply := entryReply(e)
	if o.claims {
		reply.Elems = append(reply.Elems, resp.NewInt(idle), resp.NewInt(int64(count)))
	}
	return reply
}

// ClaimableInCall returns a call that reports how many milliseconds remain until XREADGROUP with CLAIM may find a
// claimable entry. The reply is 0 if it may find one now, or NothingPending.
func ClaimableInCall(db int, key string, group []byte, minIdle int64) fsm.Call {
	args := [][]byte{[]byte("CLAIMABLEIN"), []byte(key), group, resp.Decimal(minIdle)}
	return fsm.Call{DB: db, Args: args, Read: true}
}

// NothingPending is the reply to ClaimableInCall for a group without pending entries.
const NothingPending = -1

func cmdClaimableIn(tx *fsm.Txn, args [][]byte) resp.Reply {
	minIdle, ok := parseInt(args[3])
	_, g, bad := lookupGroup(tx, args[1], args[2])
	if bad.IsError() || !ok || g == nil {
		return resp.NewInt(0)
	}
	return resp.NewInt(claimableIn(tx, g, minIdle))
}

// claimableIn returns in how many milliseconds XREADGROUP with CLAIM may change a group, or NothingPending.
func claimableIn(tx *fsm.Txn, g *fsm.StreamGroup, minIdle int64) int64 {
	if !g.IsIndexed() {
		return 0
	}
	for p := range g.Idle() {
		if p.IsIdle(tx.Now(), minIdle) {
			return 0
		}
		return minIdle - (tx.Now() - p.Time)
	}
	return NothingPending
}

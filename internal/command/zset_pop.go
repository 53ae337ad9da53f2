package command

import (
	"bytes"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// popScored removes and returns the member with the lowest or the highest score of a set that is not empty.
func popScored(tx *fsm.Txn, key []byte, z *fsm.ZSetValue, highest bool) (popped fsm.ScoredMember) {
	eachAtEnd(z, highest, 0, 1, func(m fsm.ScoredMember) bool {
		popped = m
		return true
	})
	removeAtEnd(tx, key, z, highest, 1)
	return popped
}

// eachAtEnd calls fn with the members [from, to), counted from the lowest or the highest score, until fn returns false.
func eachAtEnd(z *fsm.ZSetValue, highest bool, from, to int64, fn func(m fsm.ScoredMember) bool) {
	if highest {
		from, to = z.Len()-to, z.Len()-from
	}
	eachRank(z, from, to, highest, fn)
}

// removeAtEnd removes the count members with the lowest or the highest scores. The set must have at least that many.
func removeAtEnd(tx *fsm.Txn, key []byte, z *fsm.ZSetValue, highest bool, count int64) {
	switch n := z.Len(); {
	case count == 0:
		return
	case highest:
		z.DeleteRange(n-count, n)
	default:
		z.DeleteRange(0, count)
	}
	z.Save()
	tx.PrefetchIfCold(key, func() []fsm.Prefetch { return prefetchPops(key, z.Len(), highest) })
	event := "zpopmin"
	if highest {
		event = "zpopmax"
	}
	notifyRemoval(tx, fsm.EventZSet, event, key, z.Len())
}

func cmdZPopMin(tx *fsm.Txn, args [][]byte) resp.Reply { return zpop(tx, args, false) }

func cmdZPopMax(tx *fsm.Txn, args [][]byte) resp.Reply { return zpop(tx, args, true) }

func zpop(tx *fsm.Txn, args [][]byte, highest bool) resp.Reply {
	if len(args) > 3 {
		return errSyntax
	}
	count, bad := parsePopCount(args)
	if bad.IsError() {
		return bad
	}
	single := len(args) == 2
	z, bad := lookupZSet(tx, args[1])
	if bad.IsError() {
		return bad
	}
	count = min(count, z.Len())
	switch {
	case single && count == 0:
		return resp.NewArray([]resp.Reply{})
	case single: // one array in RESP3, too
		m := popScored(tx, args[1], z, highest)
		return resp.ArrayOf(resp.NewBulk(m.Member), resp.NewDouble(m.Score))
	}
	reply := longScoredReply(tx, args[1], z, count, true,
		func(z *fsm.ZSetValue, from int64, show func(m fsm.ScoredMember) bool) {
			eachAtEnd(z, highest, from, count, show)
		})
	removeAtEnd(tx, args[1], z, highest, count)
	return reply
}

func cmdZMPop(tx *fsm.Txn, args [][]byte) resp.Reply {
	keys, highest, count, bad := parseMPop(args[1:], "MAX", "MIN")
	if bad.IsError() {
		return bad
	}
	return zpopFirst(tx, keys, highest, count)
}

// zpopFirst executes ZMPOP and BZMPOP: it pops from the first sorted set that is not empty.
func zpopFirst(tx *fsm.Txn, keys [][]byte, highest bool, count int64) resp.Reply {
	return popFromFirst(tx, keys, lookupZSet, func(key []byte, z *fsm.ZSetValue) resp.Reply {
		return zpopPairs(tx, key, z, highest, count)
	})
}

// zpopPairs removes up to count members from one end of z, and returns the key and the members with their scores.
func zpopPairs(tx *fsm.Txn, key []byte, z *fsm.ZSetValue, highest bool, count int64) resp.Reply {
	key = bytes.Clone(key)
	count = min(count, z.Len())
	pairs := tx.LongReplyOf(key, resp.Array, count, func(at *fsm.Txn, from int64, yield func(resp.Reply) bool) {
		z := z
		if at != tx {
			z, _ = lookupZSet(at, key)
		}
		eachAtEnd(z, highest, from, count, func(m fsm.ScoredMember) bool { // pairs in RESP2, too
			return yield(resp.ArrayOf(resp.NewBulk(m.Member), resp.NewDouble(m.Score)))
		})
	})
	removeAtEnd(tx, key, z, highest, count)
	return resp.ArrayOf(resp.NewBulk(key), pairs)
}

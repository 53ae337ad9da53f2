package command

import (
	"redoubt/fsm"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// The functions below implement Spec.BytesNeeded. They assume that every element is of average size, and return 0 for a
// call that will fail.

type estimateFunc = func(tx *fsm.Txn, args [][]byte) int64

// partBytes estimates the bytes read to fetch part of a key's count elements, at no less than atLeast bytes each.
func partBytes(tx *fsm.Txn, key []byte, part, count, atLeast int64) int64 {
	row := tx.Peek(key)
	if row == nil || count == 0 {
		return 0
	}
	return min(row.PageBytes(), min(part, count)*max(row.PageBytes()/count+1, atLeast))
}

// combinedBytes is the estimate for an intersection or a difference, which reads a page of each input for each member
// of one.
func combinedBytes(tx *fsm.Txn, keys [][]byte, op setOperation) (bytes int64) {
	inputs := make([]weighted, len(keys))
	for i, key := range keys {
		var bad resp.Reply
		inputs[i].scoredSet, bad = lookupScoredSet(tx, key)
		if bad.IsError() {
			return 0
		}
	}
	driving := op.driving(inputs)
	for i, key := range keys {
		bytes += partBytes(tx, key, driving, inputs[i].Len(), btree.PageBytes)
	}
	return bytes
}

func setBytesNeeded(op setOperation) estimateFunc {
	return func(tx *fsm.Txn, args [][]byte) int64 { return combinedBytes(tx, args[2:], op) }
}

func zsetBytesNeeded(op setOperation) estimateFunc {
	return func(tx *fsm.Txn, args [][]byte) int64 {
		keys, _, problem := splitKeys(args[2:])
		if problem != numKeysOK {
			return 0
		}
		return combinedBytes(tx, keys, op)
	}
}

// popBytesNeeded is the estimate for SPOP, which builds a value only if it moves the remaining members to new pages.
func popBytesNeeded(tx *fsm.Txn, args [][]byte) int64 {
	count, _ := parseInt(args[2])
	s, bad := lookupSet(tx, args[1])
	if bad.IsError() || count <= s.Len()/popShare {
		return 0
	}
	return partBytes(tx, args[1], s.Len(), s.Len(), 0)
}

func rangeBytesNeeded(tx *fsm.Txn, args [][]byte) int64 {
	c := zrangeCall{auto: true, store: true}
	z, bad := lookupZSet(tx, args[2])
	if bad.IsError() || c.parse(args[3:]).IsError() {
		return 0
	}
	from, to := c.wanted(tx, z)
	return partBytes(tx, args[2], to-from, z.Len(), 0)
}

// geoBytesNeeded returns the estimate for a search whose source is the argument with an index.
func geoBytesNeeded(search func(*fsm.Txn, [][]byte, geoSearch) resp.Reply, source int) estimateFunc {
	return func(tx *fsm.Txn, args [][]byte) int64 {
		z, bad := lookupZSet(tx, args[source])
		if bad.IsError() {
			return 0
		}
		return partBytes(tx, args[source], search(tx, args, geoSearch{mayStore: true, estimates: true}).Int, z.Len(), 0)
	}
}

// sortBytesNeeded is the estimate for SORT with STORE. LIMIT saves work only when the elements keep their stored order.
func sortBytesNeeded(tx *fsm.Txn, args [][]byte) int64 {
	o, bad := parseSortOptions(args, true, sortLimits{})
	source, worse := lookupSortable(tx, args[1])
	if bad.IsError() || worse.IsError() {
		return 0
	}
	from, to := int64(0), source.count
	if o.unsorted && source.ordered {
		from, to = o.limit(source.count)
	}
	return partBytes(tx, args[1], to-from, source.count, int64(len(o.get))*btree.PageBytes)
}

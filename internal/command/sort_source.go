package command

import (
	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// sortable is a list, a set or a sorted set as SORT reads it.
type sortable struct {
	count   int64
	ordered bool // the elements have an order of their own
	// each calls fn for the elements from an index on, until fn returns false. With back it goes backwards,
	// and the index counts from the end.
	each func(from int64, back bool, fn func(element []byte) bool)
}

// lookupSortable returns the collection at key, an empty one if the key does not exist, or a WRONGTYPE error.
func lookupSortable(tx *fsm.Txn, key []byte) (sortable, resp.Reply) {
	row := tx.Lookup(key)
	if row == nil {
		return sortable{ordered: true}, resp.Reply{}
	}
	switch row.Kind {
	case fsm.List:
		l := tx.List(key, row)
		each := func(from int64, back bool, fn func([]byte) bool) {
			if back {
				from = l.Len() - 1 - from
			}
			l.Each(from, back, func(_ int64, element []byte) bool { return fn(element) })
		}
		return sortable{count: l.Len(), ordered: true, each: each}, resp.Reply{}
	case fsm.ZSet:
		z := tx.ZSet(key, row)
		each := func(from int64, back bool, fn func([]byte) bool) {
			if back {
				z.Descend(z.Len()-1-from, func(m fsm.ScoredMember) bool { return fn(m.Member) })
				return
			}
			z.Ascend(from, func(m fsm.ScoredMember) bool { return fn(m.Member) })
		}
		return sortable{count: z.Len(), ordered: true, each: each}, resp.Reply{}
	case fsm.Set:
		s := tx.Set(key, row)
		return sortable{
			count: s.Len(),
			each:  func(from int64, _ bool, fn func([]byte) bool) { s.From(from, fn) },
		}, resp.Reply{}
	}
	return sortable{}, errWrongType
}

// sliceBytes is the size of a slice header.
const sliceBytes = 24

// slice returns copies of the elements [from, to).
func (s *sortable) slice(from, to int64, back bool, gathered *fsm.Gathered) [][]byte {
	gathered.Add((to - from) * sliceBytes)
	out := make([][]byte, 0, to-from)
	var copies copier
	if from < to {
		s.each(from, back, func(element []byte) bool {
			gathered.Add(int64(len(element)))
			out = append(out, copies.clone(element))
			return int64(len(out)) < to-from
		})
	}
	return out
}

// storeList stores a list, or deletes the key if there are no elements.
func storeList(tx *fsm.Txn, key []byte, elements [][]byte) {
	if len(elements) == 0 {
		remove(tx, key)
		return
	}
	l := tx.List(key, nil)
	l.Append(elements...)
	l.Save()
	tx.Notify(fsm.EventList, "sortstore", key)
}

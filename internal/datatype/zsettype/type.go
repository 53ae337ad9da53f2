package zsettype

import (
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/rdb"
)

// Type describes sorted sets.
var Type = datatype.Type{
	Kind:        datatype.ZSet,
	Name:        "zset",
	Encoding:    encoding,
	Shift:       datatype.NoTimes,
	Serialised:  rdb.ZSet,
	Dump:        dump,
	Restore:     restore,
	Export:      export,
	Extend:      extend,
	Prefetch:    prefetch,
	Len:         length,
	FreeGarbage: freeGarbage,
	CopyTrimmed: copyTrimmed,
	OtherPages:  eachText,
}

func encoding(store datatype.Store, key []byte, row *datatype.Row) string {
	if Open(store, key, row).Large() {
		return "skiplist"
	}
	return "listpack"
}

// prefetch asks for the rank, which reads the pages of the member in both trees.
func prefetch(store datatype.Store, key []byte, row *datatype.Row, member []byte) {
	Open(store, key, row).Rank(member)
}

func length(store datatype.Store, key []byte, row *datatype.Row) int64 {
	return Open(store, key, row).Len()
}

func dump(store datatype.Store, key []byte, row *datatype.Row) []byte {
	z := Open(store, key, row)
	p := datatype.NewPayload(store)
	return rdb.AppendZSet(nil, !z.Large(), int(z.Len()), func(yield func(member []byte, score float64) bool) {
		z.Ascend(0, func(m ScoredMember) bool { return yield(p.Text(m.Member), m.Score) })
	})
}

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	if !v.Packed {
		Replace(store, key, restoredMembers(store, v))
		return
	}
	z := Open(store, key, nil)
	z.AnyLength()
	for member, score := range v.Members() {
		z.setNew(member, score)
	}
	z.Save()
}

func restoredMembers(store datatype.Store, v *rdb.Value) *ScoredMembers {
	all := func(yield func(ScoredMember) bool) {
		for member, score := range v.Members() {
			if !yield(ScoredMember{Member: member, Score: score}) {
				return
			}
		}
	}
	if store.Version() >= gate.GatheredBytes {
		return Collect(store, all)
	}
	var members ScoredMembers
	for m := range all {
		members.Add(m)
	}
	return &members
}

func export(store datatype.Store, w *rdb.Writer, key rdb.Key, row *datatype.Row) {
	z := Open(store, key.Name, row)
	if !row.InPages() { // as Redis writes a small set; RedisShake rounds the scores of the plain type
		w.Serialised(key, dump(store, key.Name, row))
		return
	}
	down := func(yield func(ScoredMember) bool) { z.Descend(z.Len()-1, yield) }
	w.ZSet(key, datatype.Counted(z.Len(), down, func(m ScoredMember) rdb.Scored { return rdb.Scored(m) }))
}

func extend(store datatype.Store, key []byte, row *datatype.Row, v *rdb.Value) bool {
	z := Open(store, key, row)
	for member, score := range v.Members() {
		z.Set(member, score)
	}
	z.Save()
	return true
}

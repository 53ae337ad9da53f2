package settype

import (
	"redoubt/internal/datatype"
	"redoubt/internal/redis/rdb"
)

// Type describes sets.
var Type = datatype.Type{
	Kind:       datatype.Set,
	Name:       "set",
	Encoding:   encoding,
	Shift:      datatype.NoTimes,
	Serialised: rdb.Set,
	Dump:       dump,
	Restore:    restore,
	Export:     export,
	Extend:     extend,
	Prefetch:   prefetch,
}

func encoding(store datatype.Store, key []byte, row *datatype.Row) string {
	switch s := Open(store, key, row); {
	case s.Intset():
		return "intset"
	case s.Large():
		return "hashtable"
	}
	return "listpack"
}

func prefetch(store datatype.Store, key []byte, row *datatype.Row, member []byte) {
	Open(store, key, row).Has(member)
}

func dump(store datatype.Store, key []byte, row *datatype.Row) []byte {
	s := Open(store, key, row)
	p := datatype.NewPayload(store)
	members := func(yield func(member []byte) bool) { s.All(func(member []byte) bool { return yield(p.Text(member)) }) }
	if s.Intset() {
		return rdb.AppendIntset(nil, members)
	}
	return rdb.AppendSet(nil, !s.Large(), int(s.Len()), members)
}

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	s := Open(store, key, nil)
	if v.Packed {
		s.KeepOrder()
		s.AnyLength()
		s.dict.Reserve(v.Len, v.Text)
	} else {
		s.ExpectRestored(v.Len)
	}
	s.Fill(v.Elements())
	s.Save()
}

func export(store datatype.Store, w *rdb.Writer, key rdb.Key, row *datatype.Row) {
	s := Open(store, key.Name, row)
	w.Set(key, rdb.Counted[[]byte]{Len: s.Len(), All: s.All})
}

func extend(store datatype.Store, key []byte, row *datatype.Row, v *rdb.Value) bool {
	s := Open(store, key, row)
	for member := range v.Elements() {
		s.Add(member)
	}
	s.Save()
	return true
}

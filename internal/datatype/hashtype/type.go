package hashtype

import (
	"redoubt/internal/datatype"
	"redoubt/internal/redis/rdb"
)

// Type describes hashes.
var Type = datatype.Type{
	Kind:        datatype.Hash,
	Name:        "hash",
	Encoding:    encoding,
	Shift:       shift,
	Serialised:  rdb.Hash,
	Dump:        dump,
	Restore:     restore,
	Export:      export,
	Extend:      extend,
	Prefetch:    prefetch,
	SweepFields: sweepFields,
}

func encoding(store datatype.Store, key []byte, row *datatype.Row) string {
	switch h := Open(store, key, row); {
	case h.Large():
		return "hashtable"
	case h.Expires():
		return "listpackex"
	}
	return "listpack"
}

func prefetch(store datatype.Store, key []byte, row *datatype.Row, field []byte) {
	Open(store, key, row).Get(field)
}

func dump(store datatype.Store, key []byte, row *datatype.Row) []byte {
	h := Open(store, key, row)
	p := datatype.NewPayload(store)
	first := int64(0) // a payload has times of day
	if h.Expires() {
		first = store.ToClock(h.FirstExpiry())
	}
	if !h.Expires() || first == 0 && h.Large() {
		return rdb.AppendHash(nil, !h.Large(), int(h.Len()), func(yield func(field, value []byte) bool) {
			h.All(func(field, value []byte) bool { return yield(p.Text(field), p.Text(value)) })
		})
	}
	return rdb.AppendExpiringHash(nil, !h.Large(), int(h.Len()), first, func(yield func(rdb.HashField) bool) {
		for f := range h.Expiring() {
			if !yield(rdb.HashField{
				Name:     p.Text(f.Name),
				Value:    p.Text(f.Value),
				ExpireAt: store.ToClock(f.ExpireAt),
			}) {
				return
			}
		}
	})
}

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	h := Open(store, key, nil)
	h.Expect(v.Len)
	h.dict.Reserve(v.Len, v.Text)
	if v.Packed {
		h.AnyLength()
	}
	if !v.Expires() {
		h.Fill(v.Fields())
	} else {
		h.FillExpiring(func(yield func(Field) bool) {
			for f := range v.Expiring() {
				if !yield(Field{Name: f.Name, Value: f.Value, ExpireAt: store.FromClock(f.ExpireAt)}) {
					return
				}
			}
		})
	}
	h.Save()
}

func export(store datatype.Store, w *rdb.Writer, key rdb.Key, row *datatype.Row) {
	h := Open(store, key.Name, row)
	if h.Len() == 0 { // all fields have expired
		return
	}
	w.Hash(key, store.ToClock(h.FirstExpiry()), datatype.Counted(h.Len(), h.Expiring(), func(f Field) rdb.HashField {
		return rdb.HashField{Name: f.Name, Value: f.Value, ExpireAt: store.ToClock(f.ExpireAt)}
	}))
}

func extend(store datatype.Store, key []byte, row *datatype.Row, v *rdb.Value) bool {
	h := Open(store, key, row)
	for f := range v.Expiring() {
		h.Set(f.Name, f.Value)
		h.SetExpiry(f.Name, store.FromClock(f.ExpireAt))
	}
	h.Save()
	return true
}

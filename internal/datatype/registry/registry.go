// Package registry lists all data types, so that generic code can look up the datatype.Type for a row.
package registry

import (
	"errors"

	"redoubt/internal/datatype"
	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/datatype/hashtype"
	"redoubt/internal/datatype/jsontype"
	"redoubt/internal/datatype/listtype"
	"redoubt/internal/datatype/settype"
	"redoubt/internal/datatype/streamtype"
	"redoubt/internal/datatype/stringtype"
	"redoubt/internal/datatype/suggesttype"
	"redoubt/internal/datatype/zsettype"
	"redoubt/internal/redis/rdb"
)

// all lists the data types. A new type needs one line here.
var all = []*datatype.Type{
	&stringtype.Type,
	&stringtype.LongType,
	&hashtype.Type,
	&listtype.Type,
	&settype.Type,
	&zsettype.Type,
	&streamtype.Type,
	&bloomtype.Type,
	&jsontype.Type,
	&suggesttype.Type,
}

// byKind indexes the types by Kind. Unused entries point to unknown.
var byKind = index(all)

func index(types []*datatype.Type) (table [1 << 8]*datatype.Type) {
	for kind := range table {
		table[kind] = &unknown
	}
	for _, t := range types {
		table[t.Kind] = t
	}
	return table
}

// unknown describes rows that have no data type, such as those of Kind System.
var unknown = datatype.Type{
	Name:     "unknown",
	Encoding: stringtype.Type.Encoding,
	Dump: func(s datatype.Store, _ []byte, _ *datatype.Row) []byte {
		s.Fail(errors.New("a type that has no serialised form"))
		return nil
	},
}

// Has reports whether kind belongs to a registered data type.
func Has(kind datatype.Kind) bool { return byKind[kind] != &unknown }

// Of returns the type with a kind. If there is none, it returns a type with the name "unknown".
func Of(kind datatype.Kind) *datatype.Type { return byKind[kind] }

// OfPayload returns the type that restores a serialised value at a cluster version, or nil.
func OfPayload(v *rdb.Value, version uint32) *datatype.Type {
	for _, t := range all {
		if t.Serialised == v.Kind && rdb.SameModuleType(t.Module, v.Module) && version >= t.Since {
			return t
		}
	}
	return nil
}

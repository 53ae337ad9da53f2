// Package jsontype implements the JSON data type.
//
// A row holds a form byte followed by the document in the compact text that JSON.GET returns. Reading a whole document
// is therefore as cheap as GET, and paths are evaluated directly on the text (package jsonpath). The trade-off is that
// every change rewrites the row.
//
//	parse.go, number.go   validation and conversion of client JSON to compact text
//	document.go           Document, and setting values at paths
//	merge.go              JSON Merge Patch
//	change.go, delete.go  editing and removing path matches
//	value.go              array and string operations
//	indent.go             pretty-printing
//	type.go               DUMP and RESTORE
//
// Error messages are sent to clients verbatim. As in Redis, some of them lack an error code.
package jsontype

import (
	"strconv"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/jsonpath"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// Kind is the kind of the rows of documents.
const Kind datatype.Kind = 9

const typeName = "ReJSON-RL"

// The versions of the serialised form.
const (
	versionTree     = 0 // an item or two for each value
	versionWithName = 2 // the text, and the name of an index that no release of Redis uses
	versionText     = 3
)

var module = rdb.ModuleID(typeName, versionText)

// Type describes documents.
var Type = datatype.Type{
	Kind:       Kind,
	Name:       typeName,
	Since:      gate.Documents,
	Shift:      datatype.NoTimes,
	Encoding:   func(datatype.Store, []byte, *datatype.Row) string { return "raw" },
	Serialised: rdb.Module,
	Module:     module,
	Dump:       dump,
	Restore:    restore,
}

// Text returns the compact text of a document, as JSON.GET prints it. It shares memory with the row.
func Text(row *datatype.Row) []byte { return row.Value[1:] }

func dump(store datatype.Store, _ []byte, row *datatype.Row) []byte {
	w := rdb.NewModuleWriter(module)
	w.String(datatype.NewPayload(store).Text(Text(row)))
	return w.End()
}

var errPayload = resp.NewError("ERR Bad data format")

func restore(store datatype.Store, key []byte, v *rdb.Value) {
	var text []byte
	switch r := v.ModuleReader(); r.Version() {
	case versionTree:
		t := treeReader{ModuleReader: r, store: store}
		t.value(0)
		text = complete(r, t.text)
	case versionWithName:
		text = r.String()
		if r.Unsigned() > 0 {
			r.String()
		}
		text = complete(r, text)
	case versionText:
		text = complete(r, r.String())
	}
	if err := checkSize(store, len(text)); err != nil {
		store.CutOff(resp.NewError(err.Error()))
	}
	text, err := Parse(store, text)
	if err != nil {
		store.CutOff(errPayload)
	}
	d := Open(store, key, nil)
	d.replace(text)
	d.Save()
}

// complete returns text if the reader consumed all of its input without error. Otherwise it returns an empty result,
// which is invalid JSON.
func complete(r *rdb.ModuleReader, text []byte) []byte {
	if !r.Done() {
		return nil
	}
	return text
}

// The first item of each value in versionTree.
const (
	treeNull    = 0x01
	treeString  = 0x02
	treeFloat   = 0x04
	treeInteger = 0x08
	treeBoolean = 0x10
	treeObject  = 0x20
	treeArray   = 0x40
	treeMember  = 0x80
)

// treeReader turns versionTree into JSON. Parse checks the result.
type treeReader struct {
	*rdb.ModuleReader
	store datatype.Store
	text  []byte
}

func (t *treeReader) require(valid bool) {
	if !valid {
		t.store.CutOff(errPayload)
	}
}

func (t *treeReader) value(depth int) {
	t.store.AddCost(1)
	t.require(depth <= nestingMax)
	switch t.Unsigned() {
	case treeNull:
		t.text = append(t.text, "null"...)
	case treeString:
		t.quoted()
	case treeFloat:
		f := t.Double()
		t.require(isFinite(f))
		t.text = appendFloat(t.text, f)
	case treeInteger:
		t.text = strconv.AppendInt(t.text, int64(t.Unsigned()), 10)
	case treeBoolean:
		t.text = strconv.AppendBool(t.text, string(t.String()) == "1")
	case treeObject:
		t.children('{', '}', depth)
	case treeArray:
		t.children('[', ']', depth)
	default:
		t.require(false)
	}
	t.require(checkSize(t.store, len(t.text)) == nil)
}

func (t *treeReader) quoted() {
	characters := t.String()
	t.require(checkSize(t.store, len(t.text)+len(characters)) == nil)
	t.text = jsonpath.AppendQuoted(t.text, characters)
}

func (t *treeReader) children(open, closing byte, depth int) {
	t.text = append(t.text, open)
	for i := range t.Unsigned() {
		if i > 0 {
			t.text = append(t.text, ',')
		}
		if open == '{' {
			t.require(t.Unsigned() == treeMember)
			t.quoted()
			t.text = append(t.text, ':')
		}
		t.value(depth + 1)
	}
	t.text = append(t.text, closing)
}

package rdb

import (
	"iter"
	"strings"
)

// Types that Redis does not have itself are serialised as values of modules: the id of the type, then items that each begin with
// an opcode. Only strings are supported as items.
const (
	moduleEnd      = 0
	moduleUnsigned = 2
	moduleString   = 5
)

// alphabet has the characters of the names of modules' types.
const alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"

// ModuleID returns the id of a module's type. The name has nine letters, digits, hyphens or underscores, such as "ReJSON-RL". The
// version is that of the type's serialised form, and is below 1024.
func ModuleID(name string, version uint64) (id uint64) {
	for _, c := range name {
		id = id<<6 | uint64(strings.IndexRune(alphabet, c))
	}
	return id<<10 | version
}

// moduleName returns the name in the id of a module's type.
func moduleName(id uint64) string {
	var name [9]byte
	for i := range name {
		name[i] = alphabet[id>>(58-6*i)&63]
	}
	return string(name[:])
}

// moduleHasData reports whether the items of a module are more than counts of zero, which an unused module saves.
func (r *reader) moduleHasData() bool {
	for op := r.length(); op != moduleEnd; op = r.length() {
		if op != moduleUnsigned || r.length() != 0 {
			return true
		}
	}
	return false
}

// AppendModule appends a value of a module's type. Value.Elements returns the items again.
func AppendModule(dst []byte, id uint64, items iter.Seq[[]byte]) []byte {
	dst = appendLength(append(dst, typeModule), id)
	for item := range items {
		dst = appendString(append(dst, moduleString), item)
	}
	return append(dst, moduleEnd)
}

// parseModule is Parse for what follows typeModule.
func parseModule(body []byte) (*Value, error) {
	r := &reader{b: body}
	v := &Value{Kind: Module, Module: r.length(), form: typeModule, body: r.b}
	r.moduleItems(func(part) bool {
		v.Len++
		return true
	})
	if r.bad {
		return nil, ErrFormat
	}
	return v, nil
}

// moduleItems calls yield with the items of a module's value.
func (r *reader) moduleItems(yield func(p part) bool) {
	for op := r.length(); op != moduleEnd; op = r.length() {
		if op != moduleString {
			r.fail()
		}
		if item := r.string(); r.bad || !yield(part{element: item}) {
			return
		}
	}
}

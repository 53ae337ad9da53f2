package rdb

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

func TestModule(t *testing.T) {
	id, items := ModuleID("ReJSON-RL", 3), [][]byte{[]byte(`{"a":1}`), {}, []byte("12"), bytes.Repeat([]byte("x"), 1000)}
	if id != 0x45e25238df912c03 {
		t.Errorf("the id is %x", id)
	}
	b := AppendModule(nil, id, slices.Values(items))
	v, err := Parse(b)
	if err != nil || v.Kind != Module || v.Module != id || v.Len != len(items) ||
		!slices.EqualFunc(slices.Collect(v.Elements()), items, bytes.Equal) {
		t.Fatalf("got %+v, %v", v, err)
	}
	for n := range b {
		if _, err := Parse(b[:n]); !errors.Is(err, ErrFormat) {
			t.Errorf("the first %d bytes: %v", n, err)
		}
	}
	const unsigned = 2 // the opcode of an item that is not supported
	if _, err := Parse(append(b[:len(b)-1], unsigned, 1, moduleEnd)); !errors.Is(err, ErrFormat) {
		t.Errorf("an integer item: %v", err)
	}
}

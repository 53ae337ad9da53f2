package catalog

import (
	"encoding/binary"
	"fmt"

	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/datatype"
)

// PopTTL is how long a Pop is kept, in milliseconds.
const PopTTL = 24 * 3600 * 1000

// Pop is the outcome of the latest routed pop that has used a record. It is stored in keyspace.PopDB.
type Pop struct {
	Sequence uint64
	Slot     uint16 // the record moves with this slot
	Closed   bool   // the router has asked for the outcome, so it must not change any more
	Reply    []byte // see resp.AppendStored; empty if the pop was not executed
}

const popHeaderBytes = 8 + 2 + 1

// Admits reports whether the pop with this sequence number may still be executed.
func (p *Pop) Admits(sequence uint64) bool {
	return p.Sequence < sequence || p.Sequence == sequence && !p.Closed
}

// ParsePop decodes a stored record. The reply shares the memory of b.
func ParsePop(b []byte) (p Pop, ok bool) {
	if len(b) < popHeaderBytes {
		return p, false
	}
	return Pop{
		Sequence: binary.BigEndian.Uint64(b),
		Slot:     binary.BigEndian.Uint16(b[8:]),
		Closed:   b[10] != 0,
		Reply:    b[popHeaderBytes:],
	}, true
}

// FindPop returns the named record, or the zero Pop.
func FindPop(r Rows, name []byte) Pop {
	stored := table{r, keyspace.PopDB}.get(name)
	p, ok := ParsePop(stored)
	if !ok && stored != nil {
		r.Fail(fmt.Errorf("the record of a pop, %x, is damaged", name))
	}
	return p
}

// PutPop stores a record at the log time now.
func PutPop(r Rows, name []byte, p Pop, now int64) {
	b := make([]byte, popHeaderBytes, popHeaderBytes+len(p.Reply))
	binary.BigEndian.PutUint64(b, p.Sequence)
	binary.BigEndian.PutUint16(b[8:], p.Slot)
	if p.Closed {
		b[10] = 1
	}
	defer r.Use(r.Use(keyspace.PopDB))
	r.PutShared(name, datatype.Row{Kind: datatype.String, ExpireAt: now + PopTTL, Value: append(b, p.Reply...)})
}

package payload

import (
	"encoding/binary"
	"fmt"

	"redoubt/internal/redis/slots"
)

// PopID identifies one attempt of a pop that another shard has routed here.
type PopID struct {
	Record   uint64 // names the row that holds the outcome
	Sequence uint64 // higher than that of every earlier pop with the same Record
	Slot     uint16 // of the keys; may be slots.Home
}

const (
	popIDBytes = 8 + 8 + 2
	// hasPopID is added to the database of a call that is followed by its PopID. It is above all marks.
	hasPopID = 1 << 20
)

// Append appends the encoded ID.
func (id PopID) Append(dst []byte) []byte {
	order := binary.BigEndian
	return order.AppendUint16(order.AppendUint64(order.AppendUint64(dst, id.Record), id.Sequence), id.Slot)
}

// ParsePopID decodes what Append has encoded. It returns nil for anything else.
func ParsePopID(b []byte) *PopID {
	order := binary.BigEndian
	if len(b) != popIDBytes || order.Uint16(b[16:]) > slots.Home {
		return nil
	}
	return &PopID{
		Record:   order.Uint64(b),
		Sequence: order.Uint64(b[8:]),
		Slot:     order.Uint16(b[16:]),
	}
}

// takePopID reads the ID that follows the number at the beginning of a call.
func (d *Decoder) takePopID(number uint64) (*PopID, error) {
	text, _ := d.text()
	id := ParsePopID(text)
	if id == nil || number < hasPopID {
		return nil, fmt.Errorf("%w: a call has an invalid database or ID", errPayload)
	}
	return id, nil
}

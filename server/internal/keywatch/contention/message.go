package contention

import (
	"encoding/binary"
	"slices"
)

type kind byte

const (
	conflicted kind = 1 // a transaction that would have written these keys has lost
	requested  kind = 2 // a client waits for a turn at the watched keys
	granted    kind = 3 // the leader lets the turn begin
	released   kind = 4 // the turn has ended, with these keys written
)

// message is a broadcast about turns. It is encoded as the kind, the number of watched keys, the ticket, the watched
// keys and the written keys.
type message struct {
	kind    kind
	ticket  ticket
	watched []Key
	written []Key
}

const (
	headerBytes = 1 + 1 + 8
	keyBytes    = 8
)

func (m message) encode() []byte {
	data := binary.BigEndian.AppendUint64([]byte{byte(m.kind), byte(len(m.watched))}, uint64(m.ticket))
	for _, key := range slices.Concat(m.watched, m.written) {
		data = binary.BigEndian.AppendUint64(data, uint64(key))
	}
	return data
}

func decode(data []byte) (m message, ok bool) {
	size := len(data) - headerBytes
	if size < 0 || size%keyBytes != 0 || size < int(data[1])*keyBytes {
		return m, false
	}
	var keys []Key
	for key := range slices.Chunk(data[headerBytes:], keyBytes) {
		keys = append(keys, Key(binary.BigEndian.Uint64(key)))
	}
	return message{
		kind:    kind(data[0]),
		ticket:  ticket(binary.BigEndian.Uint64(data[2:])),
		watched: keys[:data[1]],
		written: keys[data[1]:],
	}, true
}

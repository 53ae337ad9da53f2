package fsm

import (
	"fmt"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/resp"
)

// A value is stored in parts, but a name is not: it is repeated in the expiry table and in each part, and Pebble copies
// it into index blocks and the manifest. A name therefore takes many times its size in memory, and has a low limit.
//
// Longer names exist from before gate.ShortKeys. They can always be read, deleted and moved to another shard, and they
// can be written while their copies fit into the size limit.
const (
	// KeyBytesMax limits the name of a new key.
	KeyBytesMax = layout.KeyBytesMax
	// nameCopies is roughly how many copies of its name a write may cause.
	nameCopies = 16
)

// ErrLongKey returns the error for a new key whose name is longer than KeyBytesMax.
func ErrLongKey(key []byte) resp.Reply {
	return resp.NewError(fmt.Sprintf("ERR the name of a new key may have at most %d bytes, and this one has %d",
		KeyBytesMax, len(key)))
}

// boundLongKey aborts the unit if it must not store row under a key that is longer than KeyBytesMax.
func (tx *Txn) boundLongKey(key []byte, row *Row, r *replacement) {
	isClientKey := tx.db < Databases && row.Kind != datatype.System
	if !r.after.Exists || !isClientKey || tx.unit.maintenance || tx.Version() < gate.ShortKeys {
		return
	}
	if !r.before.Exists || tx.clock.hasExpired(r.before.ExpireAt) {
		tx.CutOff(ErrLongKey(key))
	}
	if limit := tx.UnitBytes() / nameCopies; int64(len(key)) > limit {
		tx.CutOff(resp.NewError(fmt.Sprintf("ERR a key whose name has more than %d bytes can only be read, renamed "+
			"or deleted, unless all nodes get larger caches (cache-bytes)", limit)))
	}
}

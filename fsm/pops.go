package fsm

import (
	"bytes"
	"encoding/binary"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/payload"
	"redoubt/internal/redis/resp"
)

// A logged call with a PopID stores its reply in the same unit, so that the router of another shard can recover it. The
// protocol is described in internal/shard/router/pops.go.

// PopID identifies one attempt of a pop that another shard has routed here.
type PopID = payload.PopID

// ParsePopID decodes what PopID.Append has encoded. It returns nil for anything else.
func ParsePopID(b []byte) *PopID { return payload.ParsePopID(b) }

// PopTTL is how long the outcome of a pop is kept, in milliseconds.
const PopTTL = catalog.PopTTL

const (
	// popReplyMax limits one stored reply, and popBytesMax all records. Beyond that, each new record takes the replies
	// from up to popsStripped of the oldest.
	popReplyMax  = 32 << 20
	popBytesMax  = 256 << 20
	popsStripped = 16
)

var (
	// ErrReplyNotKept stands for the reply to a call that was executed.
	ErrReplyNotKept = resp.NewFailure(resp.CauseUncertain,
		"UNCERTAIN the command was executed by another shard, but its reply was lost and could not be kept")
	storedNotKept, _ = resp.AppendStored(nil, &ErrReplyNotKept, popReplyMax)

	errPopClosed = resp.NewFailure(resp.CauseTryAgain, "TRYAGAIN This attempt was given up; nothing was executed")
)

func popName(id *PopID) []byte { return binary.BigEndian.AppendUint64(nil, id.Record) }

// executePop executes a logged call and records its reply, unless the router has given up on this attempt.
func (tx *Txn) executePop(id *PopID, args [][]byte) resp.Reply {
	name := popName(id)
	if last := catalog.FindPop(tx, name); !last.Admits(id.Sequence) {
		tx.CutOff(errPopClosed)
	}
	defer func(unwanted bool) { tx.replies.unwanted = unwanted }(tx.replies.unwanted)
	tx.replies.unwanted = false // every node stores the reply
	tx.result.streamsKey = false
	reply := tx.env.exec(tx, args)

	changed := tx.result.needsLog
	tx.putPop(name, catalog.Pop{Sequence: id.Sequence, Slot: id.Slot, Reply: tx.storedForm(&reply)})
	tx.result.needsLog = changed // the record must not stop idle workers' polls from being tried as reads
	return reply
}

// storedForm encodes a reply, after reading all of it into memory. One that is too long stays as it is.
func (tx *Txn) storedForm(reply *resp.Reply) []byte {
	limit := min(tx.env.scaled(popReplyMax), (tx.UnitBytes()-tx.changes.Charged())/2) // the unit must not fail for it
	if tx.result.streamsKey || sizeInMemory(reply) > limit {
		return storedNotKept
	}
	var err error
	if *reply, err = reply.Whole(); err != nil {
		tx.Fail(err)
	}
	if stored, ok := resp.AppendStored(nil, reply, int(limit)); ok {
		return stored
	}
	return storedNotKept
}

// sizeInMemory estimates the size of a reply after Whole. All nodes agree on it, whichever strings they stream.
func sizeInMemory(r *resp.Reply) int64 {
	size := replyBytes + int64(len(r.Bytes)+len(r.Text))
	if s := r.Stream; s != nil && r.Kind == resp.Bulk {
		size += s.Len
	} else if s != nil {
		size += s.Held + s.Len*replyBytes
	}
	for i := range r.Elems {
		size += sizeInMemory(&r.Elems[i])
	}
	return size
}

// putPop stores a record. The oldest ones make room by giving up their replies, but still know that they were executed.
func (tx *Txn) putPop(name []byte, p catalog.Pop) {
	defer tx.lookups.resume(tx.lookups.suspend())
	isFull := func() bool { return tx.ks.DBs[keyspace.PopDB].Bytes > tx.env.scaled(popBytesMax) }
	var oldest [][]byte
	if isFull() {
		tx.walkExpiring(keyspace.PopDB, layout.MaxExpiry, func(_ int64, key []byte) bool {
			oldest = append(oldest, bytes.Clone(key))
			return len(oldest) < popsStripped
		})
	}
	for i := 0; i < len(oldest) && isFull(); i++ {
		old := catalog.FindPop(tx, oldest[i])
		if len(old.Reply) > len(storedNotKept) {
			old.Reply = storedNotKept
		}
		catalog.PutPop(tx, oldest[i], old, tx.clock.now) // now the newest, so that the next walk gets further
	}
	catalog.PutPop(tx, name, p, tx.clock.now)
}

// RecoverPop returns the reply to an attempt. If that has not been executed, it never will be.
func (tx *Txn) RecoverPop(id *PopID) (reply resp.Reply, executed bool) {
	tx, name := tx, popName(id)
	if tx.Ownership() != nil {
		tx.CheckSlot(id.Slot, true)
	}
	p := catalog.FindPop(tx, name)
	if p.Sequence > id.Sequence { // the router has moved on, and ignores this reply
		return ErrReplyNotKept, true
	}
	if p.Sequence < id.Sequence {
		p = catalog.Pop{Sequence: id.Sequence, Slot: id.Slot}
	}
	p.Closed = true
	tx.putPop(name, p)
	reply, err := resp.ParseStored(p.Reply)
	if err != nil { // a script can nest its reply more deeply than the stored form
		reply = ErrReplyNotKept
	}
	return reply, len(p.Reply) > 0
}

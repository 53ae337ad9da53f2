package fsm

import (
	"bytes"
	"fmt"

	"redoubt/internal/gate"
	"redoubt/internal/resp"
)

// The messages of a unit stay in memory until its entry has been applied, because the unit may be undone. They count against the
// limits of the unit and of the entry on all nodes alike, although only nodes with subscribers keep them.

// messageBytes is the memory of a Message besides its channel and text, with the spare capacity of its list.
const messageBytes = 96

// errUncounted is the failure of a unit that is proposed again with another census. No client gets it.
var errUncounted = resp.NewError("TRYAGAIN The subscribers have to be counted; nothing was executed")

// Publish sends a copy of a message to the subscribers on all nodes.
func (tx *Txn) Publish(channel, text []byte) { tx.publish(Message{Channel: channel, Text: text}) }

// PublishShard is Publish for a shard channel.
func (tx *Txn) PublishShard(channel, text []byte) {
	tx.publish(Message{Channel: channel, Text: text, Shard: true})
}

// publish keeps a text only once if a unit sends it to one channel after the other.
func (tx *Txn) publish(m Message) {
	if !tx.write {
		return
	}
	size := int64(messageBytes + len(m.Channel))
	if !bytes.Equal(m.Text, tx.unit.lastText) {
		size += int64(len(m.Text))
		tx.unit.lastText = bytes.Clone(m.Text)
	}
	tx.holdMessages(size)
	m.Text = tx.unit.lastText
	tx.events.publish(m, size)
}

// holdMessages counts the memory of messages, and undoes the unit if that is too much.
func (tx *Txn) holdMessages(size int64) {
	if tx.Version() < gate.BoundedMessages || tx.clock.replays { // a followed server has executed the call already
		return
	}
	tx.unit.messageBytes += size
	tx.entry.bytes += size
	if limit := tx.UnitBytes(); tx.unit.messageBytes > limit {
		tx.CutOff(resp.NewError(fmt.Sprintf("ERR this would publish more than %d MB at once, and was not executed: "+
			"do it in several steps, or give all nodes larger caches (cache-bytes)", limit>>20)))
	}
}

// Census returns Request.Census in a call that all nodes execute, and otherwise nil.
func (tx *Txn) Census() []byte {
	if !tx.write {
		return nil
	}
	return tx.request.census
}

// Recount is CutOff for a call that has missed something in its census. The request is postponed: see Request.Uncounted.
func (tx *Txn) Recount(missed []string) {
	tx.request.uncounted = missed
	tx.CutOff(errUncounted)
}

func (tx *Txn) lacksCounts() bool { return tx.unit.failure.Text == errUncounted.Text }

package fsm

import (
	"bytes"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// The messages of a unit stay in memory until its entry has been applied, because the unit may be undone. They count
// against the limits of the unit and of the entry on all nodes alike, although only nodes with subscribers keep them.

// messageBytes is the memory of a Message besides its channel and text, with the spare capacity of its list.
const messageBytes = 96

// errUncounted is the failure of a unit that is proposed again with another census. No client gets it.
var errUncounted = resp.NewFailure(resp.CauseUncounted,
	"TRYAGAIN The subscribers have to be counted; nothing was executed")

// Publish sends a copy of a message to the subscribers on all nodes.
func (tx *Txn) Publish(channel, text []byte) { tx.publish(Message{Channel: channel, Text: text}) }

// PublishShard is Publish for a shard channel.
func (tx *Txn) PublishShard(channel, text []byte) {
	tx.publish(Message{Channel: channel, Text: text, Shard: true})
}

func (tx *Txn) publish(m Message) {
	if !tx.mode.writes() {
		return
	}
	text, copied := tx.unit.texts.share(m.Text, tx.env.scaled(recentTextsMax))
	size := int64(messageBytes+len(m.Channel)) + copied
	tx.chargeMessages(size)
	m.Text = text
	tx.events.publish(m, size)
	isCache := tx.ks.Placement() != nil && !tx.Ownership().Internal.IsHome
	if isCache && !m.Shard && tx.Version() >= gate.HomeChannels && tx.mayChange() {
		tx.ks.Settings.Internal.LastMessage = tx.entry.index
	}
}

// recentTexts lets the messages of a unit share equal texts, so that sending some texts to many channels takes little
// memory.
type recentTexts struct {
	byHash map[uint64][]byte
	bytes  int64
}

// recentTextsMax bounds recentTexts, which nodes without subscribers need too, in order to count alike.
const recentTextsMax = 8 << 20

// share returns a lasting copy of a text, and how many bytes it had to copy. Beyond limit, a new text displaces all
// others.
func (r *recentTexts) share(text []byte, limit int64) (_ []byte, copied int64) {
	hash := xxhash.Sum64(text)
	if known := r.byHash[hash]; bytes.Equal(known, text) {
		return known, 0
	}
	if r.byHash == nil || r.bytes > limit {
		*r = recentTexts{byHash: map[uint64][]byte{}}
	}
	text = bytes.Clone(text)
	r.byHash[hash] = text
	r.bytes += int64(messageBytes + len(text))
	return text, int64(len(text))
}

// chargeMessages counts the memory of messages, and undoes the unit if that is too much.
func (tx *Txn) chargeMessages(size int64) {
	if tx.Version() < gate.BoundedMessages || tx.mode == modeReplay { // a followed server has executed the call already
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
func (in Internal) Census() []byte {
	tx := in.tx
	if !tx.mode.writes() {
		return nil
	}
	return tx.request.census
}

// Recount is CutOff for a call that has missed something in its census. The request is postponed: see
// Request.Uncounted.
func (in Internal) Recount(missed []string) {
	tx := in.tx
	tx.result.uncounted = missed
	tx.CutOff(errUncounted)
}

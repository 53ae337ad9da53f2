package fsm

import (
	"bytes"
	"fmt"
	"iter"
	"math/bits"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// Observer is notified, in log order, of the changes and messages that entries produce. Its methods are called during
// Apply, after the changes become visible and before clients get their replies. They must not block or retain their
// arguments.
type Observer interface {
	// Wants returns which effects to collect. An observer that requests key changes before a read begins receives every
	// change made after the state that the read sees.
	Wants() Wants
	Applied(e *Effects)
	// Skipped is called when a snapshot of the leader has replaced the state. Any key may have changed, and
	// the messages in between are lost for this node.
	Skipped()
}

// Wants are the parts of Effects that an Observer needs.
type Wants struct {
	Keys     bool // Changed and Replaced
	Messages bool
}

// Effects are the results of one or more entries.
type Effects struct {
	Changed    []Changed
	Replaced   [Databases]bool // databases that were flushed or swapped; their keys are not in Changed
	ReplacedBy uint64          // the client of this node that did that; 0: another node's client, or several clients
	Left       *slots.Set      // slots that the shard has stopped serving, or nil; their keys are not in Changed
	Messages   []Message
	Waits      []WaitEvent // in the order of the log; always collected
	Users      *Users      // all users, if one has changed
	UsersBy    uint64      // the client of this node that changed them last; 0: another node's client

	slots.Departure                     // which keys go with Left
	Replicated      replication.Segment // zero if replicate-for was never set
	LastMessage     uint64              // the last entry that may have messages, even unwanted ones, or 0
}

// WaitEvent reports that a blocking command on some node was served or has started to wait. It is not part of the
// state, but lets all nodes learn at the same log position which clients are waiting for which keys.
type WaitEvent struct {
	Node, Number uint64 // the waiting client: a number that its node has assigned
	Index, Turn  uint64 // the entry of the log, and the call in it
	Waiting      bool   // the call waits as the fields below say; otherwise it was served
	DB           int
	Keys         [][]byte
	Kind         Kind   // the type that one of the keys must get
	Needs        int64  // the number of elements without which the call takes none; 0 means the same as 1
	Takes        int64  // the maximum number of elements that the call takes
	Group        []byte // the consumer group of XREADGROUP; nil for other calls
}

// NoteWait reports a WaitEvent to all nodes. It sets the log position and the database.
func (tx *Txn) NoteWait(e WaitEvent) {
	if tx.mode.writes() {
		tx.events.wait(e, tx.entry.index, tx.entry.writes, tx.db)
	}
}

// Changed is a key that was written, deleted, evicted, or found expired.
type Changed struct {
	DB     int
	Key    []byte
	Kind   Kind   // its present type; 0: the key was deleted
	Client uint64 // the client of this node that changed it; 0: another node's client, or several clients
}

// Message is a message for the subscribers of a channel.
type Message struct {
	Channel, Text []byte
	Shard         bool   // Channel is a shard channel
	LocalOnly     bool   // published by a read between writes: the Observer has to send it to the other nodes
	Index         uint64 // of the log entry, in Effects
}

// Tracer learns which commands the scripts of a request call, on the node that was asked. Its methods must not
// block, and are never called concurrently.
type Tracer interface {
	// Begin reports that a script starts: the call with this index in the request. It may start again if a
	// first run turned out to need the log.
	Begin(call int)
	// Called reports a command that the script has called, and its reply. The arguments are valid until it
	// returns.
	Called(call, db int, args [][]byte, reply *resp.Reply)
}

// TraceScript reports that the call starts a script.
func (tx *Txn) TraceScript() {
	tx.replies.seen.open = true
	if tx.request.trace != nil {
		tx.request.trace.Begin(tx.request.call)
	}
}

// TraceCall reports a command that the script has called.
func (tx *Txn) TraceCall(args [][]byte, reply *resp.Reply) {
	if tx.request.trace != nil {
		tx.request.trace.Called(tx.request.call, tx.db, args, reply)
	}
}

// TrackReads reports that a script is about to read keys, for client-side caching. It iterates over keys only if the
// client tracks them. The client may cache a key until the Observer reports its next change. If the read sees an
// older state, that change may have been reported already, and Request.OnRead is told so.
func (tx *Txn) TrackReads(keys iter.Seq[[]byte]) {
	if onRead, late := tx.request.onRead, tx.rows.Behind(); onRead != nil {
		for key := range keys {
			onRead(key, late)
		}
	}
}

// noteReplaced records that a database was flushed or swapped.
func (tx *Txn) noteReplaced(db int) {
	tx.events.replaced(db, tx.request.client)
	tx.noteAllRemoved()
}

// The classes of notify-keyspace-events, with Redis's letters. The numbers are part of the stored format.
const (
	EventKeyspace EventClass = 1 << iota // K
	EventKeyevent                        // E
	EventGeneric                         // g
	EventString                          // $
	EventList                            // l
	EventSet                             // s
	EventHash                            // h
	EventZSet                            // z
	EventExpired                         // x
	EventEvicted                         // e
	EventStream                          // t
	EventKeyMiss                         // m, not part of A
	EventModule                          // d
	EventNew                             // n, not part of A
)

// Notify publishes an event of a key if the cluster settings include its class.
func (tx *Txn) Notify(class EventClass, event string, key []byte) {
	if tx.mode == modeDraft {
		tx.draft.events = append(tx.draft.events, draftEvent{tx.db, class, event, bytes.Clone(key)})
	} else if wanted := tx.ks.Settings.Events; wanted&class != 0 && tx.mode.intendsWrite() && tx.mayChange() {
		e := keyEvent{wanted, tx.db, event, key}
		if tx.InScript() { // the events of a single command are in proportion to its arguments or changes
			tx.chargeMessages(e.size())
		}
		tx.events.notify(e)
		tx.events.effects.LastMessage = tx.entry.index
	}
}

// noteExpired counts and publishes the deletion of an expired key, unless clients have never seen the key.
func (tx *Txn) noteExpired(key []byte) {
	if tx.mode == modeDraft || layout.IsSystemKey(key) {
		return
	}
	if tx.mode.writes() {
		tx.unit.expired.keys++
	}
	tx.Notify(EventExpired, "expired", key)
}

// NotifyKeyMiss publishes that a key to be read is missing. A write does so on every node, as with other events. A
// read runs on one node only, so its caller has to publish the event on the other nodes.
func (tx *Txn) NotifyKeyMiss(key []byte) {
	switch wanted := tx.ks.Settings.Events; {
	case wanted&EventKeyMiss == 0:
	case tx.mode.writes():
		tx.Notify(EventKeyMiss, "keymiss", key)
	default:
		tx.events.missedInRead(keyEvent{wanted, tx.db, "keymiss", key}, tx.InLog())
	}
}

// eventLog collects the effects of a transaction until they are published.
type eventLog struct {
	observer      Observer          // may be nil
	absent        *absentkeys.Table // nil except in the applier
	wantsMessages bool
	effects       Effects
	bytes         int64 // at least the memory of the messages in effects
	userChanges   []UserRow
	keyMisses     []Message // of a request that only reads: see Request.KeyMisses
}

// beginBatch asks the observer whether to collect messages for the next entries.
func (l *eventLog) beginBatch() { l.wantsMessages = l.observer != nil && l.observer.Wants().Messages }

func (l *eventLog) publish(m Message, size int64) {
	if l.wantsMessages {
		m.Channel = slices.Clone(m.Channel)
		l.bytes += size
		l.effects.Messages = append(l.effects.Messages, m)
	}
}

// wait records a WaitEvent for a call, identified by its entry index and its number within the entry.
func (l *eventLog) wait(e WaitEvent, index, number uint64, db int) {
	if l.observer != nil {
		e.Index = index
		e.Turn = number
		e.DB = db
		l.effects.Waits = append(l.effects.Waits, e)
	}
}

// keyEvent is a keyspace notification.
type keyEvent struct {
	channels EventClass // EventKeyspace and EventKeyevent select the channels
	db       int
	name     string
	key      []byte
}

// appendTo appends the messages of the event. Keys of internal databases have none.
func (e keyEvent) appendTo(to []Message) []Message {
	if e.db >= Databases {
		return to
	}
	db := strconv.Itoa(e.db)
	if e.channels&EventKeyspace != 0 {
		to = append(to, Message{Channel: append([]byte("__keyspace@"+db+"__:"), e.key...), Text: []byte(e.name)})
	}
	if e.channels&EventKeyevent != 0 {
		to = append(to, Message{
			Channel: []byte("__keyevent@" + db + "__:" + e.name),
			Text:    append([]byte(nil), e.key...),
		})
	}
	return to
}

// size returns roughly the memory of the messages of the event.
func (e keyEvent) size() int64 {
	messages := bits.OnesCount64(uint64(e.channels & (EventKeyspace | EventKeyevent)))
	return int64(messages * (messageBytes + len(e.name) + len(e.key)))
}

func (l *eventLog) notify(e keyEvent) {
	if l.wantsMessages {
		l.bytes += e.size()
		l.effects.Messages = e.appendTo(l.effects.Messages)
	}
}

// missedInRead adds the keymiss event of a read, which only this node knows of.
func (l *eventLog) missedInRead(e keyEvent, betweenWrites bool) {
	if !betweenWrites {
		l.keyMisses = e.appendTo(l.keyMisses)
	} else if l.observer != nil {
		for _, m := range e.appendTo(nil) {
			m.LocalOnly = true
			l.effects.Messages = append(l.effects.Messages, m)
		}
	}
}

func (l *eventLog) takeKeyMisses() (misses []Message) {
	misses = l.keyMisses
	l.keyMisses = nil
	return misses
}

// replaced records that a client has flushed or swapped a database.
func (l *eventLog) replaced(db int, client uint64) {
	e := &l.effects
	if e.Replaced == [Databases]bool{} {
		e.ReplacedBy = client
	} else if e.ReplacedBy != client {
		e.ReplacedBy = 0
	}
	e.Replaced[db] = true
}

func (l *eventLog) userChanged(change UserRow, client uint64) {
	l.userChanges = append(l.userChanges, change)
	l.effects.UsersBy = client
}

// eventMark is the state of an eventLog at the start of an attempt.
type eventMark struct {
	messages, waits, userChanges int
	replaced                     [Databases]bool
	replacedBy, usersBy          uint64
}

func (l *eventLog) mark(m *eventMark) {
	e := &l.effects
	m.messages = len(e.Messages)
	m.waits = len(e.Waits)
	m.userChanges = len(l.userChanges)
	m.replaced = e.Replaced
	m.replacedBy = e.ReplacedBy
	m.usersBy = e.UsersBy
}

func (l *eventLog) rollback(to *eventMark) {
	e := &l.effects
	e.Messages = truncate(e.Messages, to.messages)
	e.Waits = truncate(e.Waits, to.waits)
	l.userChanges = truncate(l.userChanges, to.userChanges)
	e.Replaced = to.replaced
	e.ReplacedBy = to.replacedBy
	e.UsersBy = to.usersBy
}

// truncate shortens s to n elements, and clears the others so that they keep nothing in memory.
func truncate[E any](s []E, n int) []E {
	clear(s[n:])
	return s[:n]
}

// complete adds the changed keys and users, and updates users. It must run while readers are excluded, so that an
// observer which wanted the changes of keys before a read began gets all changes after the state of that read.
func (l *eventLog) complete(changes *changeset.Set, ks *keyspace.State, users *atomic.Pointer[Users]) {
	if len(l.userChanges) > 0 {
		l.effects.Users = catalog.Changed(users.Load(), slices.Clone(l.userChanges))
		l.effects.Users.Version, l.userChanges = ks.Users, truncate(l.userChanges, 0)
		users.Store(l.effects.Users)
	}
	if l.observer == nil || !l.observer.Wants().Keys {
		return
	}
	for c := range changes.Dirty {
		hidden := c.Unseen || c.Row.Kind == datatype.System || c.Row.Kind == 0 && c.Stored.System
		if db := ks.NumberOf(c.Space); db >= 0 && !hidden {
			kind := c.Row.Kind
			if kind == LongString {
				kind = String
			}
			l.effects.Changed = append(l.effects.Changed, Changed{db, c.Key, kind, c.Client})
		}
	}
}

// deliver passes the effects to the observer and empties the log.
func (l *eventLog) deliver() {
	e := &l.effects
	if l.observer != nil &&
		(len(e.Changed) > 0 || len(e.Messages) > 0 || len(e.Waits) > 0 || e.Users != nil || e.Left != nil ||
			e.Replaced != [Databases]bool{} || e.Replicated.Index != 0 || e.LastMessage != 0) {
		l.observer.Applied(e)
	}
	if l.bytes >= publishBytes {
		e.Messages = nil // too large to keep for the next entries
	}
	l.bytes = 0
	*e = Effects{Changed: truncate(e.Changed, 0), Messages: truncate(e.Messages, 0), Waits: truncate(e.Waits, 0)}
}

// A unit may be rolled back, so its messages are held in memory until the entry has been applied. Only nodes with
// subscribers keep them, but for determinism all nodes charge them to the unit and entry limits.

// messageBytes is the memory of a Message besides its channel and text, with the spare capacity of its list.
const messageBytes = 96

// errUncounted aborts a unit that must be proposed again with more subscriber counts. Clients never see it.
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
	tx.events.effects.LastMessage = tx.entry.index
	isCache := tx.ks.Placement() != nil && !tx.Ownership().IsHome
	if isCache && !m.Shard && tx.Version() >= gate.HomeChannels && tx.mayChange() {
		tx.ks.Settings.LastMessage = tx.entry.index
	}
}

// recentTexts lets the messages of a unit share equal texts, so that sending some texts to many channels takes little
// memory.
type recentTexts struct {
	byHash map[uint64][]byte
	bytes  int64
}

// recentTextsMax limits the size of recentTexts. Even nodes without subscribers maintain it, so that all nodes charge
// the same number of bytes.
const recentTextsMax = 8 << 20

// share returns a copy of text that the caller may retain, and the number of bytes copied. Once r exceeds limit, a new
// text evicts all others.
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
func (tx *Txn) Census() []byte {
	if !tx.mode.writes() {
		return nil
	}
	return tx.request.census
}

// Recount aborts a call that needs subscriber counts missing from Request.Census. The request is postponed: see
// Request.Uncounted.
func (tx *Txn) Recount(missed []string) {
	tx.result.uncounted = missed
	tx.CutOff(errUncounted)
}

package fsm

import (
	"bytes"
	"iter"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// Observer learns on its node what the entries of the log have changed and published, in the order of the
// log. Its methods are called during Apply, after the changes have become visible and before clients get
// their replies. They must not block, and their arguments are valid until they return.
type Observer interface {
	// Wants returns what to collect. If an observer wants the changes of keys before a read begins, it gets
	// all changes that come after the state of that read.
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

	// Internal is not part of the API.
	Internal struct {
		slots.Departure                     // which keys go with Left
		Replicated      replication.Segment // zero if replicate-for was never set
	}
}

// WaitEvent is the outcome of a blocking call at some node: it was served, or it waits. It is not part of
// the state. All nodes learn from it, at the same log position, which clients wait for which keys.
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
	Brief  bool   // it was written and then deleted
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
	if onRead, late := tx.request.onRead, tx.rows.Detached(); onRead != nil {
		for key := range keys {
			onRead(key, late)
		}
	}
}

// noteReplaced records that a database was flushed or swapped.
func (tx *Txn) noteReplaced(db int) { tx.events.replaced(db, tx.request.client) }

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

// Notify publishes an event of a key if the settings of the cluster include its class.
func (tx *Txn) Notify(class EventClass, event string, key []byte) {
	if tx.mode == modeDraft {
		tx.draft.events = append(tx.draft.events, draftEvent{tx.db, class, event, bytes.Clone(key)})
	} else if wanted := tx.ks.Settings.Events; wanted&class != 0 && tx.mode.intendsWrite() && tx.mayChange() {
		e := keyEvent{wanted, tx.db, event, key}
		if tx.InScript() { // the events of a single command are in proportion to its arguments or changes
			tx.chargeMessages(e.size())
		}
		tx.events.notify(e)
	}
}

// noteExpired counts and publishes the deletion of an expired key, unless clients have never seen the key.
func (tx *Txn) noteExpired(key []byte) {
	if tx.mode == modeDraft || layout.IsSystemKey(key) {
		return
	}
	tx.env.counters.expired.Add(1)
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

package fsm

import (
	"math/bits"
	"slices"
	"strconv"
	"sync/atomic"

	"redoubt/fsm/internal/catalog"
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/internal/datatype"
)

// eventLog collects the effects of a transaction until they are published.
type eventLog struct {
	observer      Observer // may be nil
	wantsMessages bool
	effects       Effects
	bytes         int64 // at least the memory of the messages in effects
	userChanges   []UserRow
	keyMisses     []Message // of a request that only reads: see Request.KeyMisses
}

// beginBatch asks the observer what it wants of the next entries.
func (l *eventLog) beginBatch() { l.wantsMessages = l.observer != nil && l.observer.Wants().Messages }

func (l *eventLog) publish(m Message, size int64) {
	if l.wantsMessages {
		m.Channel = slices.Clone(m.Channel)
		l.bytes += size
		l.effects.Messages = append(l.effects.Messages, m)
	}
}

// wait adds a WaitEvent of the call with a number in the entry with an index.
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

// size returns about the memory of the messages of the event.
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
	e.Messages, e.Waits = truncate(e.Messages, to.messages), truncate(e.Waits, to.waits)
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
			l.effects.Changed = append(l.effects.Changed, Changed{
				db, c.Key, kind, c.Client, kind == 0 && c.Written,
			})
		}
	}
}

// deliver passes the effects to the observer and empties the log.
func (l *eventLog) deliver() {
	e := &l.effects
	if l.observer != nil &&
		(len(e.Changed) > 0 || len(e.Messages) > 0 || len(e.Waits) > 0 || e.Users != nil || e.Left != nil ||
			e.Replaced != [Databases]bool{} || e.Internal.Replicated.Index != 0) {
		l.observer.Applied(e)
	}
	if l.bytes >= publishBytes {
		e.Messages = nil // too large to keep for the next entries
	}
	l.bytes = 0
	*e = Effects{Changed: truncate(e.Changed, 0), Messages: truncate(e.Messages, 0), Waits: truncate(e.Waits, 0)}
}

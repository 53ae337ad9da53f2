package command

import (
	"strings"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// remove deletes a key and notifies subscribers. It returns false if there was no such key.
func remove(tx *fsm.Txn, key []byte) bool {
	if !tx.Delete(key) {
		return false
	}
	tx.Notify(fsm.EventGeneric, "del", key)
	return true
}

// notifyRemoval notifies subscribers that elements were removed from a collection. The key was deleted with
// the last one.
func notifyRemoval(tx *fsm.Txn, class fsm.EventClass, event string, key []byte, left int64) {
	tx.Notify(class, event, key)
	if left == 0 {
		tx.Notify(fsm.EventGeneric, "del", key)
	}
}

// collection is a hash, a set or a sorted set.
type collection interface {
	Delete(element []byte) bool
	Save()
	Len() int64
}

// deleteElements deletes elements of a collection, and returns the number of those that existed.
func deleteElements(
	tx *fsm.Txn, class fsm.EventClass, event string, key []byte, from collection, elements [][]byte,
) resp.Reply {
	deleted := countTrue(elements, from.Delete)
	from.Save()
	if deleted > 0 {
		notifyRemoval(tx, class, event, key, from.Len())
	}
	return resp.NewInt(deleted)
}

// eventLetters are the letters of notify-keyspace-events, in the order in which Redis prints them. A precedes
// them.
var eventLetters = []struct {
	letter byte
	class  fsm.EventClass
}{
	{'g', fsm.EventGeneric}, {'$', fsm.EventString}, {'l', fsm.EventList}, {'s', fsm.EventSet}, {'h', fsm.EventHash},
	{'z', fsm.EventZSet}, {'x', fsm.EventExpired}, {'e', fsm.EventEvicted}, {'t', fsm.EventStream},
	{'d', fsm.EventModule},
	{'n', fsm.EventNew}, {'K', fsm.EventKeyspace}, {'E', fsm.EventKeyevent}, {'m', fsm.EventKeyMiss},
}

// eventsAll are the classes that the letter A stands for.
const eventsAll = fsm.EventGeneric | fsm.EventString | fsm.EventList | fsm.EventSet | fsm.EventHash | fsm.EventZSet |
	fsm.EventExpired | fsm.EventEvicted | fsm.EventStream | fsm.EventModule

// ParseEvents parses the value of notify-keyspace-events.
func ParseEvents(value string) (events fsm.EventClass, ok bool) {
next:
	for i := range len(value) {
		if value[i] == 'A' {
			events |= eventsAll
			continue
		}
		for _, e := range eventLetters {
			if e.letter == value[i] {
				events |= e.class
				continue next
			}
		}
		return 0, false
	}
	return events, true
}

// FormatEvents is the inverse of ParseEvents.
func FormatEvents(events fsm.EventClass) string {
	var out strings.Builder
	hidden := fsm.EventClass(0)
	if events&eventsAll == eventsAll {
		out.WriteByte('A')
		hidden = eventsAll
	}
	for _, e := range eventLetters {
		if events&^hidden&e.class != 0 {
			out.WriteByte(e.letter)
		}
	}
	return out.String()
}

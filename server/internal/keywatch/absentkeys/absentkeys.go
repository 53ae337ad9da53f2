// Package absentkeys detects the creation of keys that did not exist when they were WATCHed. Comparing versions is not
// enough, because a key that was created and deleted again looks like one that never existed. The package therefore
// observes the entries that this node applies, and EXEC waits for the node to catch up before consulting it.
package absentkeys

import (
	"sync"
	"sync/atomic"

	"redoubt/fsm"
)

// Table holds the absent keys that clients of this node watch.
type Table struct {
	count atomic.Int64 // keys of all watches; read while entries are applied

	mu      sync.Mutex
	watches [fsm.Databases]map[string]map[*Watch]bool // by key
}

// Watch records which of a transaction's absent keys have been created. The zero value is empty. Table.mu guards it,
// except that the owning session may call IsEmpty.
type Watch struct {
	made map[key]bool
	keys int // the length of made, for use without the lock
}

type key struct {
	db   int
	name string
}

// Count returns how many keys are watched. Entries need to be reported to Applied only if it is not 0.
func (t *Table) Count() int64 { return t.count.Load() }

// IsEmpty reports whether the watch has no keys.
func (w *Watch) IsEmpty() bool { return w.keys == 0 }

// Add puts keys on a watch. It must be called before the client checks whether they exist.
func (t *Table) Add(w *Watch, db int, names [][]byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.made == nil {
		w.made = map[key]bool{}
	}
	for _, name := range names {
		k := key{db, string(name)}
		if _, known := w.made[k]; known {
			continue
		}
		w.made[k] = false
		if t.watches[db] == nil {
			t.watches[db] = map[string]map[*Watch]bool{}
		}
		if t.watches[db][k.name] == nil {
			t.watches[db][k.name] = map[*Watch]bool{}
		}
		t.watches[db][k.name][w] = true
		w.keys++
		t.count.Add(1)
	}
}

// Restart forgets that a key of a watch was created, and reports whether it was.
func (t *Table) Restart(w *Watch, db int, name []byte) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	k := key{db, string(name)}
	if !w.made[k] {
		return false
	}
	w.made[k] = false
	return true
}

// Remove takes a key off a watch.
func (t *Table) Remove(w *Watch, db int, name []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.remove(w, key{db, string(name)})
}

// Clear takes all keys off a watch.
func (t *Table) Clear(w *Watch) {
	if w.IsEmpty() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range w.made {
		t.remove(w, k)
	}
	w.made = nil
}

// remove is Remove with mu held.
func (t *Table) remove(w *Watch, k key) {
	if _, known := w.made[k]; !known {
		return
	}
	delete(w.made, k)
	watches := t.watches[k.db][k.name]
	delete(watches, w)
	if len(watches) == 0 {
		delete(t.watches[k.db], k.name)
	}
	w.keys--
	t.count.Add(-1)
}

// Made reports whether any of the watched keys has been created.
func (t *Table) Made(w *Watch) bool {
	if w.IsEmpty() {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, made := range w.made {
		if made {
			return true
		}
	}
	return false
}

// Applied marks the watched keys that applied entries created. It ignores plain deletions, since the key may have
// expired before it was watched. A key whose slot moves away counts as created, because another shard could create it
// before the slot returns.
func (t *Table) Applied(e *fsm.Effects) {
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for db := 0; e.Left != nil && db < len(t.watches); db++ {
		for name, watches := range t.watches[db] {
			_, gone := e.Internal.Takes(e.Left, db, []byte(name), fsm.Slot([]byte(name)))
			for w := range watches {
				w.made[key{db, name}] = w.made[key{db, name}] || gone
			}
		}
	}
	for i := range e.Changed {
		if c := &e.Changed[i]; c.Kind != 0 || c.Brief {
			for w := range t.watches[c.DB][string(c.Key)] {
				w.made[key{c.DB, string(c.Key)}] = true
			}
		}
	}
}

// Skipped marks all keys as created, after entries were applied without being reported.
func (t *Table) Skipped() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for db, names := range t.watches {
		for name, watches := range names {
			for w := range watches {
				w.made[key{db, name}] = true
			}
		}
	}
}

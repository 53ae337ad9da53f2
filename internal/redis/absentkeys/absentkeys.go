// Package absentkeys detects the creation of keys that were missing when a client of this node watched them. Comparing
// versions is not enough, because a key that was created and deleted again looks like one that never existed.
//
// The state machine reports what it publishes to a Table, which only this node has. fsm/absence.go explains how the log
// covers the entries that are committed later.
package absentkeys

import (
	"iter"
	"math"
	"sync"
	"sync/atomic"
)

// Key is a key in a logical database.
type Key struct {
	DB   int
	Name string
}

// Table holds the watches on one state machine.
type Table struct {
	count     atomic.Int64  // the length of waiting, for use without the lock
	published atomic.Uint64 // the highest key version whose creation has been reported
	closed    atomic.Bool

	mu      sync.Mutex
	waiting map[Key]map[*Watch]bool // for keys that have not been created
	swapped atomic.Uint32           // a bit for each database whose swap is not published yet
}

// Watch is the keys of one WATCH call. It notices nothing until it is added to a Table.
type Watch struct {
	mu      sync.Mutex // is locked before Table.mu
	table   *Table
	created map[Key]bool // guarded by the lock of the table, if there is one
}

// NewWatch returns a watch on keys. The caller must close it.
func NewWatch(db int, names [][]byte) *Watch {
	w := &Watch{created: make(map[Key]bool, len(names))}
	for _, name := range names {
		w.created[Key{db, string(name)}] = false
	}
	return w
}

// Add begins a watch, unless it has begun already. It must precede the read that finds the keys missing.
func (t *Table) Add(w *Watch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.table != nil {
		return
	}
	w.table = t
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.waiting == nil {
		t.waiting = map[Key]map[*Watch]bool{}
	}
	for k := range w.created {
		if t.swapped.Load()&(1<<k.DB) != 0 { // Swapped has not asked about this key
			w.created[k] = true
			continue
		}
		if t.waiting[k] == nil {
			t.waiting[k] = map[*Watch]bool{}
		}
		t.waiting[k][w] = true
	}
	t.count.Store(int64(len(t.waiting)))
}

// Remove takes the keys for which drop is true off a watch, and returns how many are left.
func (w *Watch) Remove(drop func(k Key) bool) (left int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := w.table
	if t == nil {
		w.created = nil // so that a read which outlives its caller adds nothing
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range w.created {
		if !drop(k) {
			continue
		}
		delete(w.created, k)
		delete(t.waiting[k], w)
		if len(t.waiting[k]) == 0 {
			delete(t.waiting, k)
		}
	}
	t.count.Store(int64(len(t.waiting)))
	return len(w.created)
}

// Close ends a watch.
func (w *Watch) Close() { w.Remove(func(Key) bool { return true }) }

// Check reports whether a key of the watches has been created. If not, a creation can only have the version unseen or a
// higher one. Each watch must have been added to a table.
func Check(watches []*Watch) (created bool, unseen uint64) {
	unseen = math.MaxUint64
	for _, w := range watches {
		unseen = min(unseen, w.table.published.Load()+1) // first, so that no creation lies between the two
		if w.noticed() {
			return true, 0
		}
	}
	return false, unseen
}

func (w *Watch) noticed() bool {
	w.table.mu.Lock()
	defer w.table.mu.Unlock()
	for _, created := range w.created {
		if created {
			return true
		}
	}
	return w.table.closed.Load()
}

// IsEmpty reports whether no watch waits for a key. Creations need not be reported then.
func (t *Table) IsEmpty() bool { return t.count.Load() == 0 }

// Written reports keys that have got a value.
func (t *Table) Written(keys iter.Seq2[int, []byte]) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for db, name := range keys {
		if t.waiting[Key{db, string(name)}] != nil {
			t.mark(Key{db, string(name)})
		}
	}
}

// Search counts the watched keys as created for which found is true.
func (t *Table) Search(found func(k Key) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range t.waiting {
		if found(k) {
			t.mark(k)
		}
	}
}

// Swapped reports that a database has new contents, before they are published. has says whether they include a key.
func (t *Table) Swapped(db int, has func(name string) bool) {
	t.swapped.Or(1 << db)
	t.Search(func(k Key) bool { return k.DB == db && has(k.Name) })
}

// mark also takes the key out of the table, so that its later writes cost nothing.
func (t *Table) mark(k Key) {
	for w := range t.waiting[k] {
		w.created[k] = true
	}
	delete(t.waiting, k)
	t.count.Store(int64(len(t.waiting)))
}

// Published ends the reports on a state whose highest key version is version. No read may see that state before.
func (t *Table) Published(version uint64) {
	t.published.Store(version)
	t.swapped.Store(0)
}

// Close counts all keys as created, because the state machine is being replaced by a snapshot or shut down.
func (t *Table) Close() { t.closed.Store(true) }

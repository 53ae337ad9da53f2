// Package tracking implements client-side caching (CLIENT TRACKING). A Table records which keys each client may have
// cached, and sends invalidations when they change. As in Redis, it does not distinguish between databases.
//
// Three rules keep client caches coherent:
//   - Begin registers a key before it is read, so any change that the read misses triggers an invalidation.
//   - Applied invalidates changed keys in log order, before this node replies to the write.
//   - An invalidation never overtakes the reply that it invalidates. It is held back until the reply has been sent, and
//     Settle then releases it.
//
// A partitioned node applies no entries, and so would never invalidate anything. When its state may be older than
// MaxLag, the table tells all clients to flush their caches, and invalidates each further read right after its reply.
package tracking

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/internal/system/await"
)

const (
	// lagInterval is how often the age of this node's state is checked.
	lagInterval = 20 * time.Millisecond
)

// Table records the keys and prefixes tracked by a node's clients.
type Table struct {
	find      func(id int64) Client
	staleness func() time.Duration // age of this node's state; negative if unknown
	enabled   chan struct{}        // wakes Watch

	count   atomic.Int64 // clients
	keysMax atomic.Int64 // 0: no limit
	maxLag  atomic.Int64 // ns, 0: no limit

	mu       sync.Mutex
	clients  map[int64]*Tracker
	keys     map[string]*holders
	items    int // holders of all keys
	prefixes map[string]map[*Tracker]bool
	sorted   []string // the prefixes in their order
	stale    bool     // this node's state may be older than maxLag
	// notified collects the receivers of invalidations during expedite, and is nil otherwise.
	notified map[Client]bool
}

// New returns an empty table. find looks up a client by ID, returning nil if there is none. staleness returns the age
// of the local state that clients read.
func New(staleness func() time.Duration, find func(id int64) Client) *Table {
	return &Table{
		find:      find,
		staleness: staleness,
		enabled:   make(chan struct{}, 1),
		clients:   map[int64]*Tracker{},
		keys:      map[string]*holders{},
		prefixes:  map[string]map[*Tracker]bool{},
	}
}

// Clients returns the number of clients with tracking enabled.
func (t *Table) Clients() int64 { return t.count.Load() }

// SetKeysMax limits the number of keys in the table; 0 means no limit. Excess keys are invalidated.
func (t *Table) SetKeysMax(n int64) {
	t.keysMax.Store(n)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.limitKeys()
}

// MaxLag returns how stale this node's state may become while clients cache it; 0 means no limit.
func (t *Table) MaxLag() time.Duration { return time.Duration(t.maxLag.Load()) }

// SetMaxLag changes MaxLag.
func (t *Table) SetMaxLag(d time.Duration) { t.maxLag.Store(int64(d)) }

// Enable implements CLIENT TRACKING ON, with options that were checked.
func (t *Table) Enable(tr *Tracker, mode Mode, prefixes []string) {
	stale := t.isStale()
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.clients) == 0 {
		t.stale = stale // it was not checked without clients
	}
	tr.on = true
	tr.mode = mode
	tr.broken = false
	tr.uncertain = false
	t.clients[tr.id] = tr
	t.count.Store(int64(len(t.clients)))
	await.Notify(t.enabled)
	if mode.Broadcast && len(prefixes) == 0 {
		prefixes = []string{""}
	}
	for _, p := range prefixes {
		if tr.prefixes == nil {
			tr.prefixes = map[string]bool{}
		}
		tr.prefixes[p] = true
		if t.prefixes[p] == nil {
			t.prefixes[p] = map[*Tracker]bool{}
			at, _ := slices.BinarySearch(t.sorted, p)
			t.sorted = slices.Insert(t.sorted, at, p)
		}
		t.prefixes[p][tr] = true
	}
}

// Disable turns tracking off, on CLIENT TRACKING OFF or disconnect. The client's keys stay in the table until they
// change, because finding them is expensive and the client may re-enable tracking.
func (t *Table) Disable(tr *Tracker) {
	if !tr.On() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range tr.prefixes {
		delete(t.prefixes[p], tr)
		if len(t.prefixes[p]) == 0 {
			delete(t.prefixes, p)
			at, _ := slices.BinarySearch(t.sorted, p)
			t.sorted = slices.Delete(t.sorted, at, at+1)
		}
	}
	tr.on = false
	tr.Caching = false
	tr.mode = Mode{}
	tr.prefixes = nil
	tr.broken = false
	tr.pending = false
	tr.held = nil
	clear(tr.reads)
	delete(t.clients, tr.id)
	t.count.Store(int64(len(t.clients)))
	if len(t.clients) == 0 { // Applied does not look at changes any more
		t.clear()
	}
}

func (t *Table) clear() {
	t.keys = map[string]*holders{}
	t.items = 0
}

// Counts returns the table's statistics for INFO.
func (t *Table) Counts() (keys, items, prefixes int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.keys), t.items, len(t.prefixes)
}

// Flags returns a client's tracking flags and REDIRECT target for CLIENT LIST.
func (t *Table) Flags(id int64) (letters string, redirect int64) {
	if t.count.Load() == 0 {
		return "", -1
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	tr := t.clients[id]
	if tr == nil {
		return "", -1
	}
	letters = "t"
	if tr.broken {
		letters += "R"
	}
	if tr.mode.Broadcast {
		letters += "B"
	}
	return letters, tr.mode.Redirect
}

// Begin notes that a client's calls are about to be executed, and registers the keys that they read and the
// client may cache.
func (t *Table) Begin(tr *Tracker, keys [][]byte) {
	tr.executing = true
	t.mu.Lock()
	defer t.mu.Unlock()
	tr.pending = true
	tr.flushedBy = nil
	for _, key := range keys {
		t.register(tr, key)
	}
	t.limitKeys()
}

// ReadInside registers a key that a script or an application's command is about to read. If late is set, the read may
// predate changes that were already announced, so the key is invalidated right after the reply.
func (t *Table) ReadInside(tr *Tracker, key []byte, late bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !tr.on || !tr.pending { // a request with an uncertain outcome may run after its client was answered
		return
	}
	t.register(tr, key)
	if late {
		tr.held = append(tr.held, &invalidation{keys: []string{string(key)}})
	}
}

func (t *Table) register(tr *Tracker, key []byte) {
	if tr.mode.Broadcast {
		if tr.matches(key) {
			tr.reads[string(key)] = true // the table does not know what it has cached
		}
		return
	}
	h := t.keys[string(key)]
	if h == nil {
		h = &holders{}
		t.keys[string(key)] = h
	}
	before := h.len()
	added := h.add(tr.id, t.clients)
	t.items += h.len() - before
	if _, again := tr.reads[string(key)]; !again {
		tr.reads[string(key)] = !added
	}
}

// limitKeys drops some keys if there are too many, and invalidates them.
func (t *Table) limitKeys() {
	limit := int(t.keysMax.Load())
	if limit <= 0 || len(t.keys) <= limit {
		return
	}
	for key := range t.keys {
		if len(t.keys) <= limit {
			return
		}
		t.invalidate([]byte(key), 0)
	}
}

// End completes Begin once the replies have been written. uncertain is set if one of the writes may still be applied.
func (t *Table) End(tr *Tracker, uncertain bool) {
	tr.executing = false
	if uncertain {
		t.mu.Lock()
		tr.uncertain = true
		t.mu.Unlock()
	}
}

// AppendHeld appends the held invalidations to complete replies that are about to be sent. A library that found the
// reply to its write without them would serve the old value from its cache.
func (t *Table) AppendHeld(tr *Tracker, replies []byte) []byte {
	if !tr.pending || tr.executing || tr.mode.Redirect != 0 || tr.client.Protocol() < 3 {
		return replies
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, inv := range tr.held {
		if !tr.noteFlush(inv) {
			replies = append(replies, inv.asPush()...)
		}
	}
	tr.held = nil
	return replies
}

// Settle is called when replies were sent. It sends the invalidations that had to come after them.
func (t *Table) Settle(tr *Tracker) {
	if !tr.pending || tr.executing {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	held := tr.held
	if t.stale && len(tr.reads) > 0 {
		held = append(held, &invalidation{keys: slices.Sorted(maps.Keys(tr.reads))})
	}
	tr.pending = false
	tr.held = nil
	clear(tr.reads)
	for _, inv := range held {
		t.send(tr, inv)
	}
}

// Forward delivers another shard's invalidation to a client; nil keys means all keys. The invalidation is held until
// pending replies are sent, since they may contain the old value.
func (t *Table) Forward(id int64, from uint32, keys []string) {
	t.expedite(func() {
		inv := &invalidation{keys: keys, all: keys == nil, from: from}
		if tr := t.clients[id]; tr != nil && tr.pending {
			tr.held = append(tr.held, inv)
		} else if tr != nil {
			t.send(tr, inv)
		}
	})
}

// Applied sends the invalidations for applied entries.
func (t *Table) Applied(e *fsm.Effects) {
	if t.count.Load() > 0 {
		t.expedite(func() { t.announce(e) })
	}
}

// expedite calls queue with the lock held, and then flushes the invalidations that it queued. An application that
// writes on one connection and caches on another must see the invalidation no later than the write's reply.
func (t *Table) expedite(queue func()) {
	receivers := map[Client]bool{}
	t.mu.Lock()
	t.notified = receivers
	queue()
	t.notified = nil
	t.mu.Unlock()
	for client := range receivers {
		client.Expedite()
	}
}

func (t *Table) announce(e *fsm.Effects) {
	if e.Replaced != [fsm.Databases]bool{} {
		t.invalidateAll(e.ReplacedBy)
	}
	if e.Left != nil {
		t.invalidateSlots(e.Left, e.Departure)
	}
	for i := range e.Changed {
		t.invalidate(e.Changed[i].Key, e.Changed[i].Client)
	}
	if len(t.prefixes) > 0 && len(e.Changed) > 0 {
		t.broadcast(e.Changed)
	}
}

// Skipped announces that any key may have changed.
func (t *Table) Skipped() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.invalidateAll(0)
}

// invalidate notifies and unregisters the clients that may have cached a key. A NOLOOP client that made the change
// stays registered. Redis unregisters it too, so that it misses the next change by another client.
func (t *Table) invalidate(key []byte, by uint64) {
	h := t.keys[string(key)]
	if h == nil {
		return
	}
	inv := &invalidation{keys: []string{string(key)}}
	var kept []int64
	h.each(func(id int64) {
		tr := t.clients[id]
		if tr == nil || tr.mode.Broadcast {
			return
		}
		own := by == uint64(id)
		cached, reading := tr.reads[string(key)]
		switch {
		case own && tr.ignoresOwn():
			kept = append(kept, id)
		case own && tr.mode.Proxied:
			t.send(tr, inv)
		case own && tr.pending:
			tr.held = append(tr.held, inv)
		case reading:
			tr.held = append(tr.held, inv)
			if cached {
				t.send(tr, inv)
			}
		default:
			t.send(tr, inv)
		}
	})
	t.items += len(kept) - h.len()
	if len(kept) == 0 {
		delete(t.keys, string(key))
		return
	}
	t.keys[string(key)] = &holders{few: kept}
}

// invalidateAll tells all clients to empty their caches.
func (t *Table) invalidateAll(by uint64) {
	inv := &invalidation{all: true}
	for id, tr := range t.clients {
		own := by == uint64(id) && tr.pending
		if own && tr.mode.Proxied {
			t.send(tr, inv)
			continue
		}
		if own || len(tr.reads) > 0 {
			tr.held = append(tr.held, inv)
		}
		if !own {
			t.send(tr, inv)
		}
	}
	t.clear()
}

// invalidateSlots invalidates the keys of slots that moved away, since this node will no longer see their changes. A
// BCAST client's cached keys are unknown, so it must flush its whole cache. The table does not record databases, so it
// assumes that every key belongs to the spread database.
func (t *Table) invalidateSlots(left *slots.Set, d slots.Departure) {
	db := d.Placement.Database()
	overlaps := func(prefix string) bool { return d.Home || d.Placement.Overlaps(db, []byte(prefix)) }
	for key := range t.keys {
		if _, gone := d.Takes(left, db, []byte(key), fsm.Slot([]byte(key))); gone || d.Home {
			t.invalidate([]byte(key), 0)
		}
	}
	inv := &invalidation{all: true}
	for _, tr := range t.clients {
		if !tr.mode.Broadcast || !slices.ContainsFunc(slices.Collect(maps.Keys(tr.prefixes)), overlaps) {
			continue
		}
		t.send(tr, inv)
		if len(tr.reads) > 0 {
			tr.held = append(tr.held, inv)
		}
	}
}

// changedKey is a changed key and the client that changed it, 0 if that is not known.
type changedKey struct {
	key string
	by  uint64
}

// broadcast notifies the clients whose tracked prefixes match changed keys, with one message per prefix.
func (t *Table) broadcast(changed []fsm.Changed) {
	all := make([]changedKey, 0, len(changed))
	for i := range changed {
		all = append(all, changedKey{string(changed[i].Key), changed[i].Client})
	}
	slices.SortFunc(all, func(a, b changedKey) int { return strings.Compare(a.key, b.key) })
	unique := all[:1]
	for _, k := range all[1:] {
		if last := &unique[len(unique)-1]; last.key != k.key {
			unique = append(unique, k)
		} else if last.by != k.by { // the same name in two databases
			last.by = 0
		}
	}
	for _, prefix := range t.sorted {
		from, _ := slices.BinarySearchFunc(unique, prefix, func(k changedKey, p string) int {
			return strings.Compare(k.key, p)
		})
		to := from
		for to < len(unique) && strings.HasPrefix(unique[to].key, prefix) {
			to++
		}
		if to == from {
			continue
		}
		everything := invalidationOf(unique[from:to], func(changedKey) bool { return true })
		for tr := range t.prefixes[prefix] {
			t.sendPrefix(tr, unique[from:to], everything)
		}
	}
}

// sendPrefix notifies one client of changed keys. Invalidations for its own writes follow those writes' replies.
func (t *Table) sendPrefix(tr *Tracker, keys []changedKey, everything *invalidation) {
	id := uint64(tr.id)
	if !tr.pending && !tr.mode.NoLoop {
		t.send(tr, everything)
		return
	}
	silent := tr.ignoresOwn()
	t.send(tr, invalidationOf(keys, func(k changedKey) bool { return k.by != id || !silent && !tr.pending }))
	if later := invalidationOf(keys, func(k changedKey) bool {
		return k.by == id && !silent && tr.pending || k.by != id && tr.reads[k.key]
	}); len(later.keys) > 0 {
		tr.held = append(tr.held, later)
	}
}

// isStale reports whether this node's state may be older than maxLag.
func (t *Table) isStale() bool {
	limit, age := t.MaxLag(), t.staleness()
	return limit > 0 && (age < 0 || age > limit)
}

// Watch checks the age of the state while there are clients, until ctx ends.
func (t *Table) Watch(ctx context.Context) {
	for await.Receive(ctx, t.enabled) {
		for range await.Every(ctx, lagInterval) {
			if t.count.Load() == 0 {
				break
			}
			t.checkLag()
		}
	}
}

// checkLag invalidates all caches when the state becomes too stale, and again when it is fresh. The second
// invalidation is for clients whose invalidations go to another connection: such a client may have processed an
// invalidation before the reply that it refers to, and then cached the reply.
func (t *Table) checkLag() {
	stale := t.isStale()
	t.mu.Lock()
	defer t.mu.Unlock()
	if stale != t.stale {
		t.stale = stale
		t.invalidateAll(0)
	}
}

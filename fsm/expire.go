package fsm

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/expiry"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/fsm/internal/store"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/replication"
	"redoubt/internal/storage/engine"
)

// walkExpiring calls fn with the keys of a database that expire up to a time, oldest first, until fn returns false. key
// is valid until fn returns.
func (tx *Txn) walkExpiring(db int, at int64, fn func(at int64, key []byte) bool) {
	d := &tx.ks.DBs[db]
	if d.Expires == 0 {
		return
	}
	from := int64(0) // not later than the first expiry time
	switch {
	case tx.rows.Behind(): // the bounds belong to a later state
	case !tx.InLog():
		from = tx.env.expiry.Earliest(db)
	case d.Space == tx.store.State().Keyspace.DBs[db].Space:
		from = min(tx.env.expiry.Earliest(db), tx.changes.EarliestExpiry())
	}
	if from > at {
		if !tx.skipsWalksForFree() {
			tx.costWalk() // other nodes may have a lower bound, and so must walk
		}
		return
	}
	if tx.InLog() {
		tx.costWalk()
		tx.walkPending(db, at, fn)
		return
	}
	lower := layout.AppendExpiryBound(nil, d.Space, from)
	upper := layout.AppendExpiryBound(nil, d.Space, at+1)
	it := tx.iterate(lower, upper)
	if it == nil {
		return
	}
	defer it.close()
	for ok := it.First(); ok; ok = it.Next() {
		row, err := layout.SplitExpiryRow(it.Key())
		if err != nil {
			tx.Fail(fmt.Errorf("%w %q in the expiry table", err, layout.Shorten(it.Key())))
			return
		}
		if !fn(row.At, row.Key) {
			return
		}
	}
}

// beginMaintenance exempts a maintenance call of the leader, such as a sweep or an eviction, from the limits of a unit,
// and reports whether the cluster version allows that. Such a call limits its own size. It must be able to delete a key
// of any size, because the key may have been written under a higher limit. Likewise, it stops when it has spent its
// allowance, instead of being rolled back.
func (tx *Txn) beginMaintenance() bool {
	if tx.Version() < gate.BoundedChores {
		return false
	}
	tx.unit.maintenance = true
	tx.unit.bytesMax = 0
	tx.cost.setLimit(0)
	return true
}

// walkPending is walkExpiring for calls in the log, which must see the unpublished changes.
func (tx *Txn) walkPending(db int, until int64, fn func(at int64, key []byte) bool) {
	tx.cursors.Lower(tx.changes.EarliestNewExpiry())
	tx.store.NoteSeek(0)
	sets := slices.AppendSeq([]*changeset.Set{tx.changes}, tx.store.Buffers)
	if err := expiry.Walk(engine.NewReader(tx.store.DB()), sets, tx.ks.DBs[db].Space, &tx.cursors[db], until,
		fn); err != nil {
		tx.Fail(errWalk(err))
	}
}

// ExpireDue reports whether a key has expired at now, in milliseconds since 1970, so that a sweep would find
// something. It usually needs no lookup. It returns false while the node prepares for a sweep that scans the keys.
func (m *Machine) ExpireDue(now int64) bool {
	if m.store.WritingSoon() || m.store.Enter() != nil {
		return false
	}
	defer m.store.Leave()
	due, err := m.env.expiry.Due(m.store, now)
	if err != nil {
		_ = m.store.Fail(fmt.Errorf("read the expiry table: %w", engine.Classify(err))) // the next Apply returns it
	}
	return due
}

// nextExpired predicts which stored keys a sweep at now would delete first. The caller has called Store.Enter.
func nextExpired(env *environment, s *store.Store, now int64, limit int) (found []expiringKey) {
	for db := range keyspace.AllDatabases {
		left, names := limit, 0
		_ = env.expiry.EachDue(s, db, now, func(row layout.ExpiryRow) bool { // the sweep meets the same error
			found = append(found, expiringKey{row.At, db, bytes.Clone(row.Key)})
			left, names = left-1, names+len(row.Key)
			return left > 0 && names < sweepNamesMax
		})
	}
	return oldestOf(found, limit)
}

// Elements of a value, such as hash fields, may expire. To let sweeps find such a value, its key has a companion row
// that expires with the first element. The companion is a system row. swapRow keeps it up to date.

// updateFieldExpiryRow updates the companion row of a key whose first expiry time changes. A time of 0 means that no
// element expires.
func (tx *Txn) updateFieldExpiryRow(key []byte, before, after int64) {
	if before == after || tx.mode == modeDraft {
		return
	}
	row := Row{}
	if after != 0 {
		row = Row{Kind: datatype.System, ExpireAt: after}
	}
	tx.storeFieldExpiryRow(layout.TimesKey(key), row)
}

// storeFieldExpiryRow stores or deletes a companion row.
func (tx *Txn) storeFieldExpiryRow(key []byte, row Row) {
	if present := tx.findKey(key); present != nil && present.Kind != datatype.System {
		return // a client has created a key of this name, so expired elements stay until the value changes
	}
	before, after := tx.storeSystem(key, row)
	tx.costStore(0, after.Bytes-before.Bytes)
}

// FieldsExpire reports whether a hash of any database has a field with an expiry time.
func (tx *Txn) FieldsExpire() bool { return tx.ks.FieldsExpire() }

// expiringKey is a key in the expiry table.
type expiringKey struct {
	at  int64
	db  int
	key []byte
}

// A sweep collects keys until their names have sweepNamesMax bytes in one database. It deletes keys until it has
// changed sweepBytesMax bytes, or has cost as much as an entry may.
const sweepNamesMax, sweepBytesMax = 1 << 20, 4 << 20

// Sweep deletes up to limit expired keys and fields of hashes in all databases, oldest first, and returns how many.
// Keys with the same time are deleted in the order of databases and storage, so that all nodes delete the same ones. It
// deletes fewer if they have many bytes. The garbage of trims counts like keys. Unless build is set, search indexes do
// not grow.
func (tx *Txn) Sweep(limit int, build bool) (swept int) {
	s := sweep{
		tx:    tx,
		limit: limit,
		build: build,
	}
	tx.runAs(modeOverride, func() { swept = s.run() }) // otherwise one locked key would stall the expiry of all keys
	return swept
}

// A sweep is one execution of Txn.Sweep. Like a command, it uses the transaction and is not a part of it.
type sweep struct {
	tx    *Txn
	limit int
	build bool
	keys  int // deleted so far
	parts int // fields, and the equivalent of garbage, deleted so far
	steps int // index work, measured in keys

	metFrozen bool // some expired keys cannot be deleted
}

func (s *sweep) left() int { return s.limit - s.keys - s.parts - s.steps }

func (s *sweep) run() int {
	tx := s.tx
	if !tx.mayChange() || tx.allowanceLeft() <= 0 {
		return 0
	}
	found := s.oldest(tx.beginMaintenance())
	s.readExpired(found)
	back := tx.db
	var swept [keyspace.AllDatabases]bool
	i := 0
	for ; i < len(found) && s.left() > 0 && (i == 0 || !s.sweptEnough(0)); i++ {
		d := &found[i]
		tx.db = d.db
		swept[d.db] = true
		switch t := taskAt(d.db, d.key); {
		case t.kind == freeGarbage:
			s.parts += s.sweepGarbage(t, s.left())
		case t.kind == stepIndexes:
			s.steps += s.sweepIndexes(t)
		case s.isFieldExpiryRow(d.key):
			s.parts += s.sweepFields(d, s.left())
		default:
			s.sweepKey(d)
			s.keys++
		}
	}
	tx.db = back
	backlog := i < len(found) || s.left() <= 0
	for db := range swept {
		if swept[db] { // move the cursor to the next key that expires, for Machine.ExpireDue
			tx.walkPending(db, tx.Now(), func(int64, []byte) bool {
				backlog = backlog || !s.metFrozen
				return false
			})
		}
	}
	if tx.failed() {
		return 0
	}
	tx.unit.expired.keys += uint64(s.keys)
	tx.env.counters.swept.Add(int64(s.keys + s.parts))
	tx.env.counters.sweepBacklog.Store(backlog)
	return s.keys + s.parts + s.steps
}

// oldest returns the expired keys that the sweep may delete. If bounded is set, long names shorten the list.
func (s *sweep) oldest(bounded bool) (found []expiringKey) {
	for db := range keyspace.AllDatabases {
		if s.tx.ks.KeepsExpired(db) {
			continue
		}
		left, names := s.limit, 0
		s.tx.walkExpiring(db, s.tx.ExpiredUntil(), func(at int64, key []byte) bool {
			if left == 0 || bounded && names >= sweepNamesMax {
				return false
			}
			if s.tx.isFrozen(db, key) {
				s.metFrozen = true
				return true
			}
			found = append(found, expiringKey{at, db, bytes.Clone(key)})
			left, names = left-1, names+len(key)
			return true
		})
	}
	return oldestOf(found, s.limit)
}

// oldestOf sorts the keys of several databases, and returns up to limit of them.
func oldestOf(keys []expiringKey, limit int) []expiringKey {
	slices.SortStableFunc(keys, func(a, b expiringKey) int { return cmp.Compare(a.at, b.at) })
	return keys[:min(len(keys), max(limit, 0))]
}

// sweptEnough reports whether the sweep must end. more is the number of bytes read, in addition to the changed rows.
func (s *sweep) sweptEnough(more int) bool {
	tx := s.tx
	enough := tx.changes.Charged()+int64(more) >= tx.env.scaled(sweepBytesMax) ||
		tx.Cost() >= tx.env.scaled(entryCostMax) || tx.allowanceLeft() <= 0
	return enough && tx.Version() >= gate.BoundedChores
}

// readExpired prefetches what sweepKey needs to know of these keys, if the disk is slow.
func (s *sweep) readExpired(keys []expiringKey) {
	if len(keys) > 1 && s.tx.prefetcher.writes.areCommon() {
		s.tx.prefetchNow(replacedKeys(keys))
	}
}

// sweepKey deletes a key that the expiry table lists.
func (s *sweep) sweepKey(d *expiringKey) {
	tx := s.tx
	before := tx.putRow(d.key, Row{})
	if before.ExpireAt != d.at {
		tx.Fail(fmt.Errorf("the expiry table has key %q at %d, its row at %d",
			layout.Shorten(d.key), d.at, before.ExpireAt))
	}
	if !before.System {
		tx.Notify(EventExpired, "expired", d.key)
	}
}

// isFieldExpiryRow reports whether a key belongs to the companion row of a hash with expiring fields. That row is
// missing if the sweep has deleted the whole hash already.
func (s *sweep) isFieldExpiryRow(key []byte) bool {
	tx := s.tx
	if !layout.IsTimesKey(key) {
		return false
	}
	row := tx.findKey(key)
	return row == nil || row.Kind == datatype.System
}

// sweepFields deletes up to limit expired fields of the hash whose companion row is d, and returns how many.
func (s *sweep) sweepFields(d *expiringKey, limit int) int {
	tx := s.tx
	key := layout.TimedKey(d.key)
	row := tx.findKey(key)
	if row == nil || row.FieldsDue() != d.at || row.ExpireAt != 0 && row.ExpireAt <= tx.clock.now {
		tx.storeFieldExpiryRow(d.key, Row{}) // the key expires as a whole
		return 1
	}
	if tx.visibilityOf(key, row, tx.dropped()) == droppedRow {
		// Storing the row would count as a write after the drop, and so resurrect the document.
		tx.Delete(key)
		return 1
	}
	swept, deleted := 0, false
	tx.InStyle(replication.ByElements, func() {
		swept, deleted = registry.Of(row.Kind).SweepFields(StoreOf(tx), key, row, limit, s.sweptEnough)
	})
	if deleted {
		tx.Notify(EventGeneric, "del", key)
	}
	return swept
}

// sweptPerKey is how many bytes of pages count as one key towards the limit of a sweep.
const sweptPerKey = 4 << 10

// rewrittenPerSwept bounds the bytes that freeing one byte of garbage changes: each member of a sorted set is also
// removed from a page of its other tree.
const rewrittenPerSwept = 16

// sweepGarbage frees garbage in the task's collection and returns the effort spent. Both limit and the result are
// measured in keys.
func (s *sweep) sweepGarbage(t task, limit int) int {
	tx, key := s.tx, t.key
	limit = int(min(int64(limit), max(tx.allowanceLeft()/(sweptPerKey*rewrittenPerSwept), 1)))
	effort := btree.Effort{Left: int64(limit) * tx.env.scaled(sweptPerKey)}
	taskQueue{tx}.run(t, func() taskOutcome {
		switch frozen := tx.isFrozen(tx.db, key); {
		case frozen && tx.findKey(key).HasGarbage():
			return taskPaused
		case !frozen && s.freePages(key, &effort):
			return taskContinues
		}
		return taskDone
	})
	return max(1, limit-int(max(effort.Left, 0)/tx.env.scaled(sweptPerKey)))
}

// sweepIndexes runs one step of building or dropping indexes in the task's database. It returns the entire remaining
// limit, which ends the sweep. No index is built while the data set is too large for writes.
func (s *sweep) sweepIndexes(t task) int {
	tx := s.tx
	costMax := tx.allowanceLeft() / copiedBytesPerUnit
	taskQueue{tx}.run(t, func() taskOutcome {
		switch worked, paused := tx.indexes().Step(s.build && !tx.OverMemoryLimit(), costMax); {
		case worked:
			return taskContinues
		case paused:
			return taskPaused
		}
		return taskDone
	})
	return s.left()
}

// freePages deletes garbage of the collection at a key, and reports whether some is left.
func (s *sweep) freePages(key []byte, effort *btree.Effort) (left bool) {
	tx := s.tx
	defer func(noTouch bool) { tx.rows.NoTouch = noTouch }(tx.rows.NoTouch)
	tx.rows.NoTouch = true
	row := tx.findKey(key)
	if !row.HasGarbage() {
		return false
	}
	next := *row
	next.Value = registry.Of(row.Kind).Free(StoreOf(tx), key, row, effort)
	tx.storeUnseen(key, next)
	return next.HasGarbage()
}

// A task is work that is too large for the call that causes it. Sweeps do it step by step.
type task struct {
	kind  taskKind
	space uint32 // of its database, so that the task follows a SWAPDB and ends with a FLUSHDB
	key   []byte // the collection of a freeGarbage, which may have been deleted since
}

// taskKind indicates what a task does. The values are part of the stored format.
type taskKind byte

const (
	freeGarbage taskKind = 'g' // deletes the pages that a large trim has left behind: see datatype.Trees.Trim
	stepIndexes taskKind = 'x' // builds and drops the search indexes of a database
)

// taskOutcome indicates how a task continues after a step.
type taskOutcome uint8

const (
	taskDone      taskOutcome = iota
	taskContinues             // it is queued behind the keys that have expired so far
	taskPaused                // it cannot work now, and is tried again after taskBackoff
)

// taskBackoff is in milliseconds.
const taskBackoff = 1000

// taskQueue stores tasks as empty strings in keyspace.SystemDB that expire when the task is due:
//
//	kind 1 | space 4 | key -> nothing
//
// The expiry table thus orders tasks among the keys that expire, so that neither starves the other, and whatever makes
// the leader sweep also makes it run tasks. SystemDB is swept even while the cluster follows a Redis. The queue must
// not use Txn.Lookup, which would delete a task that is due.
type taskQueue struct{ tx *Txn }

// add queues a task for the current database, unless it is queued already.
func (q taskQueue) add(kind taskKind, key []byte) {
	rowKey := task{
		kind:  kind,
		space: q.tx.space(),
		key:   key,
	}.rowKey()
	defer q.tx.Use(q.tx.Use(keyspace.SystemDB))
	if q.tx.findKey(rowKey) == nil {
		q.put(rowKey, 0)
	}
}

// run does a step of a task that is due, in the database of that task, and then queues it again or deletes it.
func (q taskQueue) run(t task, step func() taskOutcome) {
	tx := q.tx
	defer tx.Use(tx.db)
	outcome := taskDone
	if db := tx.ks.NumberOf(t.space); db >= 0 {
		tx.Use(db)
		outcome = step()
	} else if tx.ks.BySpace(t.space) != nil { // the database is staged
		outcome = taskPaused
	}
	tx.Use(keyspace.SystemDB)
	rowKey := t.rowKey()
	tx.putRow(rowKey, Row{}) // replacing the expired row would count it as an expired key
	switch outcome {
	case taskContinues:
		q.put(rowKey, 0)
	case taskPaused:
		q.put(rowKey, taskBackoff)
	}
}

func (q taskQueue) put(rowKey []byte, delay int64) {
	q.tx.putRow(rowKey, Row{
		Kind:     String,
		ExpireAt: max(q.tx.Now()+delay, 1),
	})
}

func (t task) rowKey() []byte {
	return append(binary.BigEndian.AppendUint32([]byte{byte(t.kind)}, t.space), t.key...)
}

// taskAt returns the task that a key of a database stands for, or the zero value.
func taskAt(db int, key []byte) task {
	if db != keyspace.SystemDB {
		return task{}
	}
	kind := taskKind(key[0])
	if kind != freeGarbage && kind != stepIndexes {
		return task{}
	}
	return task{
		kind:  kind,
		space: binary.BigEndian.Uint32(key[1:]),
		key:   key[1+4:],
	}
}

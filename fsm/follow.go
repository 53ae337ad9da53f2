package fsm

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/resp"
)

// A cluster that follows a Redis server executes what that server has executed, and nothing else changes its keys. In
// particular they neither expire nor are evicted: the source tells when they have. A full copy of the source is loaded
// into staged databases, which no client sees until they replace all others at once. See docs/adr/0026-following.md.

// Following is the part of the Settings that is about following. It has a row of its own:
//
//	active 1 | number of staged databases 1 | each with its length 1 | record
type Following struct {
	Active bool
	// Record says whom the cluster follows, or has followed, and how far. The machine does not interpret it.
	Record string
	staged *stagedDatabases // nil: no copy is being loaded
}

// stagedDatabases are those of clients, and then that of the libraries. They never change, so that a copy of the keyspace
// may share them.
type stagedDatabases [Databases + 1]database

// replacedBy returns the database that a staged one will replace.
func replacedBy(staged int) int {
	if staged == Databases {
		return librariesDB
	}
	return staged
}

// stagedDBs returns the staged databases, if there are any.
func (ks *keyspace) stagedDBs() []database {
	if staged := ks.settings.Following.staged; staged != nil {
		return staged[:]
	}
	return nil
}

// stagedBySpace returns the staged database with a space, which the caller may change, or nil.
func (ks *keyspace) stagedBySpace(space uint32) *database {
	i := slices.IndexFunc(ks.stagedDBs(), func(d database) bool { return d.space == space })
	if i < 0 {
		return nil
	}
	staged := *ks.settings.Following.staged
	ks.settings.Following.staged = &staged
	return &staged[i]
}

// everyDB returns all databases that may have rows: the internal and the staged ones, too.
func (ks *keyspace) everyDB() []database { return slices.Concat(ks.dbs[:], ks.stagedDBs()) }

func (f *Following) encode() []byte {
	b := []byte{0, 0}
	if f.Active {
		b[0] = 1
	}
	if f.staged != nil {
		b[1] = byte(len(f.staged))
		for i := range f.staged {
			d := f.staged[i].encode()
			b = append(append(b, byte(len(d))), d...)
		}
	}
	return append(b, f.Record...)
}

// sum returns what following adds to the hash of the state: nothing in a cluster that never did.
func (f *Following) sum() uint64 {
	if *f == (Following{}) {
		return 0
	}
	return xxhash.Sum64(f.encode())
}

var errFollowing = errors.New("the row about following is damaged")

func readFollowing(r pebble.Reader) (f Following, err error) {
	b, err := readMeta(r, metaFollowing)
	if err != nil || b == nil {
		return f, err
	}
	if len(b) < 2 || b[1] != 0 && int(b[1]) != len(stagedDatabases{}) {
		return f, errFollowing
	}
	if f.Active = b[0] != 0; b[1] != 0 {
		f.staged = new(stagedDatabases)
	}
	count, rest := int(b[1]), b[2:]
	for i := range count {
		size, n := binary.Uvarint(rest)
		if n != 1 || int(size) >= len(rest) {
			return f, errFollowing
		}
		if f.staged[i], err = decodeDatabase(rest[1 : 1+size]); err != nil {
			return f, err
		}
		rest = rest[1+size:]
	}
	f.Record = string(rest)
	return f, nil
}

// Following returns whether the cluster follows a server.
func (tx *Txn) Following() Following { return tx.ks.settings.Following }

// SetFollowing changes whether the cluster follows a server, and the record of that.
func (tx *Txn) SetFollowing(active bool, record string) {
	if !tx.write {
		tx.Fail(errWriteInRead)
		return
	}
	tx.ks.settings.Following.Active, tx.ks.settings.Following.Record = active, record
}

// forgetFollowing ends following, and leaves no record.
func (tx *Txn) forgetFollowing() {
	tx.DropStaged()
	tx.ks.settings.Following = Following{}
}

// RefusesWrites reports whether keys must not be changed, since they are those of a server that the cluster follows.
func (tx *Txn) RefusesWrites() bool { return tx.ks.settings.Following.Active && !tx.replays }

// Replays reports whether a server that the cluster follows has executed the present command.
func (tx *Txn) Replays() bool { return tx.replays }

// InTransaction reports whether the call is one of several that happen as a whole or not at all.
func (tx *Txn) InTransaction() bool { return tx.unit.together }

// ExpiredUntil returns the latest expiry time that has passed. For the commands of a server that the cluster follows none
// has: they found the keys that they found, however late they arrive here.
func (tx *Txn) ExpiredUntil() int64 {
	if tx.replays {
		return 0
	}
	return tx.now
}

// keepsExpired reports whether expired keys stay in a database until the server that the cluster follows deletes them.
func (ks *keyspace) keepsExpired(db int) bool { return ks.settings.Following.Active && db < Databases }

// Stage begins with empty staged databases.
func (tx *Txn) Stage() {
	tx.DropStaged()
	staged := new(stagedDatabases)
	if lastSpace-tx.ks.nextSpace < uint32(len(staged)) {
		tx.Fail(errors.New("no space numbers left"))
		return
	}
	for i := range staged {
		staged[i].space = tx.ks.nextSpace
		tx.ks.nextSpace++
	}
	tx.ks.settings.Following.staged = staged
}

// DropStaged deletes the staged databases, if there are any.
func (tx *Txn) DropStaged() {
	for _, d := range tx.ks.stagedDBs() {
		if d.keys != 0 {
			tx.changes.dropSpace(d.space)
		}
	}
	tx.ks.settings.Following.staged = nil
}

// StagedKeys returns the number of keys in the staged databases, and in those that they will replace.
func (tx *Txn) StagedKeys() (staged, present int64) {
	for db, d := range tx.ks.stagedDBs()[:Databases] {
		staged, present = staged+d.keys, present+tx.ks.dbs[db].keys
	}
	return staged, present
}

// SwitchToStaged replaces all keys and libraries by the staged ones.
func (tx *Txn) SwitchToStaged() {
	tx.swapStaged()
	tx.DropStaged()
	for db := range Databases {
		tx.noteReplaced(db)
	}
}

func (tx *Txn) swapStaged() {
	staged := *tx.ks.settings.Following.staged
	for i := range staged {
		db := &tx.ks.dbs[replacedBy(i)]
		staged[i], *db = *db, staged[i]
	}
	tx.ks.settings.Following.staged = &staged
}

// Replay runs commands of the server that the cluster follows. They work on the staged databases if there are any, and
// nobody is notified of their changes then.
func (tx *Txn) Replay(run func()) {
	tx.replays, tx.passesHold = true, true
	defer func() { tx.replays, tx.passesHold = false, false }()
	defer tx.Use(tx.db)
	if tx.ks.stagedDBs() == nil {
		run()
		return
	}
	events := tx.ks.settings.Events
	tx.ks.settings.Events = 0
	tx.swapStaged()
	run() // after a panic the unit is undone
	tx.swapStaged()
	tx.ks.settings.Events = events
}

// Try is an Attempt that may exceed the bounds of the unit, or panic. It is undone then, and the result is the error that
// the unit would have got. The call should do little more afterwards.
func (tx *Txn) Try(run func()) (failure resp.Reply) {
	defer func() {
		if cause := recover(); cause != nil {
			tx.NotePanic(cause)
		}
		if failure, tx.unit.failure = tx.unit.failure, (resp.Reply{}); failure.IsError() {
			tx.costMax = 0
		}
	}()
	tx.Attempt(func() bool {
		run()
		return !tx.unit.failure.IsError()
	})
	return failure
}

// FillsEntry reports whether the call has done so much that the entry is full with it. One that can leave work for
// another entry should do so.
func (tx *Txn) FillsEntry() bool {
	return tx.entryCost+tx.cost >= entryCostMax || tx.entryBytes+tx.changes.held >= entryBytesMax
}

// ExpectNew says that the current database has never had a key, which saves looking for it in the engine. If that is
// wrong, the counters of the database are wrong from then on.
func (tx *Txn) ExpectNew(key []byte) {
	if space, hash := tx.space(), keyHash(key); !isInternal(key) && tx.changes.find(space, hash, key) == nil {
		tx.changes.add(newEntry(space, hash, key), rowInfo{})
	}
}

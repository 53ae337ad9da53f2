package keyspace

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2"
)

// Following indicates whether the cluster replicates from a Redis server. It has its own row:
//
//	active (1 byte) | number of staged databases (1 byte) | for each: length (1 byte), database | record
type Following struct {
	Active bool
	// Record names the server that the cluster follows or has followed, and the offset. It is opaque here.
	Record string
	staged *stagedDatabases // nil: no copy is being loaded
}

// stagedDatabases receive a full copy of the followed server. The client databases come first, followed by the library
// database. The array is immutable, so that copies of a State can share it.
type stagedDatabases [Databases + 1]Database

// replacedBy returns the database that a staged one will replace.
func replacedBy(staged int) int {
	if staged == Databases {
		return LibrariesDB
	}
	return staged
}

// StagedDBs returns the staged databases, if there are any.
func (ks *State) StagedDBs() []Database {
	if staged := ks.Settings.Following.staged; staged != nil {
		return staged[:]
	}
	return nil
}

// stagedBySpace returns the staged database with a space, which the caller may change, or nil.
func (ks *State) stagedBySpace(space uint32) *Database {
	i := slices.IndexFunc(ks.StagedDBs(), func(d Database) bool { return d.Space == space })
	if i < 0 {
		return nil
	}
	staged := *ks.Settings.Following.staged
	ks.Settings.Following.staged = &staged
	return &staged[i]
}

// everyDB returns all databases that may contain rows, including internal and staged ones.
func (ks *State) everyDB() []Database {
	return slices.Concat(ks.DBs[:PopDB], ks.StagedDBs(), ks.DBs[PopDB:]) // digests depend on the positions
}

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

// sum returns f's contribution to the state hash. It is 0 if the cluster has never followed a server.
func (f *Following) sum() uint64 {
	if *f == (Following{}) {
		return 0
	}
	return xxhash.Sum64(f.encode())
}

var errFollowing = errors.New("the meta row of the followed server is damaged")

func readFollowing(r pebble.Reader) (f Following, err error) {
	b, err := readMeta(r, metaFollowing)
	if err != nil || b == nil {
		return f, err
	}
	if len(b) < 2 || b[1] != 0 && int(b[1]) != len(stagedDatabases{}) {
		return f, errFollowing
	}
	f.Active = b[0] != 0
	if b[1] != 0 {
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

// KeepsExpired reports whether a database retains expired keys. It does so while the shard is suspended, and while the
// cluster follows a server, which is then responsible for deleting them.
func (ks *State) KeepsExpired(db int) bool {
	return db < Databases && (ks.Settings.Following.Active || ks.ownership != nil && ks.ownership.Suspended)
}

// errNoSpaces is the error after two billion FLUSHDBs, when all space numbers are used.
var errNoSpaces = errors.New("no space numbers left")

// Stage creates empty staged databases. There must be none.
func (ks *State) Stage() error {
	staged := new(stagedDatabases)
	if lastSpace-ks.nextSpace < uint32(len(staged)) {
		return errNoSpaces
	}
	for i := range staged {
		staged[i].Space = ks.nextSpace
		ks.nextSpace++
	}
	ks.Settings.Following.staged = staged
	return nil
}

// Unstage forgets the staged databases, and calls drop with the space of each one that has rows.
func (ks *State) Unstage(drop func(space uint32)) {
	for _, d := range ks.StagedDBs() {
		if d.Keys != 0 {
			drop(d.Space)
		}
	}
	ks.Settings.Following.staged = nil
}

// SwapStaged exchanges the staged databases with those that they will replace. It panics if there are none: see Stage.
func (ks *State) SwapStaged() {
	staged := *ks.Settings.Following.staged
	for i := range staged {
		db := &ks.DBs[replacedBy(i)]
		staged[i], *db = *db, staged[i]
	}
	ks.Settings.Following.staged = &staged
}

// StagedKeys returns the number of keys in the staged databases, and in those that they will replace. It panics if
// there are none: see Stage.
func (ks *State) StagedKeys() (staged, present int64) {
	for db, d := range ks.StagedDBs()[:Databases] {
		staged, present = staged+d.Keys, present+ks.DBs[db].Keys
	}
	return staged, present
}

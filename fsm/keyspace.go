package fsm

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Databases is the number of logical databases that clients can select.
const Databases = 16

// SessionDB is an internal database for sessions. Clients cannot select it, and FLUSHALL does not empty it.
// More internal databases follow in scripts.go and users.go. allDatabases counts all of them.
const (
	SessionDB    = Databases
	allDatabases = Databases + 4
)

// lastSpace is the last space that a FLUSHDB can assign. Above it are the first spaces of the internal
// databases.
const lastSpace = pageBit - 5

// database describes one logical database. Its keys live in a physical keyspace, the space. FLUSHDB gives
// the database a new space and deletes the old one as a range. SWAPDB exchanges the spaces of two databases.
// A space is never used twice.
type database struct {
	space   uint32
	keys    int64  // rows, including expired ones that are not deleted yet
	expires int64  // rows with an expiry time
	sum     uint64 // sum of rowSum over all rows
	bytes   int64  // sum of Row.bytes over all rows
	// unfinished is how many of the rows are Unfinished. All of them have an expiry time.
	unfinished int64
	timed      int64 // hashes with fields that expire
}

// visible returns how many rows clients see, and how many of these have an expiry time.
func (d *database) visible() (keys, expires int64) {
	return d.keys - d.unfinished, d.expires - d.unfinished
}

const databaseSize = 4 + 8 + 8 + 8 + 8

func (d *database) encode() []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, databaseSize), d.space)
	b = binary.BigEndian.AppendUint64(b, uint64(d.keys))
	b = binary.BigEndian.AppendUint64(b, uint64(d.expires))
	b = binary.BigEndian.AppendUint64(b, d.sum)
	b = binary.BigEndian.AppendUint64(b, uint64(d.bytes))
	if d.unfinished != 0 || d.timed != 0 { // builds of the first version know neither these rows nor these fields
		b = binary.BigEndian.AppendUint64(b, uint64(d.unfinished))
	}
	if d.timed != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(d.timed))
	}
	return b
}

func decodeDatabase(b []byte) (database, error) {
	more := [2]int64{}
	for i := range more {
		if at := databaseSize + 8*i; len(b) >= at+8 {
			more[i] = int64(binary.BigEndian.Uint64(b[at:]))
		}
	}
	if n := len(b) - databaseSize; n != 0 && n != 8 && n != 16 {
		return database{}, fmt.Errorf("database row of %d bytes, want %d", len(b), databaseSize)
	}
	return database{
		unfinished: more[0],
		timed:      more[1],
		space:      binary.BigEndian.Uint32(b),
		keys:       int64(binary.BigEndian.Uint64(b[4:])),
		expires:    int64(binary.BigEndian.Uint64(b[12:])),
		sum:        binary.BigEndian.Uint64(b[20:]),
		bytes:      int64(binary.BigEndian.Uint64(b[28:])),
	}, nil
}

// keyspace is the state apart from the rows: all databases, the next free space, the highest version and the
// settings.
type keyspace struct {
	dbs       [allDatabases]database
	nextSpace uint32
	version   uint64 // see nextVersion
	settings  Settings
	users     uint64 // version of the users: see users.go; stored as the version of a row
	metaSum   uint64 // hash of Machine.Meta, which is stored by itself
	ahead     int64  // see Txn.ToClock
}

// freshKeyspace returns the keyspace before the first entry.
func freshKeyspace() keyspace {
	ks := keyspace{nextSpace: Databases, settings: Settings{Packing: DefaultPacking}}
	for i := range Databases {
		ks.dbs[i].space = uint32(i)
	}
	ks.dbs[usersDB].space = lastSpace + 1
	ks.dbs[SessionDB].space, ks.dbs[scriptsDB].space, ks.dbs[librariesDB].space = lastSpace+2, lastSpace+3, lastSpace+4
	return ks
}

// nextVersion returns the version of a row that the entry with this index writes. It is the index or, if
// that was used before, one more than the highest version. So versions grow with every change, even within
// an entry and when a key is deleted and created again. The holders of a lock can be ordered by them.
func (ks *keyspace) nextVersion(index uint64) uint64 {
	ks.version = max(ks.version+1, index)
	return ks.version
}

// lostVersions is more than what a cluster changes in a second.
const lostVersions = 1 << 30

// beginTerm is called before the first entry of a leader. If the nodes sync their logs late, a power failure may have taken
// changes, and their versions must not be given to others.
func (ks *keyspace) beginTerm() {
	if ks.settings.Fsync != FsyncDefault { // a failure may also have taken the change to always
		ks.version += lostVersions
	}
}

// forgottenVersions is more than what a cluster changes between a backup and its loss: a million a second for seven weeks.
const forgottenVersions = 1 << 42

// bySpace returns the database with a space, or nil.
func (ks *keyspace) bySpace(space uint32) *database {
	for i := range ks.dbs {
		if ks.dbs[i].space == space {
			return &ks.dbs[i]
		}
	}
	return ks.stagedBySpace(space)
}

// numberOf returns the database of clients that has a space, or -1.
func (ks *keyspace) numberOf(space uint32) int {
	return slices.IndexFunc(ks.dbs[:Databases], func(d database) bool { return d.space == space })
}

// keys returns the number of keys in all databases.
func (ks *keyspace) keys() (n int64) {
	for i := range ks.dbs {
		n += ks.dbs[i].keys
	}
	for _, d := range ks.stagedDBs() {
		n += d.keys
	}
	return n
}

// writeTo adds the rows that differ from old to a batch.
func (ks *keyspace) writeTo(b *pebble.Batch, old *keyspace) error {
	for i := range ks.dbs {
		if ks.dbs[i] == old.dbs[i] {
			continue
		}
		if err := b.Set(metaDB(i), ks.dbs[i].encode(), nil); err != nil {
			return err
		}
	}
	if ks.settings != old.settings {
		if err := b.Set(metaSettings, ks.settings.encode(), nil); err != nil {
			return err
		}
	}
	if ks.version != old.version {
		if err := b.Set(metaVersion, binary.BigEndian.AppendUint64(nil, ks.version), nil); err != nil {
			return err
		}
	}
	if ks.settings.Version != old.settings.Version {
		if err := b.Set(metaCluster, binary.BigEndian.AppendUint32(nil, ks.settings.Version), nil); err != nil {
			return err
		}
	}
	if ks.settings.UnitMB != old.settings.UnitMB {
		if err := b.Set(metaUnitMB, binary.BigEndian.AppendUint32(nil, ks.settings.UnitMB), nil); err != nil {
			return err
		}
	}
	if ks.settings.Fsync != old.settings.Fsync {
		if err := b.Set(metaFsync, binary.BigEndian.AppendUint32(nil, uint32(ks.settings.Fsync)), nil); err != nil {
			return err
		}
	}
	if ks.settings.Following != old.settings.Following {
		if err := b.Set(metaFollowing, ks.settings.Following.encode(), nil); err != nil {
			return err
		}
	}
	if ks.ahead != old.ahead {
		if err := b.Set(metaAhead, binary.BigEndian.AppendUint64(nil, uint64(ks.ahead)), nil); err != nil {
			return err
		}
	}
	if ks.nextSpace == old.nextSpace {
		return nil
	}
	return b.Set(metaSpaces, binary.BigEndian.AppendUint32(nil, ks.nextSpace), nil)
}

// readKeyspace returns the stored keyspace. Databases that were never written are as in freshKeyspace.
func readKeyspace(r pebble.Reader) (keyspace, error) {
	ks := freshKeyspace()
	for i := range ks.dbs {
		b, err := readMeta(r, metaDB(i))
		if err != nil {
			return ks, err
		}
		if b == nil {
			continue
		}
		if ks.dbs[i], err = decodeDatabase(b); err != nil {
			return ks, err
		}
	}
	var err error
	if ks.settings, err = readSettings(r); err != nil {
		return ks, err
	}
	if ks.version, err = readWide(r, metaVersion); err != nil {
		return ks, err
	}
	ahead, err := readWide(r, metaAhead)
	if err != nil {
		return ks, err
	}
	ks.ahead = int64(ahead)
	if ks.settings.Version, err = readNumber(r, metaCluster, 0); err != nil {
		return ks, err
	}
	if ks.settings.UnitMB, err = readNumber(r, metaUnitMB, 0); err != nil {
		return ks, err
	}
	fsync, err := readNumber(r, metaFsync, 0)
	if err != nil {
		return ks, err
	}
	ks.settings.Fsync = Fsync(fsync)
	if ks.settings.Following, err = readFollowing(r); err != nil {
		return ks, err
	}
	ks.nextSpace, err = readNumber(r, metaSpaces, ks.nextSpace)
	return ks, err
}

// readNumber returns the number in a row of the meta table, or the default if there is no such row.
func readNumber(r pebble.Reader, name []byte, missing uint32) (uint32, error) {
	b, err := readMeta(r, name)
	if err != nil || b == nil {
		return missing, err
	}
	if len(b) != 4 {
		return 0, fmt.Errorf("meta row %q has %d bytes, want 4", name, len(b))
	}
	return binary.BigEndian.Uint32(b), nil
}

// readWide is readNumber for a row of 8 bytes, which is 0 if it is missing.
func readWide(r pebble.Reader, name []byte) (uint64, error) {
	b, err := readMeta(r, name)
	if err != nil || b == nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("meta row %q has %d bytes, want 8", name, len(b))
	}
	return binary.BigEndian.Uint64(b), nil
}

// count adds (sign +1) or subtracts (-1) a row. The sum wraps around.
func (d *database) count(row rowInfo, sign int64) {
	if row.exists {
		d.keys += sign
		d.sum += uint64(sign) * row.sum
		d.bytes += sign * row.bytes
	}
	if row.expireAt != 0 {
		d.expires += sign
	}
	if row.unfinished {
		d.unfinished += sign
	}
	if row.fieldsDue != 0 {
		d.timed += sign
	}
}

package keyspace

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/datatype"
)

// Databases is the number of logical databases that clients can select.
const Databases = 16

// The internal databases are numbered after the client databases. Clients cannot select them, and FLUSHALL does not
// empty them. Package catalog defines their row formats.
const (
	SessionDB    = Databases
	ScriptsDB    = Databases + 1
	LibrariesDB  = Databases + 2
	SystemDB     = Databases + 3 // ACL users, the lock on keys, and the queue of background tasks
	PopDB        = Databases + 4 // the outcomes of routed pops, which are not part of the data set
	AllDatabases = Databases + 5
)

// lastSpace is the limit of the spaces that a FLUSHDB can assign. The first spaces of the internal databases begin
// there.
const lastSpace = layout.PageBit - 5

// Database describes one logical database. Its keys live in a physical keyspace, the space. FLUSHDB gives
// the database a new space and deletes the old one as a range. SWAPDB exchanges the spaces of two databases.
// A space is never used twice.
type Database struct {
	Space   uint32
	Keys    int64  // rows, including expired ones that are not deleted yet
	Expires int64  // rows with an expiry time
	Sum     uint64 // sum of layout.RowSum over all rows
	Bytes   int64  // sum of layout.DataBytes over all rows
	// System is how many of the rows are System. All of them have an expiry time.
	System    int64
	Timed     int64  // hashes with fields that expire
	Arrived   uint64 // minimum key version, overriding lower row versions: see State.BumpVersions
	IndexRows int64  // how many of the System rows belong to search indexes
}

// Visible returns how many rows clients see, and how many of these have an expiry time.
func (d *Database) Visible() (keys, expires int64) {
	return d.Keys - d.System, d.Expires - d.System
}

// VersionOf returns a row's client-visible version.
func (d *Database) VersionOf(row *datatype.Row) uint64 { return max(row.Version, d.Arrived) }

// A database is encoded as its space followed by its other fields, 8 bytes each. Trailing zeros are trimmed down to
// databaseSize, because older releases only understand the shorter form.
const databaseSize = 4 + 8 + 8 + 8 + 8

func (d *Database) encode() []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, databaseSize+4*8), d.Space)
	for _, n := range []int64{
		d.Keys, d.Expires, int64(d.Sum), d.Bytes, d.System, d.Timed, int64(d.Arrived), d.IndexRows,
	} {
		b = binary.BigEndian.AppendUint64(b, uint64(n))
	}
	for len(b) > databaseSize && binary.BigEndian.Uint64(b[len(b)-8:]) == 0 {
		b = b[:len(b)-8]
	}
	return b
}

func decodeDatabase(b []byte) (Database, error) {
	var n [8]int64
	if len(b) < databaseSize || len(b) > 4+8*len(n) || len(b)%8 != 4 {
		return Database{}, fmt.Errorf("database row of %d bytes, want %d", len(b), databaseSize)
	}
	for i := range len(b) / 8 {
		n[i] = int64(binary.BigEndian.Uint64(b[4+8*i:]))
	}
	return Database{
		Space:     binary.BigEndian.Uint32(b),
		Keys:      n[0],
		Expires:   n[1],
		Sum:       uint64(n[2]),
		Bytes:     n[3],
		System:    n[4],
		Timed:     n[5],
		Arrived:   uint64(n[6]),
		IndexRows: n[7],
	}, nil
}

// State is the state apart from the rows: all databases, the next free space, the highest version and the
// settings.
type State struct {
	DBs [AllDatabases]Database
	Globals
}

// Globals is the part of a State that belongs to no single database.
type Globals struct {
	nextSpace uint32
	Version   uint64 // the highest version of a row: see NextVersion
	Settings  Settings
	Users     uint64 // version of the ACL users; stored as the version of a row
	MetaSum   uint64 // hash of the caller's meta data, which has its own row
	Ahead     int64  // milliseconds by which log time is ahead of the time of day
	Timestamp int64  // the last time of the log that a write was given, in microseconds
	Removed   uint64 // from gate.WatchedAbsence on, no row with a higher version has been removed
	Traps     *Traps

	ownership    *Ownership // nil: sharding is off
	ownershipSum uint64     // the hash of ownership
	Hidden       Size       // the spread keys whose slots are not served
}

// freshKeyspace returns the keyspace before the first entry.
func freshKeyspace() State {
	ks := State{Globals: Globals{nextSpace: Databases, Settings: Settings{Packing: datatype.DefaultPacking}}}
	for i := range Databases {
		ks.DBs[i].Space = uint32(i)
	}
	ks.DBs[SystemDB].Space = lastSpace + 1
	ks.DBs[SessionDB].Space = lastSpace + 2
	ks.DBs[ScriptsDB].Space = lastSpace + 3
	ks.DBs[LibrariesDB].Space = lastSpace + 4
	ks.DBs[PopDB].Space = lastSpace
	return ks
}

// BySpace returns the database that has a space, or nil. The database may be internal or staged.
func (ks *State) BySpace(space uint32) *Database {
	for i := range ks.DBs {
		if ks.DBs[i].Space == space {
			return &ks.DBs[i]
		}
	}
	return ks.stagedBySpace(space)
}

// NumberOf returns the number of the client database that has a space, or -1.
func (ks *State) NumberOf(space uint32) int {
	return slices.IndexFunc(ks.DBs[:Databases], func(d Database) bool { return d.Space == space })
}

// Keys returns the number of keys in all databases.
func (ks *State) Keys() (n int64) {
	for i := range ks.DBs {
		n += ks.DBs[i].Keys
	}
	for _, d := range ks.StagedDBs() {
		n += d.Keys
	}
	return n
}

// WriteChanges adds the rows of the meta table that differ from those of old to a batch.
func (ks *State) WriteChanges(b *pebble.Batch, old *State) (err error) {
	set := func(changed bool, name, value []byte) {
		if changed {
			err = errors.Join(err, b.Set(name, value, nil))
		}
	}
	for i := range ks.DBs {
		if ks.DBs[i] != old.DBs[i] {
			set(true, metaDB(i), ks.DBs[i].encode())
		}
	}
	now := &ks.Settings
	before := &old.Settings
	order := binary.BigEndian
	set(*now != *before, metaSettings, now.encode())
	set(ks.Version != old.Version, metaVersion, order.AppendUint64(nil, ks.Version))
	set(now.Version != before.Version, metaCluster, order.AppendUint32(nil, now.Version))
	set(now.UnitMB != before.UnitMB, metaUnitMB, order.AppendUint32(nil, now.UnitMB))
	set(now.Fsync != before.Fsync, metaFsync, order.AppendUint32(nil, uint32(now.Fsync)))
	set(now.Chosen != before.Chosen, metaChosen, order.AppendUint32(nil, now.Chosen))
	if now.Approximates != before.Approximates {
		set(true, metaApproximates, encodeFlag(now.Approximates))
	}
	if last := now.LastMessage; last != before.LastMessage {
		set(true, metaLastMessage, order.AppendUint64(nil, last))
	}
	if now.Limits != before.Limits {
		set(true, metaLimits, []byte(now.Limits))
	}
	if now.Replication != before.Replication {
		set(true, metaReplication, now.Replication.Encode())
	}
	if now.Startup != before.Startup {
		set(true, metaStartup, now.Startup.Encoded())
	}
	set(now.Following != before.Following, metaFollowing, now.Following.encode())
	set(ks.Ahead != old.Ahead, metaAhead, order.AppendUint64(nil, uint64(ks.Ahead)))
	set(ks.Timestamp != old.Timestamp, metaTimestamp, order.AppendUint64(nil, uint64(ks.Timestamp)))
	set(ks.Removed != old.Removed, metaRemoved, order.AppendUint64(nil, ks.Removed))
	set(ks.Traps != old.Traps, metaTraps, ks.Traps.orEmpty().encoded)
	if ks.ownership != old.ownership || ks.Hidden != old.Hidden {
		set(ks.ownershipSum != old.ownershipSum, metaOwnership, ks.ownership.encode())
		set(true, metaHidden, ks.Hidden.encode())
	}
	set(ks.nextSpace != old.nextSpace, metaSpaces, order.AppendUint32(nil, ks.nextSpace))
	return err
}

// Read returns the stored keyspace. Databases that were never written are as in freshKeyspace.
func Read(r pebble.Reader) (State, error) {
	ks := freshKeyspace()
	for i := range ks.DBs {
		b, err := readMeta(r, metaDB(i))
		if err != nil {
			return ks, err
		}
		if b == nil {
			continue
		}
		if ks.DBs[i], err = decodeDatabase(b); err != nil {
			return ks, err
		}
	}
	var err error
	if ks.Settings, err = readSettings(r); err != nil {
		return ks, err
	}
	if ks.Settings.Following, err = readFollowing(r); err != nil {
		return ks, err
	}
	if ks.Settings.Limits, err = readDatabaseLimits(r); err != nil {
		return ks, err
	}
	if ks.Settings.Replication, err = readReplication(r); err != nil {
		return ks, err
	}
	if ks.Traps, err = readTraps(r); err != nil {
		return ks, err
	}
	record, err := readMeta(r, metaStartup)
	if err != nil {
		return ks, err
	}
	s := &ks.Settings
	s.Startup = startup.Store(record)
	approximates := uint32(0)
	err = cmp.Or(readNumber(r, metaVersion, &ks.Version), readNumber(r, metaAhead, &ks.Ahead),
		readNumber(r, metaTimestamp, &ks.Timestamp), readNumber(r, metaLastMessage, &s.LastMessage),
		readNumber(r, metaCluster, &s.Version), readNumber(r, metaUnitMB, &s.UnitMB),
		readNumber(r, metaChosen, &s.Chosen), readNumber(r, metaApproximates, &approximates),
		readNumber(r, metaFsync, (*uint32)(&s.Fsync)), readNumber(r, metaSpaces, &ks.nextSpace),
		readNumber(r, metaRemoved, &ks.Removed), ks.readShard(r))
	s.Approximates = approximates != 0
	return ks, err
}

func encodeFlag(set bool) []byte {
	if set {
		return []byte{0, 0, 0, 1}
	}
	return make([]byte, 4)
}

// readNumber reads a row of the meta table into n. It leaves n unchanged if there is no such row.
func readNumber[N uint32 | uint64 | int64](r pebble.Reader, name []byte, n *N) error {
	b, err := readMeta(r, name)
	if err != nil || b == nil {
		return err
	}
	if len(b) != binary.Size(n) {
		return fmt.Errorf("meta row %q has %d bytes, want %d", name, len(b), binary.Size(n))
	}
	_, err = binary.Decode(b, binary.BigEndian, n)
	return err
}

// Count adds (sign +1) or subtracts (-1) a row. The sum wraps around.
func (d *Database) Count(row layout.RowInfo, sign int64) { d.count(&row, sign) }

// Replace counts one row in place of another.
func (d *Database) Replace(before, after *layout.RowInfo) {
	d.count(before, -1)
	d.count(after, +1)
}

func (d *Database) count(row *layout.RowInfo, sign int64) {
	if row.Exists {
		d.Keys += sign
		d.Sum += uint64(sign) * row.Sum
		d.Bytes += sign * row.Bytes
	}
	if row.ExpireAt != 0 {
		d.Expires += sign
	}
	if row.System {
		d.System += sign
	}
	if row.FieldsDue != 0 {
		d.Timed += sign
	}
}

// Bytes returns the size of the data set: see layout.DataBytes.
func (ks *State) Bytes() (n int64) {
	for i := range ks.DBs[:PopDB] { // a pop must free memory
		n += ks.DBs[i].Bytes
	}
	for _, d := range ks.StagedDBs() {
		n += d.Bytes
	}
	return n
}

// Renew makes a database empty by giving it a new space. The caller deletes the rows of the old space.
func (ks *State) Renew(db int) error {
	if ks.nextSpace == lastSpace {
		return errNoSpaces
	}
	ks.DBs[db] = Database{Space: ks.nextSpace}
	ks.nextSpace++
	return nil
}

// FieldsExpire reports whether a hash of any database has a field with an expiry time.
func (ks *State) FieldsExpire() bool {
	return slices.ContainsFunc(ks.DBs[:Databases], func(d Database) bool { return d.Timed > 0 })
}

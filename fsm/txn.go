package fsm

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
)

// Txn is the keyspace as one command sees it. A command must not use it after it has returned, nor in
// another goroutine.
//
// Methods return no errors. The first error is recorded, lookups find nothing from then on, and the machine
// discards the replies.
type Txn struct {
	m       *Machine
	ks      *keyspace
	changes *changeSet // nil in a read

	db    int
	write bool // the call may change the state
	now   int64
	// logTime is the time of the last entry. A key that expires later must not be shown as missing before
	// the log has reached its expiry time. needsLogTime is set when a read has met such a key.
	logTime      int64
	needsLogTime bool
	err          error

	// The entry that is being applied.
	index, seed   uint64
	collections   uint64 // collections that got an id
	writes        uint64 // writing calls so far, including this one
	decoder       decoder
	lasting       []byte  // see lastingArgument
	meta          []byte  // Entry.Meta since the last publish; nil: unchanged
	effects       Effects // since the last publish
	wantsMessages bool    // the observer wants messages

	countsLookups  bool      // see CountLookups
	notifiesMisses bool      // see CountLookups
	aside          bool      // see Call
	keyMisses      []Message // see Request.KeyMisses
	lookups        [2]uint64 // see Machine.lookups

	unit                  unit
	entryCost, entryBytes int64 // of the entry's units so far: see entryIsFull
	heldByReads           int64 // bytes of strings in the replies to reads of a request with writes: see holdText

	cost, overlayCost int64 // see Cost
	costMax           int64 // what the call may cost; 0: there is no bound
	padding           int64 // zero bytes that the entry has added: see Pad
	changedSinceWalk  bool  // see costWalk

	random        uint64 // state of Rand
	seeded        bool
	scratch       []byte // for engine keys
	rows          []Row  // see keepRow
	pageKeyBuffer [pageKeySize]byte

	firstExpiries firstExpiries // as the writer sees it

	snapshot   *sharedSnapshot // see detach
	frozen     keyspace
	stored     storedEntries    // of the snapshot
	draft      *Draft           // what the transaction is for, or nil
	passesHold bool             // see respectHold
	replays    bool             // see Replay
	iter       *pebble.Iterator // of Apply or of the snapshot: see iterator
	iterWrites uint64           // Machine.engineWrites when iter was created

	requestContext
	userChanges []UserRow // since the last publish

	retry       bool // a read that must run again: see ensureWritten
	lastTry     bool // the read must not ask for another run
	nonBlocking bool // a read that asks for another run instead of waiting for the engine
	inScript    bool // see SetInScript
	leavesParts bool // see LookupLazy
	attempts    int  // see Attempt

	// See readAhead.
	waits       diskWaits
	slowDisk    bool  // calls of earlier entries had to wait for the disk
	prefetching bool  // the transaction reads ahead
	loadedBytes int64 // bytes of rows read from the engine
}

// requestContext is what the calls of a Request have in common. See the fields of Request.
type requestContext struct {
	caller  string
	checked uint64 // Request.Users
	client  uint64
	denied  []Denied
	noTouch bool
	onRead  func(key []byte, late bool)
	trace   Tracer
	call    int // index of the present call
	// abandoned is that of the Request.
	abandoned func() bool
}

func contextOf(req *Request) requestContext {
	return requestContext{caller: req.Caller, checked: req.Users, client: req.Client, noTouch: req.NoTouch,
		onRead: req.OnRead, trace: req.Trace, abandoned: req.Abandoned}
}

// begin prepares the transaction for a call.
func (tx *Txn) begin(c *Call) error {
	if c.DB < 0 || c.DB >= Databases || len(c.Args) == 0 {
		return fmt.Errorf("call of %d arguments on database %d", len(c.Args), c.DB)
	}
	tx.db, tx.seeded, tx.countsLookups, tx.notifiesMisses = c.DB, false, false, false
	tx.write, tx.aside = tx.changes != nil && !c.Read, c.Aside
	tx.cost, tx.overlayCost, tx.changedSinceWalk = 0, 0, false
	tx.costMax, tx.passesHold = 0, false
	if tx.changes == nil && !tx.prefetching {
		tx.costMax = attachedCostMax
	}
	if tx.write {
		tx.writes++
		if tx.Version() >= 2 {
			tx.costMax = max(1, unitCostMax-tx.unit.cost)
		}
	}
	tx.waits.calls++
	return nil
}

// Now returns the time of the call in milliseconds since 1970.
func (tx *Txn) Now() int64 { return tx.now }

// DB returns the logical database that the methods for keys use.
func (tx *Txn) DB() int { return tx.db }

// Use switches to another logical database and returns the previous one.
func (tx *Txn) Use(db int) int {
	old := tx.db
	tx.db = db
	return old
}

// Fail makes the machine discard the replies and return err. It is for errors that must never become a
// reply.
func (tx *Txn) Fail(err error) {
	if tx.err == nil {
		tx.err = err
	}
}

// Rand returns the next random number of a call. In a write it is the same on every node.
func (tx *Txn) Rand() uint64 {
	if !tx.seeded {
		if tx.write {
			tx.random = mix(tx.seed + mix(tx.index+mix(tx.writes)))
		} else {
			tx.random = tx.m.ownSeed(tx.logTime)
		}
		tx.seeded = true
	}
	tx.random += golden
	return mix(tx.random)
}

// ownSeed returns a seed for a call that only this node executes.
func (m *Machine) ownSeed(time int64) uint64 { return mix(uint64(time) + mix(m.ownSeeds.Add(1))) }

// golden is the step of SplitMix64: 2^64 divided by the golden ratio, rounded to an odd number.
const golden = 0x9e3779b97f4a7c15

// mix is the finisher of SplitMix64: every bit of x changes half of the bits of the result.
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// shorten limits the length of keys in error messages.
func shorten(key []byte) []byte { return key[:min(len(key), 64)] }

// space returns the space of the current database.
func (tx *Txn) space() uint32 { return tx.ks.dbs[tx.db].space }

// CanWrite reports whether the call may change the state. Otherwise it is a read.
func (tx *Txn) CanWrite() bool { return tx.write }

// InLog reports whether the call runs as part of a log entry, as a write or as a read between writes.
func (tx *Txn) InLog() bool { return tx.changes != nil }

// SetInScript marks the following calls as those of a script, which needs whole replies from LongReply.
func (tx *Txn) SetInScript(inScript bool) { tx.inScript = inScript }

// InScript reports whether a script has made the call.
func (tx *Txn) InScript() bool { return tx.inScript }

// Aborted reports whether the reply of the call will be discarded, because something has failed or the read
// will run again.
func (tx *Txn) Aborted() bool { return tx.err != nil || tx.needsLogTime || tx.retry }

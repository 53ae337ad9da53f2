package datatype

import (
	"io"

	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// Store is a data type's view of one logical database during one call. fsm.StoreOf returns a transaction's Store, and
// test/memstore provides an in-memory implementation.
//
// Methods do not return errors. A Store records the first failure and behaves as if it were empty from then on. Methods
// that enforce a limit abort the call by panicking; the state machine recovers and rolls the call back.
type Store interface {
	Rows
	Pages
	Meter
	Limits
	Clock
	Context
}

// Rows stores the rows of keys. Commands look rows up and pass them to the data type.
type Rows interface {
	// PutShared stores a row without copying its value. If the previous row of the key had other pages, they are
	// deleted.
	PutShared(key []byte, row Row)
	// Delete deletes a key with its pages, and reports whether the key existed.
	Delete(key []byte) bool
	// ReadPart returns the bytes of a string that a lookup has left on disk (see Row.IsInParts), from an offset to the
	// end of the stored part that contains it. They are valid until closer is closed. After an error, closer is nil.
	ReadPart(key []byte, row Row, from int64) (part []byte, closer io.Closer)
	// Fail records that stored bytes are damaged. The node stops instead of replying.
	Fail(err error)
}

// Pages stores the nodes of B+trees, and charges for each access. Data types use it through Trees.
type Pages interface {
	// NewCollection returns an id that no collection has had before.
	NewCollection() uint64
	// Page returns a page, or nil after an error.
	Page(collection, number uint64) btree.Node
	// ReadAhead implements btree.Pages.ReadAhead. It is not charged.
	ReadAhead(collection uint64, w btree.Walk)
	// SetPage stores a page, or deletes it if n is nil. It returns by how many bytes the collection has grown, modulo
	// 2^64.
	SetPage(collection, number uint64, n btree.Node) (grown uint64)
	// AddPage is SetPage for a new page that the call will not read again, so the page may leave memory at once.
	AddPage(collection, number uint64, n btree.Node) (grown uint64)
	// AddCount stores the branch n with more entries below child i, modulo 2^64.
	AddCount(collection, number uint64, n btree.Node, i int, more uint64)
	// Recycle implements btree.Pages.Recycle. It is not charged.
	Recycle(collection, number uint64) []byte
	// DropPages deletes all pages of a collection.
	DropPages(collection uint64)
}

// Meter counts the cost of a call, in units of about 100 ns. The cost decides whether a logged call is executed, so it
// must be the same on all nodes and must not change within a cluster version.
type Meter interface {
	// Cost returns the cost of the call so far.
	Cost() int64
	// AddCost charges for work besides the access to rows and pages.
	AddCost(units int64)
	// AddByteCost charges for reading or copying bytes.
	AddByteCost(bytes int64)
	// AddWork is like AddCost, but charges nothing outside the log or below gate.CostOfWork.
	AddWork(units int64)
	// WaiveCost makes all work free until resume is called.
	WaiveCost() (resume func())
}

// Limits bounds the memory that a call takes.
type Limits interface {
	// Scaled returns a limit as it applies here. Tests shrink all limits, so that small values reach them.
	Scaled(limit int64) int64
	// SizeLimit returns how many bytes the call may change, or 0 if there is no limit.
	SizeLimit() int64
	// CheckSize ends the call if the number of bytes exceeds SizeLimit.
	CheckSize(bytes int64)
	// Gather returns a Counter for elements that the call must hold in memory at the same time.
	Gather() Counter
	// CutOff aborts a write, rolls it back and returns reply to the client.
	CutOff(reply resp.Reply)
}

// Counter counts memory.
type Counter interface {
	// Add counts bytes that the call is about to keep. It ends the call if they exceed the limit.
	Add(bytes int64)
}

// Clock provides log time, in Unix milliseconds. Stored timestamps use log time, which may differ from the wall-clock
// time used by clients and in payloads.
type Clock interface {
	// Now returns the time of the call.
	Now() int64
	// ExpiredUntil returns the latest expiry time that counts as past. It is 0 while the commands of a Redis are
	// replayed.
	ExpiredUntil() int64
	// IsPast reports whether an expiry time has passed. A type must call it before it hides an element: a read then
	// waits until the log has reached that time.
	IsPast(at int64) bool
	// ToClock converts log time to wall-clock time. 0 is left unchanged.
	ToClock(at int64) int64
	// FromClock is the inverse of ToClock.
	FromClock(at int64) int64
	// NoteExpiredFields counts expired fields that were deleted, and publishes the event hexpired.
	NoteExpiredFields(key []byte, fields int)
}

// Context describes the circumstances of a call.
type Context interface {
	// Version returns the cluster version, which is compared with the constants of package gate.
	Version() uint32
	// Packing returns the thresholds of Redis's compact encodings. The caller must not change them.
	Packing() *Packing
	// InLog reports whether the call runs as part of a log entry.
	InLog() bool
	// InDraft reports whether the call builds a large value outside the log. Such a call can add pages to a new
	// collection, but has to start again in the log if it changes the pages of an existing one.
	InDraft() bool
	// Rand returns a random number. In a write it is the same on all nodes.
	Rand() uint64
	// Replicas returns where the type reports the elements that it changes. It is nil unless the command is replicated
	// in the style ByElements. See Encoder.For.
	Replicas() *replication.Encoder
}

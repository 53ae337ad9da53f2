package index

import "redoubt/internal/datatype"

// DefaultTimeout makes Database.SetTimeout use the setting of the node.
const DefaultTimeout = -1

// Reading is the Database for a search whose reply goes directly to a client. Such a search runs on only one node, so
// its behaviour may depend on that node's memory.
type Reading interface {
	Database
	// Protocol returns the RESP version in which the reply may be encoded, or 0 if it has to consist of values.
	Protocol() int
	// InTransaction reports whether the reply is a part of the reply to EXEC.
	InTransaction() bool
	// HasRoom reports whether the client may have a reply of this size in memory.
	HasRoom(bytes int64) bool
	// Gathered returns the bytes that a result of Gather has counted.
	Gathered(c datatype.Counter) int64
	// Keep lets the Reading and everything opened on it outlive the call. Afterwards they may be used only inside
	// Snapshot.Resume, and Rand restarts its sequence. Keep must not be used by a logged call, and aborts the call if
	// it has to be rerun. closed is called exactly once, when the snapshot is released.
	Keep(closed func()) Snapshot
}

// Snapshot keeps the state that a Reading has seen.
type Snapshot interface {
	// Resume calls fn, which may use the Reading, and has the limits of a call. The error is a text for the client.
	Resume(fn func()) error
	// SetClient replaces the function that Resume uses to detect a disconnected client. It initially refers to the
	// original call's client; nil disables the check.
	SetClient(abandoned func() bool)
	// Close releases the state. It may be called more than once.
	Close()
}

// Identity distinguishes an index from earlier and later ones with the same name. It is valid once the index has held a
// document.
type Identity struct {
	Name       string
	Collection uint64
}

// Identity returns the identity of the index.
func (x *Index) Identity() Identity { return Identity{Name: x.Name, Collection: x.pages.ID()} }

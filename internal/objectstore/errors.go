package objectstore

import "errors"

var (
	// ErrFull matches the error of a Put that has failed for lack of bytes or inodes, or because of a quota.
	ErrFull = errors.New("the store is full")
	// ErrCold matches the error of a Get of an object that has to be thawed first.
	ErrCold = errors.New("the object is in cold storage, and has to be restored there first")
	// ErrRetained matches the error of a Sweep that may not remove the versions of deleted objects. The store works, but
	// a Delete frees no space.
	ErrRetained = errors.New("the bucket keeps the versions of deleted objects, so pruning frees no space")
)

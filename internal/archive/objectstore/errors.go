package objectstore

import (
	"errors"
	"io/fs"
)

var (
	// ErrFull matches Put errors caused by a lack of space or inodes, or by a quota.
	ErrFull = errors.New("the store is full")
	// ErrCold matches Get errors for objects that must first be thawed from cold storage.
	ErrCold = errors.New("the object is in cold storage, and has to be restored there first")
	// ErrRetained matches the error that Sweep returns after a Delete could not remove an object's versions. The store
	// works, but deletions free no space.
	ErrRetained = errors.New("the bucket keeps the versions of deleted objects, so pruning frees no space")
)

// missingError wraps a store's "object not found" error.
type missingError struct{ error }

func (missingError) Is(target error) bool { return target == fs.ErrNotExist }

package engine

import (
	"fmt"
	"runtime/debug"
)

// PanicError wraps a panic raised by Pebble. It concerns one node's files, so it must stop that node. It must never
// become a reply, because the other nodes would reply differently.
type PanicError struct {
	Cause any
	Stack []byte
}

func (e *PanicError) Error() string {
	return fmt.Sprintf("the engine has panicked: %v\n%s", e.Cause, e.Stack)
}

// Catch is deferred by a function that calls Pebble and no command. It turns a panic into a PanicError.
func Catch(err *error) {
	if cause := recover(); cause != nil {
		*err = &PanicError{cause, debug.Stack()}
	}
}

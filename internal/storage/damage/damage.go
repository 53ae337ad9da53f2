// Package damage distinguishes a damaged data directory from other failures.
//
// Damage means that files no longer hold what the node wrote, and is fixed by copying the data from other members.
// Failures that leave the files intact, or that the other members may share, must not be classified as damage: see
// docs/internals/design/healing.md.
package damage

import (
	"errors"
	"fmt"
)

// Err matches every error that reports damage.
var Err = errors.New("the data directory is damaged")

// ErrForgotten reports damage that no file check can detect, because the files are merely older than the state that the
// node has acknowledged.
var ErrForgotten = Errorf("the log was damaged, truncated or lost")

// ErrAbandoned indicates that intact files hold a branch of history which the cluster has given up: see package
// history.
var ErrAbandoned = Errorf("the cluster has given up the history of this node")

// ErrSuperseded indicates that another cluster has replaced that of the directory. It is no damage, but as with Marked,
// the next start decides what becomes of the files.
var ErrSuperseded = errors.New("the cluster of this data directory was replaced")

// Errorf is fmt.Errorf for an error that matches Err.
func Errorf(format string, args ...any) error { return Wrap(fmt.Errorf(format, args...)) }

// Wrap returns an error that has the text of err, and matches both err and Err. It returns nil for nil.
func Wrap(err error) error {
	if err == nil {
		return nil
	}
	return &found{err}
}

type found struct{ error }

func (f *found) Unwrap() error      { return f.error }
func (*found) Is(target error) bool { return target == Err }

// Marked is damage that a self-healing node has recorded in its directory. The next start acts on the record.
type Marked struct{ Err error }

func (m *Marked) Error() string { return m.Err.Error() }
func (m *Marked) Unwrap() error { return m.Err }

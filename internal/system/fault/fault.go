// Package fault defines sentinel errors, other than data damage, that an operator can remedy. Any package may wrap
// them, and package advice maps them to remedies.
package fault

import (
	"errors"
	"fmt"
)

// The texts of these errors are parts of sentences.
var (
	// ErrNewerData reports a file or a log entry of a data directory that this build cannot read.
	ErrNewerData = errors.New("written by a newer version")
	// ErrNewerCopy reports a backup, an archive or a snapshot that this build cannot read.
	ErrNewerCopy = errors.New("it was made by a newer version")
	// ErrExpired reports a certificate that is no longer valid.
	ErrExpired = errors.New("it expired")
	// ErrApply reports a log entry that the state machine has failed to execute.
	ErrApply = errors.New("apply entry")
)

// WithRemedy is an error whose text already tells the operator what to do.
type WithRemedy struct{ error }

// Unwrap returns the error that has the text.
func (e WithRemedy) Unwrap() error { return e.error }

// Remedyf is like fmt.Errorf, but for a WithRemedy.
func Remedyf(format string, args ...any) error { return WithRemedy{fmt.Errorf(format, args...)} }

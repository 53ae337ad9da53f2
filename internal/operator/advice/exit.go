package advice

import (
	"errors"
	"fmt"
	"io"

	"redoubt"
)

// Exit codes besides 0 and 1.
const (
	exitUndecided = 2 // a comparison could not compare all keys
	exitPermanent = 3 // the node must not be started again on its directory
)

// ErrUndecided is returned by a comparison that found no difference but could not compare all keys.
var ErrUndecided = errors.New("no difference was found, but some keys kept changing: compare again when nothing writes")

// Report explains the error that ends the program, and returns its ExitCode.
func Report(stderr io.Writer, err error) int {
	fmt.Fprintln(stderr, "redoubt: "+Explain(err))
	return ExitCode(err)
}

// ExitCode returns the code with which the program ends after an error.
func ExitCode(err error) int {
	switch {
	case isPermanent(err):
		return exitPermanent
	case errors.Is(err, ErrUndecided):
		return exitUndecided
	}
	return 1
}

// isPermanent reports whether every later start on the same data directory would fail too.
func isPermanent(err error) bool {
	if replaced, ok := errors.AsType[*redoubt.ReplacedError](err); ok {
		return !replaced.Presumed
	}
	return errors.As(err, new(*redoubt.RemovedError)) || errors.As(err, new(*redoubt.CopyError))
}

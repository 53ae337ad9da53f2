//go:build !unix

package dirrequest

import (
	"errors"
	"os"
)

func lockExclusively(*os.File) error { return errors.ErrUnsupported }

func isLockedExclusively(*os.File) bool { return false }

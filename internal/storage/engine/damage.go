package engine

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"strings"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/damage"
	"redoubt/internal/system/fault"
)

// Classify wraps a Pebble error to match damage.Err if a file is missing, too short or fails a check. It also adds the
// path of the file, which Pebble attaches without printing it.
func Classify(err error) error {
	if err == nil {
		return nil
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return Corruption(*info)
	}
	isShort := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if isShort || errors.Is(err, fs.ErrNotExist) || pebble.IsCorruptionError(err) {
		return BlameFiles(err)
	}
	return err
}

// Corruption converts a Pebble corruption event to an error.
func Corruption(info pebble.DataCorruptionInfo) error {
	return BlameFiles(fmt.Errorf("%s: %w", info.Path, info.Details))
}

// BlameFiles makes an error match damage.Err, unless the system has rejected an operation: a full disk or a missing
// permission says nothing about the content of files.
func BlameFiles(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && !errno.Is(fs.ErrNotExist) {
		return err
	}
	return damage.Wrap(err)
}

// Recovered returns the cause of a panic as an error, with its type if it was one.
func Recovered(cause any) error {
	if err, ok := cause.(error); ok {
		return Classify(err)
	}
	return fmt.Errorf("%v", cause)
}

// Unwrap returns the cause. Pebble trusts the offsets in a table, so some damage surfaces as a runtime error.
func (e *PanicError) Unwrap() error {
	if err, ok := e.Cause.(runtime.Error); ok {
		return damage.Wrap(err)
	}
	return Recovered(e.Cause)
}

// Exists reports whether a directory has the marker files of an engine.
func Exists(files vfs.FS, dir string) (bool, error) {
	found, err := pebble.Peek(dir, files)
	if err == nil {
		return found.Exists, nil
	}
	if cause := decodeFormatError(err); cause != nil {
		return false, fmt.Errorf("%s was %w: %w", dir, cause, err)
	}
	return false, BlameFiles(fmt.Errorf("%s: %w", dir, err))
}

// decodeFormatError returns fault.ErrNewerData if err is Pebble's unknown-format error, and otherwise nil. Pebble
// defines no type for this error.
func decodeFormatError(err error) error {
	if strings.Contains(err.Error(), "unknown format") {
		return fault.ErrNewerData
	}
	return nil
}

// classifyOpen classifies an error of pebble.Open. Pebble has no types for a table of the wrong size or a malformed
// OPTIONS file, so the files are blamed once the other causes are ruled out.
func classifyOpen(err error, dir string, options *pebble.Options) error {
	if err == nil || decodeFormatError(err) != nil {
		return err
	}
	options = options.Clone()
	options.EnsureDefaults()
	if options.Validate() != nil {
		return err
	}
	lock, lockErr := pebble.LockDirectory(dir, options.FS)
	if lockErr != nil {
		return err
	}
	return errors.Join(BlameFiles(Classify(err)), lock.Close())
}

// Package engine wraps Pebble so that failures to open or read a database are returned as errors.
//
// Pebble itself panics on some kinds of corruption. On a full disk, it exits the process if it cannot write a manifest,
// and hangs if it cannot flush the data recovered from its write-ahead log.
package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/system/await"
)

// Open is pebble.Open with an error for every failure. If Pebble reports corruption, the engine is closed and the
// caller may replace its files. After other errors it may stay locked, because pebble.Open cannot be cancelled.
func Open(dir string, options *pebble.Options) (*pebble.DB, error) {
	failed := make(chan error, 1)
	opened := make(chan struct{})
	fail := func(err error) {
		select {
		case failed <- err:
		default: // only the first error is reported
		}
		<-opened // Pebble would retry immediately, and forever
	}
	// Only compactions and the scan for table statistics find corrupt tables, and pebble.Open waits for neither.
	var corruption atomic.Pointer[error]
	listener := pebble.EventListener{BackgroundError: func(err error) {
		if pebble.IsCorruptionError(err) {
			corruption.CompareAndSwap(nil, &err)
		} else if !errors.Is(err, ErrNoRoom) {
			fail(err)
		}
	}}
	options = options.Clone()
	if options.Logger == nil {
		options.Logger = pebble.DefaultLogger
	}
	options.Logger = logger{options.Logger, fail, opened}
	if options.EventListener != nil {
		listener = pebble.TeeEventListener(listener, *options.EventListener)
	}
	options.EventListener = &listener

	var db *pebble.DB
	var err error
	go func() {
		defer close(opened)
		db, err = openAndClassify(dir, options)
	}()
	select {
	case <-opened:
		if found := corruption.Load(); err == nil && found != nil {
			return nil, errors.Join(Classify(*found), db.Close())
		}
		return db, err
	case failure := <-failed:
		go func() {
			<-opened // after a failed read, pebble.Open may still succeed
			if err == nil {
				_ = db.Close() // the caller already has an error
			}
		}()
		return nil, Classify(failure)
	}
}

func openAndClassify(dir string, options *pebble.Options) (_ *pebble.DB, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = BlameFiles(fmt.Errorf("the engine cannot open its files: %w", Recovered(p)))
		}
	}()
	db, err := pebble.Open(dir, options)
	return db, classifyOpen(err, dir, options)
}

// logger forwards Pebble's messages. While the engine is being opened, a fatal error fails Open instead of exiting the
// process.
type logger struct {
	pebble.Logger
	fail   func(error)
	opened <-chan struct{}
}

// Fatalf implements pebble.Logger.
func (l logger) Fatalf(format string, args ...any) {
	for _, arg := range args {
		if err, ok := arg.(error); ok && !await.IsClosed(l.opened) {
			text := strings.TrimSuffix(fmt.Sprintf(format, args...), err.Error())
			l.fail(fmt.Errorf("%s%w", text, err))
		}
	}
	l.Logger.Fatalf(format, args...)
}

// Quiet is a pebble.Logger that drops messages. It suits tools, since everything that matters to them is also returned
// as an error.
type Quiet struct{}

// Infof implements pebble.Logger.
func (Quiet) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (Quiet) Errorf(string, ...any) {}

// Fatalf implements pebble.Logger.
func (Quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

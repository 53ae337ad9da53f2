// Package engine wraps Pebble so that failures to open or read a database are returned as errors.
//
// Pebble itself panics on some kinds of corruption. On a full disk, it exits the process if it cannot write a manifest,
// and hangs if it cannot flush the data recovered from its write-ahead log.
package engine

import (
	"fmt"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/system/await"
)

// Open is pebble.Open with an error for every failure. After an error in the background the engine stays locked
// in this process, because Pebble can't be stopped then.
func Open(dir string, options *pebble.Options) (*pebble.DB, error) {
	failed := make(chan error, 1)
	opened := make(chan struct{})
	fail := func(err error) {
		select {
		case failed <- err:
		default: // there was another one before
		}
		<-opened // Pebble would try again immediately, and without end
	}
	listener := pebble.EventListener{BackgroundError: fail}
	options = options.Clone()
	if options.Logger == nil {
		options.Logger = pebble.DefaultLogger
	}
	options.Logger = logger{options.Logger, fail, opened}
	if options.EventListener != nil {
		listener = pebble.TeeEventListener(listener, *options.EventListener)
	}
	options.EventListener = &listener
	type result struct {
		db  *pebble.DB
		err error
	}
	results := make(chan result, 1)
	go func() {
		defer close(opened)
		defer func() {
			if p := recover(); p != nil {
				results <- result{nil, BlameFiles(fmt.Errorf("the engine cannot open its files: %w", Recovered(p)))}
			}
		}()
		db, err := pebble.Open(dir, options)
		results <- result{db, classifyOpen(err, dir, options)}
	}()
	select {
	case r := <-results:
		return r.db, r.err
	case err := <-failed:
		return nil, Classify(err)
	}
}

// logger passes on messages. While the engine is being opened, errors that would end the process end Open.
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

// Quiet is a pebble.Logger that drops messages. It suits tools, to which all that matters is also returned as an error.
type Quiet struct{}

// Infof implements pebble.Logger.
func (Quiet) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (Quiet) Errorf(string, ...any) {}

// Fatalf implements pebble.Logger.
func (Quiet) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

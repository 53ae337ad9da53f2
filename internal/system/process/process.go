// Package process abstracts a process's standard streams, environment variables, signals and exit, so that tests can
// run nodes and tools in-process.
package process

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"redoubt/internal/system/gctune"
	"redoubt/internal/system/scheduling"
)

// Process is one run of the program.
type Process interface {
	Stdin() io.Reader
	Stdout() io.Writer
	Stderr() io.Writer
	// LookupEnv is os.LookupEnv.
	LookupEnv(name string) (string, bool)
	// Environ is os.Environ.
	Environ() []string

	// Notify is signal.Notify. A signal that no channel is registered for ends the process.
	Notify(c chan<- os.Signal, signals ...os.Signal)
	// StopNotify is signal.Stop.
	StopNotify(c chan<- os.Signal)

	// TuneScheduler is scheduling.Start.
	TuneScheduler(ctx context.Context)
	// TuneGC runs gctune.Run in the background.
	TuneGC(ctx context.Context, plannedBytes int64)

	// Own hands the process a resource that may still be in use when the process ends, such as a node that has failed
	// and must write nothing more. The operating system reclaims those by itself. A Process that shares its address
	// space calls release instead, after it has been cut off from its files and its network.
	Own(release func())
	// Exit ends the process. It does not return.
	Exit(code int)
	// Restart replaces the process with one that has the same arguments, and an additional environment variable. It
	// returns only if that fails.
	Restart(variable, value string) error
}

// System is the process of the operating system.
var System Process = system{}

type system struct{}

func (system) Stdin() io.Reader                                { return os.Stdin }
func (system) Stdout() io.Writer                               { return os.Stdout }
func (system) Stderr() io.Writer                               { return os.Stderr }
func (system) LookupEnv(name string) (string, bool)            { return os.LookupEnv(name) }
func (system) Environ() []string                               { return os.Environ() }
func (system) Notify(c chan<- os.Signal, signals ...os.Signal) { signal.Notify(c, signals...) }
func (system) StopNotify(c chan<- os.Signal)                   { signal.Stop(c) }
func (system) TuneScheduler(ctx context.Context)               { scheduling.Start(ctx) }
func (system) TuneGC(ctx context.Context, plannedBytes int64)  { go gctune.Run(ctx, plannedBytes) }
func (system) Own(func())                                      {}
func (system) Exit(code int)                                   { os.Exit(code) }

func (system) Restart(variable, value string) error {
	program, err := executable()
	if err != nil {
		return err
	}
	if err := os.Setenv(variable, value); err != nil {
		return err
	}
	return syscall.Exec(program, os.Args, os.Environ())
}

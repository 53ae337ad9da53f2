// Package console provides progress bars and signal handling for command-line tools.
package console

import (
	"io"
	"os"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"
)

// IsTerminal reports whether a standard stream, which is a reader or a writer, is a terminal.
func IsTerminal(stream any) bool {
	file, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(file.Fd()))
}

// NewProgress returns a progress bar for this number of bytes, which shows only on a terminal. The number is -1 if
// it is unknown.
func NewProgress(stderr io.Writer, bytes int64, what string) *progressbar.ProgressBar {
	if !IsTerminal(stderr) {
		return newSilentProgress(bytes)
	}
	return progressbar.DefaultBytes(bytes, what)
}

// NewCounter is like NewProgress, but for an unknown number of keys.
func NewCounter(stderr io.Writer, what string) *progressbar.ProgressBar {
	if !IsTerminal(stderr) {
		return newSilentProgress(-1)
	}
	return progressbar.Default(-1, what)
}

// newSilentProgress returns a bar that only counts. It has no spinner, whose goroutine reads the bar without its lock.
func newSilentProgress(total int64) *progressbar.ProgressBar {
	return progressbar.NewOptions64(total, progressbar.OptionSetWriter(io.Discard),
		progressbar.OptionThrottle(time.Second),
		progressbar.OptionSetSpinnerChangeInterval(0))
}

// GrowingProgress is a progress bar whose total is known only when the work has begun.
type GrowingProgress struct {
	Out  io.Writer // standard error
	What string
	bar  *progressbar.ProgressBar
}

// Report moves the bar.
func (g *GrowingProgress) Report(done, total int64) {
	if g.bar == nil || g.bar.GetMax64() != total {
		g.Clear()
		g.bar = NewProgress(g.Out, total, g.What)
	}
	_ = g.bar.Set64(done)
}

// Clear removes the bar from the terminal, so that a line can be printed.
func (g *GrowingProgress) Clear() {
	if g.bar != nil {
		_ = g.bar.Clear()
	}
}

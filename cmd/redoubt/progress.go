package main

import (
	"io"
	"os"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"
)

// newProgress returns a progress bar for this number of bytes, which shows only on a terminal. The number is -1 if
// it is unknown.
func newProgress(bytes int64, what string) *progressbar.ProgressBar {
	if !term.IsTerminal(int(os.Stderr.Fd())) {
		return newSilentProgress(bytes)
	}
	return progressbar.DefaultBytes(bytes, what)
}

// newCounter is newProgress for an unknown number of keys.
func newCounter(what string) *progressbar.ProgressBar {
	if !term.IsTerminal(int(os.Stderr.Fd())) {
		return newSilentProgress(-1)
	}
	return progressbar.Default(-1, what)
}

// newSilentProgress returns a bar that only counts. It has no spinner, whose goroutine reads the bar without its lock.
func newSilentProgress(total int64) *progressbar.ProgressBar {
	return progressbar.NewOptions64(total, progressbar.OptionSetWriter(io.Discard), progressbar.OptionThrottle(time.Second),
		progressbar.OptionSetSpinnerChangeInterval(0))
}

// growingProgress is a progress bar whose total is known only when the work has begun.
type growingProgress struct {
	what string
	bar  *progressbar.ProgressBar
}

func (g *growingProgress) report(done, total int64) {
	if g.bar == nil || g.bar.GetMax64() != total {
		g.clear()
		g.bar = newProgress(total, g.what)
	}
	_ = g.bar.Set64(done)
}

// clear removes the bar from the terminal, so that a line can be printed.
func (g *growingProgress) clear() {
	if g.bar != nil {
		_ = g.bar.Clear()
	}
}

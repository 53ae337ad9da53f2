package scheduling

import (
	"context"
	"sync"
	"time"

	"redoubt/internal/system/await"
)

const sampleInterval = 200 * time.Millisecond

// Start adapts the scheduler until ctx is done. Call it before a node is opened.
func Start(ctx context.Context) {
	slowMonitor()
	p := newProcessors()
	added.Store(p)
	yieldToSockets()
	go adjust(ctx, p)
}

// yieldToSockets gives Yield a Bell for the life of the process. If that fails, Yield falls back to runtime.Gosched.
func yieldToSockets() {
	bell, err := NewBell()
	if err != nil {
		return
	}
	var ringing sync.Mutex
	awaitPoller.Store(new(func() {
		ringing.Lock()
		defer ringing.Unlock()
		bell.Ring()
	}))
}

// adjust sets GOMAXPROCS, and corrects the timer slack of threads, until ctx is done.
func adjust(ctx context.Context, p *processors) {
	last := time.Now()
	for range await.Every(ctx, sampleInterval) {
		restoreSlack()
		now := time.Now()
		p.sample(float64(diskWaits.Swap(0)) / float64(now.Sub(last)))
		last = now
	}
}

package server

import (
	"context"
	"sync/atomic"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/system/await"
	"redoubt/server/internal/admission/pause"
)

// waitSampler measures how long requests are waiting, for the alarm requests-waiting. It looks at unanswered requests,
// because an outage has no others.
type waitSampler struct {
	clients *registry
	pause   *pause.State
	clock   clock

	waits     atomic.Pointer[alarm.Waits]
	executing map[execution]time.Duration // when those of the last sample began to wait
}

// An execution is a pipeline of a session, until the session blocks in a command.
type execution struct {
	client, begun int64
	blocked       uint32
}

// latest returns the recent samples.
func (w *waitSampler) latest() alarm.Waits {
	if waits := w.waits.Load(); waits != nil {
		return *waits
	}
	return alarm.Waits{}
}

func (w *waitSampler) run(ctx context.Context, node Engine) {
	for range await.Every(ctx, alarm.SampleInterval) {
		w.waits.Store(new(w.latest().With(w.sample(node))))
	}
}

func (w *waitSampler) sample(node Engine) alarm.Sample {
	s := alarm.Sample{Load: node.RecentLoad()}
	now, executing := w.clock.now(), map[execution]time.Duration{}
	var oldest *session
	for _, c := range w.clients.all() {
		if !c.IsExecutingSince(now) {
			continue
		}
		e := execution{client: c.ID, begun: c.Profile.LastUse.Load(), blocked: c.Wait.Count.Load()}
		since, seen := w.executing[e]
		if !seen { // until the last sample it may have been blocked
			since = max(time.Duration(e.begun), now-alarm.SampleInterval)
		}
		executing[e] = since
		switch p, noted := c.NotedWait(); {
		case noted && p == phase.Queue:
		case noted && p == phase.Shard:
			s.Routed = max(s.Routed, now-since)
		case now-since > s.Load.Waiting:
			s.Load.Waiting = now - since
			oldest = c
		}
	}
	w.executing = executing
	if oldest != nil {
		s.Phase = phaseOf(oldest, s.Load.Waiting, node)
	}
	if held, by := w.pause.Holding(); held > s.Load.Waiting {
		s.Load.Waiting = held
		s.Phase = phase.Paused
		s.Pauser = by
	}
	return s
}

// phaseOf returns what a session's request has mainly been waiting for.
func phaseOf(c *session, wait time.Duration, node Engine) phase.Phase {
	if p, noted := c.NotedWait(); noted {
		return p
	}
	usual := phase.Leader
	if last := c.Profile.Last.Load(); last != nil && last.Write {
		usual = phase.Commit
	}
	return new(node.Stalls(wait)).Longest(wait, usual)
}

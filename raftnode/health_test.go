package raftnode

import (
	"testing"
	"time"

	"redoubt/internal/cluster/health"
	"redoubt/internal/system/cpu"
)

// readingMachine spends the time of each Apply on local reads.
type readingMachine struct {
	StateMachine
	group *steppedGroup
	reads time.Duration
}

func (m *readingMachine) LocalReadTime() time.Duration { return m.reads }

func (m *readingMachine) read(d time.Duration) {
	m.group.now += d
	m.reads += d
}

func (m *readingMachine) Apply(entries []Entry) error {
	m.read(time.Second)
	return m.StateMachine.Apply(entries)
}

func TestLocalReadsDoNotCountAgainstTheApplier(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	s.acknowledge()
	m := &readingMachine{StateMachine: s.cfg.Machine, group: s}
	local := &s.loop.localHealth
	s.applier.machine = m
	local.machine = m
	s.proposeCalls(1)
	s.steps.Loop()
	s.steps.Append()
	s.mail.deliver(appendResponse(s.loop.state.term, s.lastIndex()))
	s.steps.Loop()
	local.measure(s.now)
	m.read(10 * time.Second)
	s.now += time.Second
	if got := local.measure(s.now).Applying; got != time.Second {
		t.Errorf("the entry has taken %v, want 1s", got)
	}
	s.steps.Apply()
	if got := local.measure(s.now).Apply; !got.Known || got.Peak != 0 {
		t.Errorf("apply latency %+v, want 0", got)
	}
}

// A node that waited for a CPU during a burst must not look starved once it is idle.
func TestCPUUsageOutlastsTheWaitsOfABurst(t *testing.T) {
	s := newSteppedGroup(t)
	local := &s.loop.localHealth
	var stats cpu.Stats
	local.readCPU = func() cpu.Stats { return stats }
	const burst, step = 20 * time.Second, 50 * time.Millisecond
	local.measure(s.now)
	for start := s.now; s.now-start < 2*burst; s.now += step {
		var wait time.Duration
		if s.now-start < burst {
			wait = 200 * time.Millisecond
			stats.Time += step / 2
		}
		local.noteWakeup(wait)
		if v := local.measure(s.now); v.Wakeup.Sustained > 0 && v.CPUUsed < 0.4 {
			t.Fatalf("after %v: waits of %v, with %v cores in use", s.now, v.Wakeup.Sustained, v.CPUUsed)
		}
	}
	if used := local.measure(s.now).CPUUsed; used != 0 {
		t.Errorf("an idle node uses %v cores", used)
	}
}

// Slowness that follows the leader may take longer to detect than the backoff lasts.
func TestBackoffOutlastsDetection(t *testing.T) {
	s := newSteppedGroup(t)
	s.elect()
	down := &s.loop.stepDown
	down.health = &health.Assessment{}
	down.backoff.Delay = backoffMin
	s.now += time.Minute
	down.tick()
	if down.backoff.Delay != backoffMin || down.isBackingOff() {
		t.Errorf("after a minute: backoff %v, priorities wait: %v", down.backoff.Delay, down.isBackingOff())
	}
	s.now += backoffMemory
	down.tick()
	if down.backoff.Delay != 0 {
		t.Errorf("a healthy leader keeps a backoff of %v", down.backoff.Delay)
	}
}

package alarm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/phase"
)

// The thresholds of requests-waiting. The manual states them too.
const (
	// SampleInterval is the time between two samples of Waits.
	SampleInterval = time.Second
	samplesKept    = int(load.Window / SampleInterval)
	waitMax        = time.Second
	// The alarm is critical if ordinary requests have waited too long in stalledSamples, and a warning if costly ones
	// have queued in queuedSamples. It clears after clearSamples that show neither.
	stalledSamples, queuedSamples, clearSamples = 10, 27, 5

	// The percentages of load.Window from which a shape is blamed for a busy applier, and for unexplained waits.
	applierShareMin, cpuShareMin = 10, 25
)

// A Sample describes the unanswered requests of a node at one moment.
type Sample struct {
	Load   load.Report
	Phase  phase.Phase   // of the request that has waited for Load.Waiting
	Routed time.Duration // the longest wait for another shard, whose request may be costly
	Pauser load.Client   // the sender of CLIENT PAUSE, for phase.Paused
}

// Waits holds the samples of the last load.Window, the oldest first. It is immutable.
type Waits struct{ samples []Sample }

// With returns the samples after a new one.
func (w Waits) With(s Sample) Waits {
	return Waits{samples: slices.Concat(w.samples[max(0, len(w.samples)+1-samplesKept):], []Sample{s})}
}

// Load returns the latest report.
func (w Waits) Load() load.Report {
	if len(w.samples) == 0 {
		return load.Report{}
	}
	return w.samples[len(w.samples)-1].Load
}

// A symptom is a wait that has lasted through many samples.
type symptom struct {
	level   Level
	longest time.Duration
	phase   phase.Phase // the most frequent
	pauser  load.Client
}

func (w Waits) symptom() (symptom, bool) {
	if s, ok := w.lasting(Critical, stalledSamples, ordinaryWait); ok {
		return s, true
	}
	return w.lasting(Warning, queuedSamples, costlyWait)
}

// ordinaryWait and costlyWait return 0 for a sample that does not count.
func ordinaryWait(s *Sample) (time.Duration, phase.Phase) {
	if s.Load.Waiting <= waitMax {
		return 0, s.Phase
	}
	return s.Load.Waiting, s.Phase
}

func costlyWait(s *Sample) (time.Duration, phase.Phase) {
	if s.Load.Queued == 0 && s.Routed > waitMax {
		return s.Routed, phase.Shard
	}
	return s.Load.Queued, phase.Queue
}

func (w Waits) lasting(level Level, least int, waitOf func(*Sample) (time.Duration, phase.Phase)) (symptom, bool) {
	found := symptom{level: level}
	var votes phase.Times
	count, last := 0, 0
	for i := range w.samples {
		if wait, p := waitOf(&w.samples[i]); wait > 0 {
			count++
			last = i
			votes[p]++
			found.longest = max(found.longest, wait)
			found.pauser = w.samples[i].Pauser
		}
	}
	found.phase = votes.Longest(0, phase.Commit)
	return found, count >= least && last >= len(w.samples)-clearSamples
}

// culprit returns the shape that explains waits in a phase, or nil. It goes by the time that calls have consumed, since
// those that have waited longest are the victims.
func culprit(r load.Report, p phase.Phase) *load.Shape {
	i := slices.IndexFunc(r.Shapes, func(s load.Shape) bool {
		switch p {
		case phase.Queue:
			return s.Queued+s.Dropped > 0
		case phase.Applier:
			return s.Logged && shareOf(&s) >= applierShareMin
		case phase.Commit, phase.Leader:
			return shareOf(&s) >= cpuShareMin
		}
		return false
	})
	if i < 0 {
		return nil
	}
	return &r.Shapes[i]
}

func shareOf(s *load.Shape) int { return int(100 * s.Busy / load.Window) }

// checkRequests raises requests-waiting, and returns the shape that it blames, if any.
func (f *finder) checkRequests() *load.Shape {
	s, found := f.Waits.symptom()
	if !found {
		return nil
	}
	subject := "Requests"
	if s.phase == phase.Queue {
		subject = "Costly requests"
	}
	a := New(ID{Name: requestsWaiting, Shard: f.shard, Node: f.Status.NodeID},
		fmt.Sprintf("%s have waited up to %v in the phase %q.", subject, roughly(s.longest), s.phase))
	a.Level = s.level
	shape := culprit(f.Waits.Load(), s.phase)
	switch {
	case s.phase == phase.Paused:
		a.Evidence += " CLIENT PAUSE is in effect."
		a.Remedy = "Send CLIENT UNPAUSE to this node or wait for the pause to expire."
		a.Detail = "The pause came from " + describeClient(s.pauser) + "."
	case shape != nil:
		a.Evidence += " " + describeShape(shape)
		a.Detail = describeSource(shape)
		a.NamesClient = len(shape.Clients) > 0
	}
	f.found = append(f.found, a)
	return shape
}

func roughly(d time.Duration) time.Duration {
	if d < time.Second {
		return max(d.Round(time.Millisecond), time.Millisecond)
	}
	return d.Round(100 * time.Millisecond)
}

func describeShape(s *load.Shape) string {
	resource := "a CPU"
	if s.Logged {
		resource = "the applier"
	}
	text := fmt.Sprintf("%s used %d%% of %s in the last %v.", s.Command, shareOf(s), resource, load.Window)
	if s.Queued+s.Dropped > 0 {
		text += fmt.Sprintf(" Commands queued: %d; dropped: %d.", s.Queued, s.Dropped)
	}
	return text
}

func describeSource(s *load.Shape) string {
	text := "The commands came through other nodes"
	if len(s.Clients) > 0 {
		text = "The commands came mostly from " + describeClient(s.Clients[0])
	}
	if s.Key != "" {
		text += fmt.Sprintf(". Their costliest key is %q", s.Key)
	}
	return text + "."
}

func describeClient(c load.Client) string {
	var notes []string
	if c.Name != "" {
		notes = append(notes, fmt.Sprintf("name %q", c.Name))
	}
	if c.User != "" {
		notes = append(notes, fmt.Sprintf("user %q", c.User))
	}
	if c.Connections > 1 {
		notes = append(notes, fmt.Sprintf("%d connections", c.Connections))
	}
	if len(notes) == 0 {
		return c.Host
	}
	return c.Host + " (" + strings.Join(notes, "; ") + ")"
}

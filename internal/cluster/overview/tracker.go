package overview

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"redoubt/internal/cluster/alarm"
	"redoubt/internal/cluster/nodeinfo"
)

const (
	askInterval = 2 * time.Second
	// answerMaxAge lets a busy node miss some inquiries before its alarms count as cleared.
	answerMaxAge = 10 * time.Second
	eventMaxAge  = time.Hour
	eventsMax    = 200
)

// Kind is the kind of an Event.
type Kind string

// The values of Kind.
const (
	Started Kind = "started" // the process of Node
	Elected Kind = "elected" // Node, for Term
	Raised  Kind = "raised"  // Alarm, also when it turns critical
	Cleared Kind = "cleared" // Alarm, after LastedMS
)

// Event is a change that this node has observed.
type Event struct {
	AtMS     int64       `json:"at_ms"` // Unix time
	Kind     Kind        `json:"kind"`
	Node     uint64      `json:"node,omitempty"`
	Term     uint64      `json:"term,omitempty"`
	Alarm    alarm.Alarm `json:"alarm,omitzero"`
	LastedMS int64       `json:"lasted_ms,omitempty"`
}

// Tracker follows a cluster over time. It is safe for concurrent use.
type Tracker struct {
	// Ask fetches the report of another node. It may block: each node has at most one call in progress.
	Ask func(node uint64) (Report, error)

	mu       sync.Mutex
	nodes    map[uint64]*node
	term     uint64 // of the last known leader
	standing []Standing
	events   []Event // the newest first
}

type node struct {
	report          Report
	asked, answered time.Time
	asking          bool
}

// Update returns the current overview, and notes what has changed since the last call. It never waits for the other
// nodes, but uses their latest answers.
func (t *Tracker) Update(own Report, view nodeinfo.View, others []uint64) Overview {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.receive(own, now)
	reports := []Report{own}
	silent := []uint64{}
	for _, id := range others {
		n := t.node(id)
		if !n.asking && now.Sub(n.asked) >= askInterval {
			n.asking = true
			n.asked = now
			go t.ask(id)
		}
		if now.Sub(n.answered) <= answerMaxAge {
			reports = append(reports, n.report)
		} else {
			silent = append(silent, id)
		}
	}
	if view.Leader != 0 && view.Term != t.term {
		if t.term != 0 { // the first leader that this node sees may have led for long
			t.note(now, Event{Kind: Elected, Node: view.Leader, Term: view.Term})
		}
		t.term = view.Term
	}
	alarms := t.noteAlarms(joinAlarms(reports, view.Leader != 0), now)
	t.events = slices.DeleteFunc(t.events, func(e Event) bool { return now.Sub(time.UnixMilli(e.AtMS)) > eventMaxAge })
	return Overview{alarms, silent, oldestRunning(reports), joinShapes(reports), append([]Event{}, t.events...)}
}

func (t *Tracker) node(id uint64) *node {
	if t.nodes == nil {
		t.nodes = map[uint64]*node{}
	}
	if t.nodes[id] == nil {
		t.nodes[id] = &node{}
	}
	return t.nodes[id]
}

func (t *Tracker) ask(id uint64) {
	r, err := t.Ask(id)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.node(id).asking = false
	if err == nil {
		r.Node = id
		t.receive(r, time.Now())
	}
}

func (t *Tracker) receive(r Report, now time.Time) {
	n := t.node(r.Node)
	if r.Run != n.report.Run {
		t.note(now.Add(-r.Uptime), Event{Kind: Started, Node: r.Node})
	}
	n.report = r
	n.answered = now
}

// noteAlarms records which alarms were raised and cleared, and returns the given ones with their starting times.
func (t *Tracker) noteAlarms(alarms alarm.List, now time.Time) []Standing {
	current := []Standing{}
	var kept []Standing
	for _, a := range alarms {
		old := Standing{SinceMS: now.UnixMilli()}
		if i := slices.IndexFunc(t.standing, func(s Standing) bool { return s.ID == a.ID }); i >= 0 {
			old = t.standing[i]
			t.standing = slices.Delete(t.standing, i, i+1)
		}
		if old.Level != a.Level && old.Level != alarm.Critical {
			t.note(now, Event{Kind: Raised, Alarm: a})
		}
		current = append(current, Standing{a, old.SinceMS})
		if weight(a) >= weight(old.Alarm) {
			old.Alarm = a
		}
		kept = append(kept, old)
	}
	for _, old := range t.standing {
		t.note(now, Event{Kind: Cleared, Alarm: old.Alarm, LastedMS: now.UnixMilli() - old.SinceMS})
	}
	t.standing = kept
	return current
}

// weight ranks the states of an alarm. An alarm fades before it clears, but its last event should have the worst level
// and name the client.
func weight(a alarm.Alarm) (w int) {
	if a.Level == alarm.Critical {
		w += 2
	}
	if a.Detail != "" {
		w++
	}
	return w
}

func (t *Tracker) note(at time.Time, e Event) {
	e.AtMS = at.UnixMilli()
	t.events = slices.Insert(t.events, 0, e)
	slices.SortStableFunc(t.events, func(a, b Event) int { return cmp.Compare(b.AtMS, a.AtMS) })
	t.events = t.events[:min(len(t.events), eventsMax)]
}

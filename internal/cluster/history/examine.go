package history

import (
	"maps"
	"slices"
)

// Report describes one copy of the log, held by a member or an archive.
type Report struct {
	Holder Holder `json:"holder"`
	Timeline

	// An archive has none of the following.
	Run    uint64 `json:"run,omitempty"`
	Term   uint64 `json:"term,omitempty"`
	Last   uint64 `json:"last,omitempty"`   // the end of the member's log
	Led    bool   `json:"led,omitempty"`    // it has a leader
	Halted bool   `json:"halted,omitempty"` // it waits for the operator
}

// Log returns the timeline that the member would commit as a leader.
func (r Report) Log() Timeline {
	r.Durable = max(r.Durable, r.Last)
	return r.Timeline
}

// Evidence is what a halted member stores beside its log.
type Evidence struct {
	Halt *Halt `json:"halt,omitempty"` // nil if the member may serve
	// Reports prove the losses that its log does not record.
	Reports []Report `json:"reports,omitempty"`
}

// Findings are the result of Examine.
type Findings struct {
	Evidence
	Unlogged []Loss
	Forked   []Report // the reports of members on another branch
	// Suspect is set if a loss may become provable once this member, as leader, commits its epoch.
	Suspect bool
}

// Examine decides whether a member must halt. logged is the state at the end of its log, and reports holds each
// holder's latest report. timeAt returns the time of the member's last write up to an index.
func Examine(own Report, logged State, reports map[uint64]Report, timeAt func(index uint64) int64) (f Findings) {
	state := logged
	state.Epochs = own.Epochs
	var witness *Halt
	for _, id := range slices.Sorted(maps.Keys(reports)) {
		other := reports[id]
		c := Compare(own.Timeline, other.Timeline)
		if c.Relation == Ahead && own.Current().Term != own.Term {
			f.Suspect = f.Suspect || Compare(own.Log(), other.Timeline).Relation != Contained
		}
		if c.Relation != Forked {
			continue
		}
		if id != 0 {
			f.Forked = append(f.Forked, other)
		}
		loss := Loss{Fork: c.Fork, Term: c.Term, Shared: Write{Index: c.Index, Time: timeAt(c.Index)}}
		loss.Holder = other.Holder
		loss.LastWrite = other.LastWrite
		// If both branches have writes and neither has a leader, they must still agree on the witness. The one that
		// wrote last counts as the cluster, unless this one has already logged a loss.
		superseded := id != 0 && c.Lacks && len(logged.Losses) == 0 && own.LastWrite.Time < other.LastWrite.Time
		switch {
		case c.Holds && !own.Led && (other.Led || superseded):
			loss.Holder = own.Holder
			loss.LastWrite = own.LastWrite
			witness = &Halt{Losses: []Loss{loss}, Member: other.Holder}
		case !own.Led && !c.Holds: // the other branch may be the live cluster, and is missing nothing of ours
			continue
		case c.Lacks && !state.Knows(loss):
			state = state.Apply(0, 0, Event{Loss: &loss})
		default:
			continue
		}
		f.Unlogged = append(f.Unlogged, loss)
		f.Reports = append(f.Reports, other)
	}
	f.Halt = witness
	if witness == nil && len(state.Losses) > 0 {
		f.Halt = &Halt{Losses: state.Losses, Member: own.Holder}
	}
	return f
}

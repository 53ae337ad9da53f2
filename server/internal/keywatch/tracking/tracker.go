package tracking

import (
	"maps"
	"slices"
	"strings"
)

// Client is the connection of a client.
type Client interface {
	// Protocol is the RESP version that the client speaks, 2 or 3.
	Protocol() int
	// Subscribed reports whether the client has subscriptions to channels.
	Subscribed() bool
	// Closing reports whether the connection has ended or is about to.
	Closing() bool
	// PushInvalidation queues a copy of an encoded message. It must not wait.
	PushInvalidation(message []byte)
	// Expedite writes the queued messages, as far as that is possible without waiting.
	Expedite()
}

// Mode holds the options of CLIENT TRACKING.
type Mode struct {
	Broadcast, OptIn, OptOut, NoLoop bool

	Redirect int64 // id of the client that gets the messages; 0: the same client

	// Proxied is set if the client is a router. A router receives the invalidations for its own writes before the
	// replies, so that it can forward both together.
	Proxied bool
}

// Tracker is a client's tracking state. The session's goroutine holds Table.mu to modify the fields that other
// goroutines read, but may read the fields that only it modifies without the lock.
type Tracker struct {
	client Client
	id     int64

	// Caching is set if CLIENT CACHING was called for the next call. Only the session uses it.
	Caching   bool
	executing bool // between Begin and End; only the session uses it

	on        bool
	mode      Mode
	prefixes  map[string]bool // nil: there are none
	broken    bool            // the client that messages are redirected to has gone
	uncertain bool            // a write may be applied after its answer, so the client may not know of its own changes

	pending bool // there are replies that have yet to be sent
	// reads holds the keys that the pending replies read. The value is true if the key may already have been cached.
	reads map[string]bool
	held  []*invalidation // to be sent after the replies
	// flushedBy holds the shards that have invalidated all keys since the client last emptied its cache, unless it has
	// made a call since.
	flushedBy []uint32
}

// NewTracker returns a Tracker with tracking disabled.
func NewTracker(id int64, c Client) *Tracker {
	return &Tracker{client: c, id: id, reads: map[string]bool{}}
}

// On reports whether tracking is enabled. It returns false for a nil Tracker.
func (tr *Tracker) On() bool { return tr != nil && tr.on }

// Mode returns the current options, or the zero Mode if tracking is disabled.
func (tr *Tracker) Mode() Mode {
	if !tr.On() {
		return Mode{}
	}
	return tr.mode
}

// Prefixes returns the prefixes that the client tracks, sorted.
func (tr *Tracker) Prefixes() []string {
	if !tr.On() {
		return nil
	}
	return slices.Sorted(maps.Keys(tr.prefixes))
}

// Wants reports whether the client will cache what its next call reads.
func (tr *Tracker) Wants() bool {
	return !(tr.mode.OptIn && !tr.Caching || tr.mode.OptOut && tr.Caching)
}

// ignoresOwn reports whether invalidations for the client's own writes are suppressed.
func (tr *Tracker) ignoresOwn() bool { return tr.mode.NoLoop && !tr.uncertain }

// noteFlush reports whether an invalidation only repeats the FLUSHALL that another shard has reported.
func (tr *Tracker) noteFlush(inv *invalidation) (repeated bool) {
	if !inv.all {
		return false
	}
	if slices.Contains(tr.flushedBy, inv.from) {
		tr.flushedBy = nil
	}
	tr.flushedBy = append(tr.flushedBy, inv.from)
	return len(tr.flushedBy) > 1
}

func (tr *Tracker) matches(key []byte) bool {
	for p := range tr.prefixes {
		if strings.HasPrefix(string(key), p) {
			return true
		}
	}
	return false
}

// holders is the set of clients that may have cached a key, by ID.
type holders struct {
	few     []int64
	many    map[int64]struct{} // instead of few
	sweepAt int                // at this size, clients that do not track any more are removed
}

// fewHolders is the size above which holders switches from a slice to a map.
const fewHolders = 16

func (h *holders) len() int { return len(h.few) + len(h.many) }

func (h *holders) each(f func(id int64)) {
	for _, id := range h.few {
		f(id)
	}
	for id := range h.many {
		f(id)
	}
}

// add adds a client and reports whether it was new. alive holds the clients with tracking enabled.
func (h *holders) add(id int64, alive map[int64]*Tracker) bool {
	if h.many == nil {
		if slices.Contains(h.few, id) {
			return false
		}
		if len(h.few) < fewHolders {
			h.few = append(h.few, id)
			return true
		}
		h.many = make(map[int64]struct{}, 2*fewHolders)
		for _, known := range h.few {
			h.many[known] = struct{}{}
		}
		h.few = nil
		h.sweepAt = fewHolders
	} else if _, known := h.many[id]; known {
		return false
	}
	if len(h.many) >= h.sweepAt {
		maps.DeleteFunc(h.many, func(known int64, _ struct{}) bool { return alive[known] == nil })
		h.sweepAt = 2*len(h.many) + fewHolders
	}
	h.many[id] = struct{}{}
	return true
}

// Redirection returns the ID of the client that gets the invalidations: 0 for the same client, or -1 if tracking is
// off.
func (tr *Tracker) Redirection() int64 {
	if !tr.On() {
		return -1
	}
	return tr.Mode().Redirect
}

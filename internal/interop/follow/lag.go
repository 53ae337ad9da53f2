package follow

import (
	"cmp"
	"sync"
	"time"
)

const (
	// samplesMax bounds the samples that are kept while the cluster is behind.
	samplesMax = 1024
	// unknownAfter is how long a master may take to report its offset before the lag counts as unknown.
	unknownAfter = 2 * time.Second
)

// offsetSample is a master's replication offset at a point in time.
type offsetSample struct {
	offset int64
	at     time.Time
}

// A lagTracker measures replication lag. The command stream has no timestamps, so the lag is taken to be the age of the
// oldest sample of the master's offset that the cluster has not reached. It is safe for concurrent use.
type lagTracker struct {
	mu           sync.Mutex
	samples      []offsetSample // oldest first
	waitingSince time.Time      // the first query since the master last replied; zero if there is none
}

func (t *lagTracker) add(s offsetSample) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.samples) < samplesMax {
		t.samples = append(t.samples, s)
	} else {
		t.samples[samplesMax-1].offset = s.offset // keeping the earlier time can only overstate the lag
	}
}

// measure discards the samples up to the applied offset. It returns the newest remaining offset and the lag, or zeros.
func (t *lagTracker) measure(applied int64) (offset int64, lag time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(t.samples) > 0 && t.samples[0].offset <= applied {
		t.samples = t.samples[1:]
	}
	if len(t.samples) == 0 {
		return 0, 0
	}
	return t.samples[len(t.samples)-1].offset, time.Since(t.samples[0].at)
}

func (t *lagTracker) noteQuery() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waitingSince = cmp.Or(t.waitingSince, time.Now())
}

func (t *lagTracker) noteReply() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.waitingSince = time.Time{}
}

// isUnknown reports whether the master has stopped answering queries for its offset.
func (t *lagTracker) isUnknown() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !t.waitingSince.IsZero() && time.Since(t.waitingSince) > unknownAfter
}

package workload

import (
	"fmt"
	"sync"

	"redoubt/test/suites/faults/chaos/model"
)

// A revision is the state that a write produces if it takes effect. It is immutable.
type revision struct {
	id     string
	parent *revision
	depth  int // the number of its ancestors
	state  *model.State
}

// revisions is a tree of attempted writes, of which those that took effect must form a single line. It is safe for
// concurrent use.
type revisions struct {
	mu   sync.Mutex
	byID map[string]*revision
	line []*revision // the revisions that were observed, by depth
}

// propose adds a revision, whose parent must have been observed.
func (r *revisions) propose(rev *revision) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.byID[rev.id] = rev
}

// depth returns the depth of the newest observed revision.
func (r *revisions) depth() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.line) - 1
}

// observe records that a revision has taken effect. It must have at least the given depth.
func (r *revisions) observe(id string, floor int) (*revision, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	rev := r.byID[id]
	switch {
	case rev == nil:
		return nil, fmt.Errorf("revision %q was never written", id)
	case rev.depth < floor:
		return nil, fmt.Errorf("revision %s is stale: want at least %s", id, r.line[floor].id)
	case rev.depth == len(r.line):
		r.line = append(r.line, rev)
	case r.line[rev.depth] != rev:
		return nil, fmt.Errorf("revisions %s and %s have both replaced %s", id, r.line[rev.depth].id, rev.parent.id)
	}
	return rev, nil
}

// retract removes a revision that must never take effect.
func (r *revisions) retract(rev *revision) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byID, rev.id)
	if rev.depth < len(r.line) && r.line[rev.depth] == rev {
		return fmt.Errorf("revision %s was applied, but refused", rev.id)
	}
	return nil
}

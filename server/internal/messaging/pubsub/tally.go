package pubsub

// tally counts the clients, or the mirrors, that subscribe on one node.
//
// Client counts are summed across nodes. A mirror subscribes on every live voter, so mirror counts use the maximum.
type tally struct {
	channels map[uint64]uint32 // by hash
	patterns map[string]uint32
}

func newTally() tally { return tally{map[uint64]uint32{}, map[string]uint32{}} }

func (t tally) enter(c change) {
	if c.isPattern {
		enter(t.patterns, c.pattern, c.count)
	} else {
		enter(t.channels, c.hash, c.count)
	}
}

func enter[K comparable](counts map[K]uint32, name K, count uint32) {
	if count == 0 {
		delete(counts, name)
	} else {
		counts[name] = count
	}
}

// The callers of the following methods have the lock.

// mirrorTallies yields the mirrors of each node. It omits a node that does not answer, whose mirrors may have
// unsubscribed.
func (r *Remote) mirrorTallies(yield func(tally) bool) {
	if !yield(r.mirrors) {
		return
	}
	for _, n := range r.nodes {
		if !n.late && !yield(n.mirrors) {
			return
		}
	}
}

// mirrorsOf returns the number of mirrors that subscribe to a channel.
func (r *Remote) mirrorsOf(hash uint64) (count uint32) {
	for t := range r.mirrorTallies {
		count = max(count, t.channels[hash])
	}
	return count
}

// eachRemotePattern visits the patterns of the clients of other nodes, and of mirrors. The visits to one pattern add
// up.
func (r *Remote) eachRemotePattern(visit func(pattern string, subscribers uint32)) {
	for _, n := range r.nodes {
		for pattern, subscribers := range n.clients.patterns {
			visit(pattern, subscribers)
		}
	}
	mirrors := map[string]uint32{}
	for t := range r.mirrorTallies {
		for pattern, subscribers := range t.patterns {
			mirrors[pattern] = max(mirrors[pattern], subscribers)
		}
	}
	for pattern, subscribers := range mirrors {
		visit(pattern, subscribers)
	}
}

package raftnode

import (
	"fmt"
	"slices"
	"strings"
)

// condition says whether a voter can carry the group after this node has stopped. The values complete a sentence.
type condition string

const (
	voterReady    condition = "is ready"
	voterDown     condition = "is down"
	voterSilent   condition = "does not answer this node"
	voterBehind   condition = "is catching up"
	voterStalled  condition = "makes no progress"
	voterCorrupt  condition = "is corrupt"
	voterStopping condition = "stops first"
	voterFuture   condition = "does not vote yet"
)

// otherVoter is what a node that wants to stop knows about a present or future voter.
type otherVoter struct {
	id          uint64
	condition   condition
	wantsToStop bool
	unreached   []uint64 // the members with which the voter has no round trip
}

func (v otherVoter) isLinkedWith(o otherVoter) bool {
	return !slices.Contains(v.unreached, o.id) && !slices.Contains(o.unreached, v.id)
}

// otherVoters decides whether the group can spare this node.
type otherVoters []otherVoter

// inLinkedSets returns the ids of the voters that belong to any set of size ready voters that are all linked with each
// other. A majority that is linked only through its leader would not survive a transfer of leadership.
func (vs otherVoters) inLinkedSets(size int) (ids []uint64) {
	for _, v := range vs {
		if vs.completeSet(v, size) {
			ids = append(ids, v.id)
		}
	}
	return ids
}

// completeSet reports whether v forms such a set with some of these voters.
func (vs otherVoters) completeSet(v otherVoter, size int) bool {
	if v.condition != voterReady {
		return false
	}
	if size == 1 {
		return true
	}
	linked := slices.DeleteFunc(slices.Clone(vs), func(o otherVoter) bool { return o.id == v.id || !v.isLinkedWith(o) })
	for i, next := range linked {
		if linked[i+1:].completeSet(next, size-1) {
			return true
		}
	}
	return false
}

// allStop reports whether every voter wants to stop. With exceptDown, some may be down instead.
func (vs otherVoters) allStop(exceptDown bool) bool {
	stops := func(v otherVoter) bool { return v.wantsToStop }
	stays := func(v otherVoter) bool { return !v.wantsToStop && (v.condition != voterDown || !exceptDown) }
	return slices.ContainsFunc(vs, stops) && !slices.ContainsFunc(vs, stays)
}

func (vs otherVoters) allDown() bool {
	return !slices.ContainsFunc(vs, func(v otherVoter) bool { return v.condition != voterDown })
}

// obstacles describes the voters that are not ready, and the missing links between the others.
func (vs otherVoters) obstacles() string {
	var all []string
	for i, v := range vs {
		if v.condition != voterReady {
			all = append(all, fmt.Sprintf("node %d %s", v.id, v.condition))
			continue
		}
		for _, o := range vs[i+1:] {
			if o.condition == voterReady && !v.isLinkedWith(o) {
				all = append(all, fmt.Sprintf("nodes %d and %d do not reach each other", v.id, o.id))
			}
		}
	}
	return strings.Join(all, ", ")
}

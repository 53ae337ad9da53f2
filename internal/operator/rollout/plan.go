package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"redoubt/internal/shard"
)

// group is an observation of the Raft group of one shard. Its methods are pure.
type group struct {
	Layout
	number       int
	version      int64
	buildVersion int64 // the newest cluster version that the answering node supports
	members      []member
	record       *shard.Record // nil while sharding is off
}

// foreign is the ordinal of a member that is not a pod, such as a learner at another site. Rollouts never change such
// members.
const foreign = -1

type member struct {
	id      int64
	name    string
	ordinal int
	votes   bool
	active  bool // the leader hears from it
	corrupt bool
	vacant  bool // no process has taken its place yet
}

func (m member) isHealthyVoter() bool { return m.votes && m.active && !m.corrupt }

// step is a command that takes a group closer to its layout.
type step struct {
	purpose string // in the imperative
	command string
	args    []any
}

// change returns a step that applies a RAFT subcommand to members[0], or nil if members is empty.
func change(subcommand string, members []member) *step {
	if len(members) == 0 {
		return nil
	}
	m := members[0]
	return &step{fmt.Sprintf("%s %s (node %d)", subcommand, m.name, m.id), "RAFT", []any{subcommand, m.id}}
}

func filter(members []member, keep func(member) bool) []member {
	return slices.DeleteFunc(slices.Clone(members), func(m member) bool { return !keep(m) })
}

func names(members []member) string {
	var list []string
	for _, m := range members {
		list = append(list, m.name)
	}
	return strings.Join(list, ", ")
}

// wanted returns the members whose pods are in the layout.
func (g *group) wanted() []member {
	return filter(g.members, func(m member) bool { return m.ordinal != foreign && m.ordinal < g.Replicas })
}

// surplus returns the members whose pods are not in the layout.
func (g *group) surplus() []member {
	return filter(g.members, func(m member) bool { return m.ordinal >= g.Replicas })
}

// missing returns the layout's pods that are not yet members.
func (g *group) missing() (pods []member) {
	for ordinal := range g.Replicas {
		if !slices.ContainsFunc(g.members, func(m member) bool { return m.ordinal == ordinal }) {
			pods = append(pods, member{name: g.pod(g.number, ordinal), ordinal: ordinal})
		}
	}
	return pods
}

// promotion returns a step that undoes a demotion by an abandoned rollout.
func (g *group) promotion() *step {
	return change("promote",
		filter(g.wanted(), func(m member) bool { return !m.votes && m.active && !m.corrupt && !m.vacant }))
}

// demotion returns a step that demotes a surplus voter. Voters that are down go first, so that the active ones remain a
// majority.
func (g *group) demotion() *step {
	voters := filter(g.surplus(), func(m member) bool { return m.votes })
	down := filter(voters, func(m member) bool { return !m.active })
	return change("demote", append(down, voters...))
}

// addition returns a step that adds a member before its pod starts. This lets the pod join even if it reuses a removed
// member's volume.
func (g *group) addition() *step {
	missing := g.missing()
	if len(missing) == 0 {
		return nil
	}
	return &step{"add " + missing[0].name, "RAFT", []any{"ADD", "*", g.RaftAddr(g.number, missing[0].ordinal)}}
}

// resizing returns the next membership change that does not require a pod to start or stop.
func (g *group) resizing() *step { return cmp.Or(g.demotion(), g.addition()) }

// readmission makes a removed shard part of its cluster again.
func (g *group) readmission() *step {
	if g.record == nil || !g.record.Removed() {
		return nil
	}
	return &step{"readmit " + g.Set(g.number), "SHARD", []any{"REPAIR", "REJOIN"}}
}

// checkQuorum returns an error if the members that are down would cost the majority, either once the surplus has left
// or during a rolling update. Before Kubernetes 1.37, such an update replaces the pods from the highest ordinal down,
// and waits only for those that it has replaced.
func (g *group) checkQuorum() error {
	voters := filter(g.members, func(m member) bool {
		return m.ordinal < g.Replicas && (m.votes || m.ordinal != foreign && !m.vacant)
	})
	down := filter(voters, func(m member) bool { return !m.isHealthyVoter() })
	firstStopped := foreign
	for _, m := range filter(voters, member.isHealthyVoter) {
		firstStopped = max(firstStopped, m.ordinal)
	}
	stillDown := filter(down, func(m member) bool { return m.ordinal < firstStopped })
	majority := len(voters)/2 + 1
	switch {
	case g.demotion() != nil && len(voters)-len(down) < majority:
		return fmt.Errorf("the remaining pods would have no majority without %s", names(append(down, g.missing()...)))
	case !g.Compose && len(stillDown) > 0 && len(voters)-len(stillDown)-1 < majority:
		return fmt.Errorf("no pod is safe to stop until these are healthy voters: %s", names(stillDown))
	}
	return nil
}

// shards returns the shard map entries whose layout number satisfies match. A shard without pods has number 0.
func (g *group) shards(match func(number int) bool) []shard.Shard {
	if g.record == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(g.record.Map.Shards), func(s shard.Shard) bool {
		return !match(g.shardOf(s.Peers))
	})
}

func (g *group) surplusShards() []shard.Shard {
	return g.shards(func(number int) bool { return number > g.Shards })
}

func (g *group) surplusSlots() (count int) {
	for _, s := range g.surplusShards() {
		count += s.Slots.Len()
	}
	return count
}

// draining begins the removal of a surplus shard.
func (g *group) draining() *step {
	for _, s := range g.surplusShards() {
		if !s.Draining {
			return &step{
				fmt.Sprintf("begin to drain %s (shard %d)", g.Set(g.shardOf(s.Peers)), s.ID), "SHARD",
				[]any{"REMOVE", int64(s.ID)},
			}
		}
	}
	return nil
}

// checkShrunk returns an error while the group has surplus members, or the home shard lists surplus shards.
func (g *group) checkShrunk() error {
	if surplus := g.surplus(); len(surplus) > 0 {
		return fmt.Errorf("these surplus pods are still members: %s", names(surplus))
	}
	return g.checkDrained()
}

func (g *group) checkDrained() error {
	surplus := g.surplusShards()
	if g.number != 1 || len(surplus) == 0 {
		return nil
	}
	err := fmt.Errorf("%s still has %d slots", g.Set(g.shardOf(surplus[0].Peers)), surplus[0].Slots.Len())
	if problem := g.record.Map.Problem.Text; problem != "" {
		return fmt.Errorf("%w, and the last move has failed: %s", err, problem)
	}
	return err
}

// checkGrown returns an error until all of the group's pods are voters, and the home shard lists all shards.
func (g *group) checkGrown() error {
	learners := filter(g.wanted(), func(m member) bool { return !m.votes })
	if lacking := append(learners, g.missing()...); len(lacking) > 0 {
		return fmt.Errorf("these pods do not vote yet: %s", names(lacking))
	}
	for wanted := 2; g.number == 1 && wanted <= g.Shards; wanted++ {
		entries := g.shards(func(number int) bool { return number == wanted })
		if !slices.ContainsFunc(entries, func(s shard.Shard) bool { return !s.Joining && !s.Draining }) {
			return fmt.Errorf("%s is not a shard of the cluster yet", g.Set(wanted))
		}
	}
	return nil
}

package chaos

import (
	"slices"
	"time"

	"redoubt/test/suites/faults/chaos/workload"
)

const beat = workload.Beat

// victim is the node at which an event aims, with its group.
type victim struct {
	*node
	group *group
}

// event is a fault or an action of the operator. A fault lasts until the end of its episode.
type event struct {
	name   string
	weight int
	run    func(*cluster, victim)
	// brief means that its effect ends by itself. All other minor events must raise an alarm.
	brief bool
	// applies says whether the guarantees cover the event in this cluster. nil means always.
	applies func(*cluster, victim) bool
}

// minorEvents may overlap in any number, since none of them destroys data.
var minorEvents = []event{
	{name: "kill", weight: 5, run: kill},
	{name: "kill and restart", weight: 4, run: bounce, brief: true},
	{name: "kill the group", weight: 1, run: killGroup},
	{name: "cut power", weight: 3, run: cutPower, applies: syncsAlways},
	{name: "stop", weight: 4, run: stop},
	{name: "isolate", weight: 5, run: isolate},
	{name: "cut one way", weight: 2, run: cutOneWay},
	{name: "partition", weight: 2, run: partition},
	{name: "cut off the shard", weight: 2, run: cutOffShard, applies: hasShards},
	{name: "delay", weight: 4, run: delay},
	{name: "drop large packets", weight: 2, run: dropLargePackets},
	{name: "half-open", weight: 1, run: halfOpen, brief: true},
	{name: "reset connections", weight: 4, run: resetConnections, brief: true},
	{name: "slow disk", weight: 3, run: slowDisk},
	{name: "hang disk", weight: 2, run: hangDisk},
	{name: "fill disk", weight: 1, run: fillDisk},
	{name: "restart behind", weight: 4, run: restartBehind, applies: isRedundant},
	{name: "skew clock", weight: 1, run: skewClock, applies: isRedundant},
	{name: "archive outage", weight: 1, run: cutArchive, applies: hasArchive},
	{name: "transfer leadership", weight: 3, run: transfer, brief: true},
	{name: "maintenance", weight: 3, run: maintain, brief: true},
	{name: "move slots", weight: 12, run: moveSlots, brief: true, applies: hasShards},
}

// majorEvents use up the redundancy of a group, or change its members. Each begins and ends with a healthy cluster, and
// minor events disturb the recovery.
var majorEvents = []event{
	{name: "lose volume", weight: 5, run: loseVolume, applies: isRedundant},
	{name: "damage volume", weight: 2, run: damageVolume, applies: canHeal},
	{name: "roll back volume", weight: 2, run: rollBackVolume, applies: isRedundant},
	{name: "unmount volumes", weight: 3, run: unmountVolumes, applies: leavesEvidence},
	{name: "cut power", weight: 2, run: cutPower, applies: isRedundant},
	{name: "strand idle workers", weight: 6, run: strandWorkers, applies: leavesHomeUp},
	{name: "blackout", weight: 2, run: blackout},
	{name: "rolling restart", weight: 1, run: rollingRestart},
	{name: "add member", weight: 2, run: addMember},
	{name: "remove member", weight: 4, run: removeMember, applies: isSurplus},
	{name: "change role", weight: 3, run: changeRole, applies: isSurplus},
	{name: "add shard", weight: 1, run: addShard, applies: mayGrow},
	{name: "remove shard", weight: 2, run: removeShard, applies: isLastShard},
}

func syncsAlways(c *cluster, _ victim) bool { return !c.plan.everysec }
func hasShards(c *cluster, _ victim) bool   { return len(c.groups) > 1 }
func hasArchive(c *cluster, _ victim) bool  { return c.plan.archive }
func mayGrow(c *cluster, _ victim) bool     { return c.plan.sharded && len(c.nodes()) < 6 }
func isRedundant(_ *cluster, v victim) bool { return len(v.group.voters()) >= 3 }
func isSurplus(_ *cluster, v victim) bool   { return v.learner || len(v.group.voters()) > 3 }
func canHeal(c *cluster, v victim) bool     { return c.plan.selfHeal && isRedundant(c, v) }

func leavesHomeUp(c *cluster, v victim) bool { return v.group != c.home() || isRedundant(c, v) }

func isLastShard(c *cluster, v victim) bool {
	return hasShards(c, v) && v.group == c.groups[len(c.groups)-1]
}

// runEpisode lets a few events overlap, and repairs the faults. The next episode may begin before the cluster has
// recovered.
func (c *cluster) runEpisode() {
	major := c.oneIn(3)
	minor := 1 + c.IntN(3)
	if major {
		c.settle()
		c.runOneOf(majorEvents)
		minor--
	}
	for i := range minor {
		if (major || i > 0) && c.oneIn(3) {
			c.interrupt()
			continue
		}
		time.Sleep(c.upTo(600 * time.Millisecond))
		c.runOneOf(minorEvents)
	}
	disturbed := time.Now()
	time.Sleep(200*time.Millisecond + c.upTo(4*time.Second))
	if !major && c.oneIn(3) {
		c.checkService(disturbed)
	}
	c.repair()
	if major || c.oneIn(2) {
		c.settle()
	}
}

func (c *cluster) runOneOf(events []event) {
	g := pick(c.dice, c.groups...)
	v := victim{node: pick(c.dice, g.nodes...), group: g}
	if c.oneIn(3) {
		v.node = g.leader()
	}
	var lots []event
	for _, e := range events {
		if e.applies == nil || e.applies(c, v) {
			lots = append(lots, slices.Repeat([]event{e}, e.weight)...)
		}
	}
	e := pick(c.dice, lots...)
	// Most calls begin within a few milliseconds after a beat, so that is when an event can catch them in flight.
	time.Sleep(time.Until(time.Now().Truncate(beat).Add(beat + time.Duration(c.Int64N(int64(beat/10))))))
	c.logf("%s: %v", e.name, v.node)
	e.run(c, v)
	c.settled = false
}

package chaos

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/tier"
)

// A copy proves the writes that were acknowledged at least this long before it was cut off.
const (
	memberLag   = 500 * time.Millisecond
	everysecLag = 2500 * time.Millisecond // in addition to the others
	archiveLag  = 2 * time.Second
)

// TestLosses takes more from a shard than Raft tolerates. An operator who picks any row of the recovery plan must get
// it serving and archiving again, and lose only the writes that the row has named. Tokens stay set afterwards.
func TestLosses(t *testing.T) {
	forEachSeed(t, tier.Pick[uint64](2, 13, 100), runLosses)
}

func runLosses(c *cluster) {
	g := pick(c.dice, c.groups...)
	l := &ledger{key: "ledger", acked: map[string]span{}}
	if g != c.home() {
		l.key = c.assignKey(g)
	}
	c.must(l.write(g.nodes[0]))
	for i := range uint64(2) {
		c.dice = newDice(c.seed, i+1)
		d := &disaster{cluster: c, group: g, ledger: l}
		d.run()
	}
}

// disaster is one loss of volumes in a group, until the group is back in service.
type disaster struct {
	*cluster
	group  *group
	ledger *ledger

	struck      time.Time
	away        []*node // down or cut off
	archiveDown bool
	emptied     []*node // the voters that have lost their volumes
	backupFile  string
	chosen      time.Time // when the operator last made a choice
	acted       time.Time // when the operator or a fault last changed something
}

// backup has a copy of each volume of a group.
type backup struct {
	taken   time.Time
	volumes map[*node]string
}

func (d *disaster) run() {
	if d.plan.archive {
		d.awaitArchive(d.group)
	}
	idle := d.oneIn(5)
	writers := d.nodes()
	if idle {
		d.logf("no writes until the loss")
		writers = nil
		time.Sleep(memberLag + everysecLag)
	}
	stop := d.ledger.startWriters(writers, 2*beat)
	defer func() { stop() }()
	switch {
	case idle && !d.plan.sharded && d.oneIn(2):
		d.runClones()
	case d.plan.everysec && d.oneIn(3):
		d.cutMajority()
	default:
		var backups []backup
		for range 2 {
			time.Sleep(time.Second + d.upTo(2*time.Second))
			v := victim{node: pick(d.dice, d.group.nodes...), group: d.group}
			backups = append(backups, d.backUp(v.node))
			d.moveOn(v)
		}
		outvoted := d.strike(backups)
		d.checkNoHalt()
		d.mayHalt = outvoted && !idle
	}
	if idle {
		d.ledger.excused = nil
		stop = d.ledger.startWriters(d.nodes(), 2*beat)
	}
	d.resolve()
	stop()
	d.awaitCalm()
	for _, n := range d.nodes() {
		d.must(d.ledger.audit(n))
	}
	d.checkNoHalt()
	d.mayHalt = false
}

// backUp copies the volumes. In an unsharded cluster, it also saves a backup file from source.
func (d *disaster) backUp(source *node) backup {
	d.logf("copy the volumes")
	b := backup{taken: time.Now(), volumes: map[*node]string{}}
	for _, n := range d.group.nodes {
		b.volumes[n] = n.SnapshotVolume()
	}
	if !d.plan.sharded {
		d.backupFile = filepath.Join(d.t.TempDir(), "backup")
		if out, err := d.redoubt("backup", "--addr", source.Addr, "--out", d.backupFile); err != nil {
			d.must(fmt.Errorf("%w: %s", err, out))
		}
	}
	return b
}

// moveOn may give the group a new term or a new member, which earlier copies know nothing of.
func (d *disaster) moveOn(v victim) {
	events := []event{{name: "transfer leadership", run: transfer}, {name: "kill", run: kill},
		{name: "kill the group", run: killGroup}}
	if isRedundant(d.cluster, v) {
		events = append(events, event{name: "lose volume", run: loseVolume})
	}
	if e := pick(d.dice, events...); d.oneIn(2) {
		d.logf("%s: %v", e.name, v.node)
		e.run(d.cluster, v)
		d.settled = false
		d.repair()
		d.settle()
	}
}

// cutMajority cuts the power of a majority while the others keep what they have applied. That loss halts nothing,
// because everysec permits it.
func (d *disaster) cutMajority() {
	time.Sleep(time.Second + d.upTo(2*time.Second))
	majority := d.group.voters()[:len(d.group.voters())/2+1]
	d.logf("cut the power of %v", majority)
	for _, n := range majority {
		n.cutPower()
	}
	d.away = without(d.group.nodes, majority...)
	for _, n := range d.away {
		n.dataLost = true
		n.incarnation = ""
		pick(d.dice, kill, isolate)(d.cluster, victim{node: n})
	}
	d.struck = time.Now()
	d.excuse(d.struck.Add(-everysecLag), d.struck)
	if d.oneIn(3) {
		return
	}
	// Nothing is lost until the majority stops waiting for the longest log, after 50 election timeouts.
	d.restartExited()
	for d.ledger.write(majority[0]) != nil && time.Since(d.struck) < 90*time.Second {
		time.Sleep(time.Second)
	}
}

// strike rolls back or empties some volumes. It reports whether old copies can outvote the sound ones.
func (d *disaster) strike(backups []backup) (outvoted bool) {
	g := d.group
	var proven []time.Time // by each copy that remains
	if d.plan.archive {
		d.awaitArchive(g)
	}
	time.Sleep(time.Second + d.upTo(5*time.Second))
	if d.plan.archive {
		proven = append(proven, time.Now().Add(-archiveLag))
		if d.oneIn(2) {
			d.setArchiveDown(true)
			time.Sleep(d.upTo(4 * time.Second))
		}
	}
	quorum := len(g.voters())/2 + 1
	count := quorum // leaves the most witnesses
	if d.oneIn(3) {
		count = 1 + d.IntN(len(g.nodes))
	}
	// If all founders are empty, only the archive shows that there was a cluster.
	emptyMax := len(g.voters()) - 1
	if d.plan.archive {
		emptyMax = count
	}
	empty := min(pick(d.dice, 0, 0, 0, 0, 0, 1, count, count), emptyMax)
	backups = pick(d.dice, backups, backups[:1], backups[1:])
	begun := time.Now()
	var hit []*node
	for _, i := range d.Perm(max(count, len(g.voters())))[:count] {
		g.nodes[i].kill()
		hit = append(hit, g.nodes[i])
	}
	for _, n := range without(g.nodes, hit...) {
		proven = append(proven, begun.Add(-memberLag))
		if !d.oneIn(6) {
			d.logf("%v is away", n)
			d.away = append(d.away, n)
			pick(d.dice, kill, isolate)(d.cluster, victim{node: n})
		}
	}
	for _, n := range hit[:empty] {
		d.empty(n)
		if !n.learner {
			d.emptied = append(d.emptied, n)
		}
	}
	for _, n := range hit[empty:] {
		b := pick(d.dice, backups...)
		d.logf("roll %v back to %s", n, b.taken.Format(timeOfDay))
		n.RestoreVolume(b.volumes[n])
		proven = append(proven, b.taken.Add(-memberLag))
	}
	d.struck = time.Now()
	if count >= quorum {
		hit = g.nodes
		g.clusterID = ""
		horizon := slices.MaxFunc(proven, time.Time.Compare)
		if d.plan.everysec {
			horizon = horizon.Add(-everysecLag)
		}
		d.excuse(horizon, d.struck)
	}
	for _, n := range hit {
		n.incarnation = ""
		n.dataLost = true
	}
	return count >= quorum && empty < count
}

func (d *disaster) excuse(from, to time.Time) {
	d.ledger.excused = append(d.ledger.excused, span{from, to})
}

func (d *disaster) empty(n *node) {
	d.logf("empty the directory of %v", n)
	n.kill()
	n.DropVolume()
	n.stopped = true
	n.ExitCode = 0 // its advice has been followed
}

func (d *disaster) setArchiveDown(down bool) {
	d.logf("archive down: %v", down)
	d.archiveDown = down
	for _, n := range d.nodes() {
		n.Machine().SetArchiveDown(down)
	}
}

// resolve lets the operator work while nodes are killed, and the missing copies return one by one.
func (d *disaster) resolve() {
	d.restartExited()
	time.Sleep(pick(d.dice, 0, 4*time.Second, 4*time.Second)) // enough for old copies to elect a leader
	d.checkNoEmptyCluster()
	kills := d.IntN(4)
	for {
		time.Sleep(beat)
		d.restartExited()
		time.Sleep(500*time.Millisecond + d.upTo(2*time.Second))
		switch {
		case kills > 0 && d.oneIn(5):
			kills--
			for _, n := range d.someOf(d.group.nodes) {
				d.logf("kill %v", n)
				n.kill()
			}
			d.acted = time.Now()
		case len(d.away) > 0 && d.oneIn(4):
			d.logf("%v returns", d.away[0])
			d.away = d.away[1:]
			scenario.Network().Heal()
			d.disturbAround(cut, d.away...)
		case d.archiveDown && d.oneIn(4):
			d.setArchiveDown(false)
		default:
			d.operate()
		}
		if len(d.away) > 0 || d.archiveDown { // the operator gives up no copy that may return
			d.acted = time.Now()
		} else if err := d.checkServes(); err == nil {
			return
		} else if time.Since(d.struck) > 3*time.Minute {
			d.must(fmt.Errorf("the operator is stuck: %.400v\n%s", err, d.status(d.group.leader())))
		}
	}
}

// checkNoEmptyCluster checks that a majority of empty voters does not start over, even while it can reach neither the
// other members nor the archive.
func (d *disaster) checkNoEmptyCluster() {
	if len(d.emptied) <= len(d.group.voters())/2 {
		return
	}
	n := pick(d.dice, d.emptied...)
	if reply, err := n.call("SCARD", d.ledger.key); err == nil {
		d.must(fmt.Errorf("%v serves an empty cluster: SCARD returned %s", n, reply))
	}
}

// checkServes returns an error unless the group is healthy, takes writes, and archives them.
func (d *disaster) checkServes() error {
	if err := d.group.checkHealth(map[*node]info{}); err != nil {
		return err
	}
	for _, n := range d.nodes() {
		if err := d.ledger.write(n); err != nil {
			return err
		}
		s := n.info("archive")
		isOpen := s["archive_state"] == "shipping" || s["archive_state"] == "standby"
		if d.plan.archive && (!isOpen || s.number("archive_base_index") <= 0) {
			return fmt.Errorf("%v does not archive: %v", n, s)
		}
	}
	return nil
}

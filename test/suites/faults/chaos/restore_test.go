package chaos

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// overlapSegments archives some entries again, cut at other places, as a node does that has missed the reports of
// another. Faults cause that too, but seldom in the part of the log that a restore replays.
func (c *cluster) overlapSegments(location string) {
	ctx := c.t.Context()
	store, err := objectstore.Open(location, objectstore.S3Options{})
	c.must(err)
	reader, err := archive.OpenReader(ctx, store, archive.Identities{})
	c.must(err)
	history, err := reader.History(ctx, 0)
	c.must(err)
	var entries []*pb.Entry
	for chunk, err := range history.Read(ctx, history.Bases[len(history.Bases)-1].Index+1, history.End()) {
		c.must(err)
		entries = append(entries, chunk.Entries...)
	}
	writer, err := archive.OpenWriter(ctx, store, history.Line, archive.Recipients{})
	c.must(err)
	for range min(len(entries), 4) {
		rest := entries[c.IntN(len(entries)):]
		segment, err := writer.Append(ctx, rest[:1+c.IntN(min(len(rest), 60))], nil)
		c.must(err)
		c.logf("archive entries %d-%d again", segment.First, segment.Last)
	}
}

// pointKey is set to "before" and "after" around the point to restore.
const pointKey = "restore-point"

// markRestorePoint marks a point amid the writes of a calm cluster, in the archive or by a backup. The check that it
// returns restores that point, once the clients have finished.
func (c *cluster) markRestorePoint() (check func()) {
	archived := c.plan.archive && !c.home().mayHaveGap
	if c.plan.sharded || !archived && !c.oneIn(3) {
		return func() {}
	}
	if archived {
		c.awaitArchive(c.home())
	}
	marked := time.Now()
	c.insist(c.home(), "SET", pointKey, "before")
	defer c.insist(c.home(), "SET", pointKey, "after")
	if archived {
		time.Sleep(2*time.Millisecond + c.upTo(beat))
		return func() {
			point := c.findRestorePoint()
			c.overlapSegments(archiveIn(c.dir))
			if c.oneIn(2) && !c.skewed {
				c.pruneBefore(marked)
			}
			c.checkRestore("--from="+archiveIn(c.dir), point)
		}
	}
	file := filepath.Join(c.dir, "backup")
	args := []string{"backup", "--addr", pick(c.dice, c.nodes()...).Addr, "--out", file}
	if c.plan.password != "" {
		args = append(args, "--password", c.plan.password)
	}
	c.must(c.clients.AmidWrites(func() { harness.MustRun(c.t, args...) }))
	return func() { c.checkRestore("--from=" + file) }
}

// pruneBefore makes a new base, and deletes as much of the archive as a restore to a point in time can spare.
func (c *cluster) pruneBefore(point time.Time) {
	const margin = 2 * time.Second
	n := c.home().leader()
	_ = c.try(n, "RAFT", "ARCHIVE", "BASE") // it may outlast the call
	_ = c.try(n, "RAFT", "ARCHIVE", "PRUNE", fmt.Sprint(int((time.Since(point) + margin).Seconds())))
}

// pruneToHeir leaves only a base that has inherited files from a deleted one. Under load, compactions replace the few
// tables of a state between any two bases, so this needs an idle cluster.
func (c *cluster) pruneToHeir() {
	n := c.home().leader()
	for range 2 {
		c.insist(c.home(), "EXPIRE", "absent", "1") // gives the base an index of its own
		_ = c.try(n, "RAFT", "ARCHIVE", "BASE")     // it may outlast the call
	}
	time.Sleep(time.Second + beat)
	_ = c.try(n, "RAFT", "ARCHIVE", "PRUNE", "1")
}

// foundPoint matches the index and the time of the writes on both sides of the point. The listing includes the flushes
// and swaps of other clients.
var foundPoint = regexp.MustCompile(`(?m)^(\d+) +(\S+) .*before.*\n(?:.*(?:FLUSH|SWAPDB).*\n)*(\d+) +(\S+) .*after`)

// findRestorePoint returns a flag that selects the first or the last state between the marks.
func (c *cluster) findRestorePoint() string {
	c.awaitArchive(c.home())
	out := harness.MustRun(c.t, "archive", "find", archiveIn(c.dir), "--key", pointKey)
	found := foundPoint.FindStringSubmatch(out)
	if found == nil {
		c.must(fmt.Errorf("the archive lacks the marks:\n%s", out))
	}
	first, err := strconv.Atoi(found[1])
	c.must(err)
	begin, err := time.Parse(time.RFC3339, found[2])
	c.must(err)
	if found[2] < found[4] && !c.oneIn(3) {
		return "--at=" + pick(c.dice, archive.FormatTime(begin.Add(time.Millisecond)), found[4])
	}
	return "--before=" + pick(c.dice, strconv.Itoa(first+1), found[3])
}

// checkRestore restores the marked point on a spare machine.
func (c *cluster) checkRestore(flags ...string) {
	c.logf("restore %v", flags)
	p := nodetest.NewProcess(c.t, "", 0, "10.1.0.1:6379", "--protected-mode=no")
	if c.plan.password != "" {
		p.Args = append(p.Args, "--requirepass", c.plan.password)
	}
	out, err := harness.Run(slices.Concat([]string{"restore", "--data-dir", p.Dir}, flags)...)
	if strings.Contains(out, "has occurred more than once") && c.skewed {
		return
	}
	if err != nil {
		c.must(fmt.Errorf("restore: %w\n%s", err, out))
	}
	p.Launch()
	defer p.Kill()
	c.must(c.clients.CheckRestored(p.Addr))
	n := &node{Process: p, password: c.plan.password}
	if mark, err := n.call("GET", pointKey); mark != "before" {
		c.must(fmt.Errorf("the restore has missed its point: the mark is %s (error %v)", mark, err))
	}
}

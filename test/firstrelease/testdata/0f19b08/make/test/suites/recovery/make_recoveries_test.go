package recovery_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// recordedRecovery is Recovery in fixtures.go of later builds.
type recordedRecovery struct {
	Name     string
	Line     string
	State    recordedState
	Replaced *recordedState
	Archived []recordedCall
}

// TestMakeRecoveries stores what the recovery procedures of this release leave behind.
func TestMakeRecoveries(t *testing.T) {
	storeState(t, "recoveries.gob.gz",
		[]recordedRecovery{recordOverwritten(t), recordRecovered(t), recordAccepted(t), recordCloned(t)})
}

// newArchiving returns a single node with an archive.
func newArchiving(t *testing.T, archive string) *harness.Node {
	return harness.NewNode(t, 1, "--raft-listen", ports.Cluster.Free(t), "--archive", archive)
}

// fillEarly makes the key "early" among others, and a user whose rule names RAFT ACCEPT-LOSS.
func fillEarly(p *harness.Node) {
	for i := range 10 {
		p.MustDo("RPUSH", fmt.Sprint("list", i), "a", "b")
		p.MustDo("HSET", fmt.Sprint("hash", i), "f", "v")
	}
	p.MustDo("ACL", "SETUSER", "operator", "on", ">secret", "+raft|accept-loss")
	p.MustDo("SET", "early", "1")
}

func askRecovered(p *harness.Node) []recordedCall {
	return recordCalls(p.Process, callsOf("DBSIZE", "MGET early lost staged later", "LRANGE list9 0 -1", "ACL GETUSER operator"))
}

// packRecovery kills a node, and stores its directory and its archive, if it has one.
func packRecovery(t *testing.T, r recordedRecovery, p *harness.Node, archive string) recordedRecovery {
	if archive != "" {
		r.Line = p.RaftField("cluster")
	}
	p.Kill()
	packDir(t, p.Dir, r.Name+"-directory.tar.gz")
	replayed(t, p.Dir, &r.State)
	if archive != "" {
		packDir(t, archive, r.Name+"-archive.tar.gz")
		r.Archived = askRecovered(harness.StartRestored(t, "--from", archive, "--line", r.Line))
	}
	t.Logf("%s: the node has %v, and the archive %v", r.Name, r.State.Calls[:2], r.Archived)
	return r
}

// recordOverwritten rewinds a node with --overwrite-to.
func recordOverwritten(t *testing.T) recordedRecovery {
	archive := t.TempDir()
	p := newArchiving(t, archive)
	p.Start()
	fillEarly(p)
	harness.SetArchived(t, p.Process, "early")
	moment := passMoment()
	harness.SetArchived(t, p.Process, "lost")
	p.Kill()
	p.Args = append(p.Args, "--overwrite-to", moment)
	p.Launch()
	harness.AwaitKeyCount(t, p.Process, 1, "early", "lost")
	harness.SetArchived(t, p.Process, "later")
	return packRecovery(t, recordedRecovery{Name: "overwritten", State: recordedState{Calls: askRecovered(p)}}, p, archive)
}

// recordRecovered runs redoubt recover without a plan on the last of three nodes, and does not start it.
func recordRecovered(t *testing.T) recordedRecovery {
	c := harness.StartCluster(t)
	c.AwaitNewestVersion(t)
	p := c[0]
	fillEarly(p)
	r := recordedRecovery{Name: "recovered", State: recordedState{Calls: askRecovered(p)}, Replaced: new(recordedState)}
	cluster := p.RaftField("cluster")
	for _, p := range c {
		p.Kill()
	}
	harness.MustRun(t, "recover", "--data-dir", p.Dir, "--lose-what-was-not-copied", cluster)
	r = packRecovery(t, r, p, "")
	replayed(t, filepath.Join(p.Dir, "before-recovery"), r.Replaced)
	return r
}

// recordAccepted rolls a node back behind its archive, and ends the halt with RAFT ACCEPT-LOSS.
func recordAccepted(t *testing.T) recordedRecovery {
	archive := t.TempDir()
	p := newArchiving(t, archive)
	p.Start()
	fillEarly(p)
	harness.SetArchived(t, p.Process, "early")
	snapshot := p.SnapshotVolume()
	harness.SetArchived(t, p.Process, "lost")
	p.RestoreVolume(snapshot)
	p.Launch()
	var loss []string
	nodetest.Eventually(t, "the status names a loss", func() bool {
		out, _ := harness.Run("status", "--addr", p.Addr)
		loss = regexp.MustCompile(`\(loss (\w+)\)`).FindStringSubmatch(out)
		return loss != nil
	})
	p.MustDo("RAFT", "ACCEPT-LOSS", loss[1])
	harness.AwaitKeyCount(t, p.Process, 1, "early", "lost")
	p.MustDo("SET", "later", "1")
	return packRecovery(t, recordedRecovery{Name: "accepted", State: recordedState{Calls: askRecovered(p)}}, p, "")
}

// recordCloned covers Clones: a copy of a node writes to its archive, and the node logs that fork as foreign.
func recordCloned(t *testing.T) recordedRecovery {
	archive := t.TempDir()
	p, clone := newArchiving(t, archive), newArchiving(t, archive)
	p.Start()
	fillEarly(p)
	harness.SetArchived(t, p.Process, "early")
	clone.RestoreVolume(p.SnapshotVolume())
	clone.Start()
	harness.SetArchived(t, clone.Process, "staged")
	clone.Kill()
	time.Sleep(5 * time.Second) // the node looks for clones after a pause
	p.MustDo("SET", "later", "1")
	harness.AwaitArchiveInfo(t, p.Process, "archive_state:refused")
	return packRecovery(t, recordedRecovery{Name: "cloned", State: recordedState{Calls: askRecovered(p)}}, p, "")
}

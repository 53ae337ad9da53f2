//go:build e2e

package recovery_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const (
	smallVolume = 16 << 20
	fillerBytes = 30_000
	// resumeLimit is how long writes may still be rejected after enough keys were deleted.
	resumeLimit = 15 * time.Second
)

func startOnSmallVolume(t *testing.T, flags ...string) *harness.Node {
	p := harness.NewNode(t, 1, flags...)
	scenario.DiskOf(p.Process).SetCapacity(p.Dir, smallVolume)
	p.Start()
	return p
}

func filler(i int) string { return harness.Incompressible(uint64(i), fillerBytes) }

// fillUp numbers keys or fields from 0 until the node keeps rejecting them, and returns how many it has stored.
func fillUp(t *testing.T, p *harness.Node, command ...string) (count int) {
	t.Helper()
	conn := harness.Dial(t, p.Addr)
	for accepted := time.Now(); time.Since(accepted) < 3*time.Second; {
		switch _, err := conn.Do(append(command, fmt.Sprint(count), filler(count))...); {
		case err == nil:
			count++
			accepted = time.Now()
			if count*fillerBytes > smallVolume {
				t.Fatal("the node has stored more than its volume holds")
			}
		case strings.HasPrefix(err.Error(), "MISCONF"):
			time.Sleep(time.Second)
		default:
			t.Fatal(err)
		}
	}
	if count*fillerBytes < smallVolume/2 {
		t.Fatalf("only %d bytes fit on the volume", count*fillerBytes)
	}
	return count
}

// pipelineUntilFull sends count commands at once, and returns how many of them had enough disk space.
func pipelineUntilFull(t *testing.T, p *harness.Node, count int, command func(i int) []string) (executed int) {
	t.Helper()
	var pipeline []byte
	for i := range count {
		pipeline = append(pipeline, nodetest.Command(command(i)...)...)
	}
	conn := harness.Dial(t, p.Addr)
	if _, err := conn.Write(pipeline); err != nil {
		t.Fatal(err)
	}
	for range count {
		if _, err := conn.Receive(); err == nil {
			executed++
		} else if !strings.HasSuffix(err.Error(), "reads and deletes go on") {
			t.Fatal(err)
		}
	}
	return executed
}

func TestStatedVolumeSize(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := harness.StartNode(t, "--volume-size", fmt.Sprint(smallVolume))
		count := fillUp(t, p, "SET")
		p.CutPower()
		p.Start()
		p.MustAnswer(filler(0), "GET", "0")
		for i := 0; i < count; i += 2 {
			p.MustAnswer("1", "DEL", fmt.Sprint(i))
		}
		time.Sleep(resumeLimit)
		p.MustDo("SET", "0", filler(0))
	})
}

func TestFullVolume(t *testing.T) {
	for name, c := range map[string]struct {
		set, get, del []string
		noLinks       bool
	}{
		"strings":       {[]string{"SET"}, []string{"GET"}, []string{"DEL"}, false},
		"no hard links": {[]string{"SET"}, []string{"GET"}, []string{"DEL"}, true},
		"hash":          {[]string{"HSET", "hash"}, []string{"HGET", "hash"}, []string{"HDEL", "hash"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			scenario.Simulate(t, func(t *testing.T) {
				p := startOnSmallVolume(t)
				if c.noLinks {
					scenario.DiskOf(p.Process).DisableLinks()
				}
				count := fillUp(t, p, c.set...)
				p.CutPower()
				p.Start()
				for i := 0; i < count; i += 4 {
					p.MustAnswer("1", append(c.del, fmt.Sprint(i))...)
				}
				time.Sleep(resumeLimit)
				for i := range count {
					if i%16 == 0 {
						p.MustDo(append(c.set, fmt.Sprint(i), filler(i))...)
					} else if i%4 != 0 && p.MustDo(append(c.get, fmt.Sprint(i))...) != filler(i) {
						t.Fatalf("value %d is wrong", i)
					}
				}
			})
		})
	}
}

// TestRewritesOnFullVolume pipelines short commands that add no data, but write each value again.
func TestRewritesOnFullVolume(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		count := fillUp(t, p, "SET")
		pipelineUntilFull(t, p, count, func(i int) []string {
			return []string{"RENAME", fmt.Sprint(i), fmt.Sprint("new", i)}
		})
		time.Sleep(resumeLimit)
		if free := p.Info("raft_free_disk_bytes"); free < smallVolume/5 {
			t.Errorf("the old values stay on the disk, which has %d bytes free", free)
		}

		p.Machine().Disk().Fill(900 << 10)
		p.AwaitReply("not even a delete", "DEL", "missing")
		p.MustDo("FLUSHALL")
		time.Sleep(resumeLimit)
		p.MustDo("SET", "key", "value")
	})
}

// TestPendingEntriesLeaveRoomForDeletions runs a consumer that never acknowledges, and so grows its pending list.
func TestPendingEntriesLeaveRoomForDeletions(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		const entries, groups = 20_000, 100
		const fill = "for i = 1, ARGV[1] do redis.call('XADD', KEYS[1], '*', 'f', 1) end"
		p.MustDo("EVAL", fill, "1", "q", fmt.Sprint(entries))
		for i := range groups {
			p.MustDo("XGROUP", "CREATE", "q", fmt.Sprint(i), "0")
		}
		fillUp(t, p, "SET")
		for group, rejected := 0, false; !rejected; group++ { // it fails when the groups run out
			read := func(int) []string {
				return []string{"XREADGROUP", "GROUP", fmt.Sprint(group), "c", "COUNT", "500", "STREAMS", "q", ">"}
			}
			rejected = pipelineUntilFull(t, p, entries/500, read) < entries/500
		}
		p.MustAnswer("1", "DEL", "q")
	})
}

// TestPopsWithOneFullVolume pipelines deletions that each rewrite a page, and so outrun a slow follower's compactions.
func TestPopsWithOneFullVolume(t *testing.T) {
	const members, batch, memberBytes, pops = 16_000, 400, 300, 3000
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.NewFounders(t)
		for _, p := range c {
			scenario.DiskOf(p.Process).SetCapacity(p.Dir, smallVolume)
			p.Launch()
		}
		leader := c.Leader(t)
		for first := 0; first < members; first += batch {
			member := func(i int) []string { return []string{harness.Incompressible(uint64(first+i), memberBytes)} }
			leader.MustDo(harness.Numbered(batch, member, "SADD", "set")...)
			time.Sleep(200 * time.Millisecond)
		}
		low := c.Others(leader)[0]
		for range 2 { // the node frees space the first time
			low.Machine().Disk().Fill(2600 << 10)
			time.Sleep(3 * time.Second)
		}
		low.Machine().Disk().Slow(5 * time.Millisecond)
		pipelineUntilFull(t, leader, pops, func(int) []string { return []string{"SPOP", "set"} })
		time.Sleep(resumeLimit)
		low.MustAnswer(fmt.Sprint(members-pops), "SCARD", "set")
		if strings.Contains(low.Output(), "postponing compactions") {
			t.Error("the pops have taken the space that compactions need")
		}
	})
}

// TestLowFollowerCatchesUp leaves a follower less space than the leader's retry of the missed entries takes.
func TestLowFollowerCatchesUp(t *testing.T) {
	const writes = 32
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.NewFounders(t, "--min-free-disk", "4mb")
		for _, p := range c {
			p.Launch()
		}
		leader := c.Leader(t)
		low := c.Others(leader)[0]
		low.Kill()
		for i := range writes {
			leader.MustDo("SET", "key", filler(i))
		}
		low.Machine().Disk().Fill(2500 << 10)
		low.Launch()
		low.AwaitCaughtUp()
		if strings.Contains(low.Output(), "snapshot arriving") {
			t.Error("the follower has not caught up from the log")
		}
	})
}

// TestShortCommandsCannotFillVolume asks for twice the volume in one pipeline of a few kilobytes.
func TestShortCommandsCannotFillVolume(t *testing.T) {
	const count, valueBytes = 32, 1 << 20
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		p.MustDo("SET", "source", harness.Incompressible(1, valueBytes))
		script := "for i = 1, ARGV[1] do redis.call('COPY', 'source', i) end"
		harness.WantRefusal(t, "MISCONF")(p.Do("EVAL", script, "0", fmt.Sprint(count)))
		stored := pipelineUntilFull(t, p, count, func(i int) []string { return []string{"COPY", "source", fmt.Sprint(i)} })
		if stored*valueBytes < smallVolume/4 { // a row counts three times until it is compacted
			t.Errorf("only %d copies fit on the volume", stored)
		}
		p.MustDo("SAVE")
		p.CutPower()
		p.Start()
		p.MustAnswer(fmt.Sprint(stored+1), "DBSIZE")
	})
}

func TestIndexBuildPausesOnFullVolume(t *testing.T) {
	const documents, tagBytes, fields = 2000, 500, 8
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		pipelineUntilFull(t, p, documents, func(i int) []string {
			return []string{"HSET", fmt.Sprint(i), "tag", fmt.Sprintf("%x", harness.Incompressible(uint64(i), tagBytes/2))}
		})
		p.Machine().Disk().Fill(smallVolume / 2)
		field := func(i int) []string { return []string{"tag", "AS", fmt.Sprint("tag", i), "TAG"} }
		p.MustDo(harness.Numbered(fields, field, "FT.CREATE", "index", "SCHEMA")...)
		time.Sleep(resumeLimit)
		p.AwaitReply("indexing 1", "FT.INFO", "index")
		p.MustAnswer("1", "DEL", "0")
		p.Machine().Disk().Repair()
		scenario.DiskOf(p.Process).SetCapacity(p.Dir, 8*smallVolume)
		p.AwaitReply("indexing 0", "FT.INFO", "index")
	})
}

// TestLongIndexedDocumentsExpireOnFullVolume deletes documents that each rewrite a page for every word.
func TestLongIndexedDocumentsExpireOnFullVolume(t *testing.T) {
	tier.Long(t)
	const words, wordBytes, rejectionsMax = 100, 8, 10
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		p.MustDo("FT.CREATE", "index", "SCHEMA", "text", "TEXT")
		expiry := time.Now().Add(10 * time.Minute)
		script := fmt.Sprintf("redis.call('HSET', KEYS[1], 'text', ARGV[1]) redis.call('EXPIREAT', KEYS[1], %d)",
			expiry.Unix())
		for i, rejections := 0, 0; rejections < rejectionsMax; i++ {
			text := harness.Numbered(words, func(j int) []string {
				return []string{fmt.Sprintf("%x", harness.Incompressible(uint64(i*words+j), wordBytes))}
			})
			if _, err := p.Do("EVAL", script, "1", fmt.Sprint(i), strings.Join(text, " ")); err != nil {
				harness.WantRefusal(t, "MISCONF")(nil, err)
				rejections++
				time.Sleep(time.Second)
			}
		}
		time.Sleep(time.Until(expiry) + 4*resumeLimit)
		p.MustAnswer("0", "DBSIZE")
		p.MustDo("SET", "key", "value")
	})
}

// TestManyShortKeysLeaveFullVolume deletes rows that take far more memory than disk space.
func TestManyShortKeysLeaveFullVolume(t *testing.T) {
	const count = 22_000
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		p.MustDo(harness.Numbered(count, func(i int) []string { return []string{fmt.Sprint(i), "v"} }, "MSET")...)
		p.MustDo("SAVE")
		p.Machine().Disk().Fill(smallVolume / 4)
		time.Sleep(time.Second)
		keys := harness.Numbered(count, func(i int) []string { return []string{fmt.Sprint(i)} }, "DEL")
		p.MustAnswer(fmt.Sprint(count), keys...)
		p.MustDo("SAVE")
	})
}

// TestCompactionWithoutRoom takes away the reserve that the compactions after a deletion need.
func TestCompactionWithoutRoom(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		count := fillUp(t, p, "SET")
		p.MustDo(harness.Numbered(count/4, func(i int) []string { return []string{fmt.Sprint(i)} }, "DEL")...)
		p.Machine().Disk().Fill(400 << 10)
		p.AwaitOutput("postponing compactions")
		p.Kill()
		p.Start()
		time.Sleep(resumeLimit)
		p.AwaitValue(fmt.Sprint(count-1), filler(count-1))
		p.Machine().Disk().Repair()
		time.Sleep(resumeLimit)
		p.MustDo("SET", "key", "value")
	})
}

func TestLogIsSizedFromVolume(t *testing.T) {
	overwrite := func(p *harness.Node, bytes int) {
		for i := range bytes / fillerBytes {
			p.MustDo("SET", fmt.Sprint(i%30), filler(i))
		}
	}
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		overwrite(p, smallVolume*3/2)
		harness.WantRefusal(t, "MISCONF")(p.Do("SET", "huge", strings.Repeat("x", smallVolume/2)))
		p.MustDo("SET", "key", "value")

		explicit := startOnSmallVolume(t, "--snapshot-log-bytes=4mb")
		overwrite(explicit, 2<<20)
		if strings.Contains(explicit.Output(), "snapshot made") {
			t.Error("--snapshot-log-bytes is ignored")
		}
	})
}

// TestDiskUsageLevelsOff looks for files that grow with a node's age rather than with its data, as manifests do.
func TestDiskUsageLevelsOff(t *testing.T) {
	const rounds, keyBytes, usedMax = 400, 2000, 2 << 20
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		for i := range rounds {
			p.MustDo("SET", strings.Repeat("k", keyBytes), fmt.Sprint(i)) // a manifest names the bounds of each table
			p.MustDo("SAVE")
		}
		time.Sleep(time.Second)
		if used := smallVolume - p.Info("raft_free_disk_bytes"); used > usedMax {
			t.Errorf("one key takes %d bytes", used)
		}
	})
}

// TestStartOnFullVolume starts without a free byte, but with space that only the snapshot holds.
func TestStartOnFullVolume(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		p.MustDo("SET", "old", "value")
		p.MustDo("SAVE")
		p.MustDo("SET", "new", "value")
		p.Kill()
		snapshots, _ := filepath.Glob(filepath.Join(p.Dir, "snapshots", "*"))
		harness.WriteFile(t, snapshots[0], "999999.sst", strings.Repeat("x", smallVolume/2))
		setAside := filepath.Join(p.Dir, "set-aside")
		if err := os.Mkdir(setAside, 0o700); err != nil {
			t.Fatal(err)
		}
		kept := harness.WriteFile(t, setAside, "000001.sst", "rows")
		p.Machine().Disk().Fill(0)
		p.Start()
		p.MustAnswer("2", "EXISTS", "old", "new")
		p.MustDo("SET", "key", "value")
		if _, err := os.Stat(kept); err != nil {
			t.Error(err)
		}
	})
}

// TestFollowerOnSmallerVolume also makes a leader send a snapshot that it has evicted.
func TestFollowerOnSmallerVolume(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--snapshot-log-bytes=256kb")
		leader := c.Leader(t)
		full := c.Others(leader)[0]
		leader.Machine().Disk().Fill(400 << 20)
		full.Machine().Disk().Fill(5 << 20)
		time.Sleep(time.Second)
		const count = 6 << 20 / fillerBytes
		for i := range count {
			leader.MustDo("SET", fmt.Sprint(i), filler(i))
			time.Sleep(10 * time.Millisecond)
		}
		time.Sleep(resumeLimit)
		if !full.Running() {
			t.Fatal("small writes have filled the follower's disk")
		}
		full.Machine().Disk().Repair()
		full.AwaitOutput("snapshot installed")
		full.AwaitValue(fmt.Sprint(count-1), filler(count-1))
	})
}

// TestFlushWithoutRoom checks that a node keeps the rows that it cannot flush, and the log that has them.
func TestFlushWithoutRoom(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		p := harness.StartNode(t)
		value := harness.Incompressible(1, 2<<20)
		p.MustDo("SET", "key", value)
		p.Machine().Disk().Fill(1 << 20)
		p.AwaitOutput("has 1 MiB free, and the node requires")
		p.AwaitValue("key", value)
		p.Kill()
		p.Start()
		p.AwaitValue("key", value)
		p.Kill()
	})
}

// TestDeletedDataLeavesSmallVolume matters to members with less space, which would otherwise get it in a snapshot.
func TestDeletedDataLeavesSmallVolume(t *testing.T) {
	const count = smallVolume / 8 / fillerBytes
	scenario.Simulate(t, func(t *testing.T) {
		p := startOnSmallVolume(t)
		for i := range count {
			p.MustDo("SET", fmt.Sprint(i), filler(i))
		}
		p.MustDo("SAVE")
		time.Sleep(resumeLimit)
		before := p.Info("raft_free_disk_bytes")
		p.MustDo(harness.Numbered(count, func(i int) []string { return []string{fmt.Sprint(i)} }, "DEL")...)
		time.Sleep(resumeLimit)
		if freed := p.Info("raft_free_disk_bytes") - before; freed < count*fillerBytes*3/4 {
			t.Errorf("only %d bytes were freed", freed)
		}
	})
}

// TestLowFollowerAcceptsSnapshot covers a node that has missed the deletions which would free its space.
func TestLowFollowerAcceptsSnapshot(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t, "--snapshot-log-bytes=64kb")
		low := c.Others(c.Leader(t))[0]
		low.Kill()
		c.FillWithout(t, low, "key", 30, fillerBytes)
		low.Machine().Disk().Fill(200 << 20)
		low.Start()
		low.AwaitOutput("snapshot installed")
	})
}

// TestDiskWithoutSpace lets another program take the last byte before the node can notice.
func TestDiskWithoutSpace(t *testing.T) {
	scenario.Simulate(t, func(t *testing.T) {
		c := harness.StartCluster(t)
		leader := c.Leader(t)
		full := c.Others(leader)[0]
		full.Machine().Disk().Fill(0)
		value := harness.Incompressible(1, 1<<20)
		leader.MustDo("SET", "key", value)
		full.MustExitWith(t, "no space left")
		full.Machine().Disk().Repair()
		full.Start()
		full.AwaitCaughtUp()
		full.AwaitValue("key", value)
	})
}

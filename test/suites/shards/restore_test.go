package shards_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

// restoreKeys is the number of keys in the tests of restores. Key i is "k<i>", and has itself as its value.
const restoreKeys = 200

// startFilled starts two shards of one node. The second has the upper half of the slots, and the balancer is off.
func startFilled(t *testing.T, flags ...string) *shardtest.Shards {
	t.Helper()
	return startSkewed(t, 0, flags...)
}

// startSkewed is startFilled with the clock of the second shard ahead by skew.
func startSkewed(t *testing.T, skew time.Duration, flags ...string) *shardtest.Shards {
	t.Helper()
	c := shardtest.NewShards(t, "", append(flags, "--cluster-face")...)
	c.Found(1, "--sharding")
	nodetest.Eventually(t, "sharding is on", func() bool {
		_, err := c.Home().Any().Do("SHARD", "BALANCE", "OFF")
		return err == nil
	})
	for i := range restoreKeys {
		c.Home().MustDo("SET", fmt.Sprint("k", i), fmt.Sprint("k", i), "EX", "100000")
	}
	second := c.Prepare(1, c.ShardOf())
	switch p := second.Nodes[0]; {
	case nodetest.Simulated():
		p.Machine().SkewClock(skew)
	case skew != 0:
		p.Program = failpointProgram()
		p.Env = append(p.Env, fmt.Sprint("REDOUBT_FAILPOINTS=wall-clock=shift ", skew))
	}
	second.Start()
	second.AwaitJoined()
	c.Home().MustDo("SHARD", "MOVE", "8192", "16383", "2")
	return c
}

// tryTool runs a subcommand, and returns what it has printed.
func tryTool(args ...string) (string, error) { return nodetest.Invocation{Args: args}.CombinedOutput() }

// runTool is tryTool for a subcommand that must succeed.
func runTool(t *testing.T, args ...string) string {
	t.Helper()
	out, err := tryTool(args...)
	if err != nil {
		t.Fatalf("redoubt %q: %v\n%s", args, err, out)
	}
	return out
}

// restoredNode restores a node that listens for nodes at peer, or at a new address if that is empty, and starts it.
func restoredNode(
	t *testing.T, c *shardtest.Shards, peer string, source ...string,
) (p *nodetest.Process, newPeer, printed string) {
	t.Helper()
	spare := c.Prepare(1)
	c.All = c.All[:len(c.All)-1]
	if peer == "" {
		peer = spare.Peers[0]
	}
	p = nodetest.NewProcess(t, "", 1, spare.Nodes[0].Addr, "--raft-listen", peer, "--cluster-face")
	printed = runTool(t, append([]string{"restore", "--data-dir", p.Dir, "--raft-listen", peer}, source...)...)
	p.Start()
	return p, peer, printed
}

func wantRefusal(t *testing.T, p *nodetest.Process, want string, args ...string) {
	t.Helper()
	if reply, err := p.Do(args...); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("%q: got %v, %v, want an error with %q", args, reply, err, want)
	}
}

func wantRepair(t *testing.T, p *nodetest.Process, lacking string, args ...string) {
	t.Helper()
	reply := p.MustDo(append([]string{"SHARD", "REPAIR"}, args...)...).([]any)
	if got := reply[len(reply)-1]; got != lacking {
		t.Fatalf("SHARD REPAIR: got %v, want lacking %q", reply, lacking)
	}
}

// wantKeys checks that exactly one node serves each key, that only the keys of the lost ranges are missing, and that
// the nodes count no others.
func wantKeys(t *testing.T, nodes []*nodetest.Process, lost ...slots.Range) {
	t.Helper()
	count := 0
	for i := range restoreKeys {
		key := fmt.Sprint("k", i)
		var replies []any
		for _, p := range nodes {
			var reply any
			var err error
			nodetest.Eventually(t, "the node knows the owner of "+key, func() bool {
				reply, err = p.Do("GET", key)
				return err == nil || !strings.Contains(err.Error(), "Hash slot not served")
			})
			if err == nil {
				replies = append(replies, reply)
			} else if !strings.HasPrefix(err.Error(), "MOVED") {
				t.Fatalf("GET %s: %v", key, err)
			}
		}
		var want any
		if !slices.ContainsFunc(lost, func(r slots.Range) bool { return r.Has(fsm.Slot([]byte(key))) }) {
			want, count = key, count+1
		}
		if len(replies) != 1 || replies[0] != want {
			t.Fatalf("GET %s: the nodes answer %v, want only %v", key, replies, want)
		}
	}
	for _, p := range nodes {
		count -= p.MustDo("DBSIZE").(int)
	}
	if count != 0 {
		t.Fatalf("DBSIZE is off by %d", -count)
	}
}

func TestRestoreOneShard(t *testing.T) { scenario.Run(t, testRestoreOneShard) }

func testRestoreOneShard(t *testing.T) {
	c := startFilled(t)
	home, old := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	file := filepath.Join(t.TempDir(), "backup")
	runTool(t, "backup", "--addr", old.Addr, "--out", file)
	home.MustDo("SHARD", "HOLD", "300") // as a backup that has died
	home.MustDo("SHARD", "MOVE", "12000", "16383", "1")
	if r := shardtest.RecordOf(home); r.In.Begun < r.PausedUntil {
		t.Fatalf("a move began at %d, during a hold until %d", r.In.Begun, r.PausedUntil)
	}
	home.MustDo("SHARD", "MOVE", "0", "999", "2")

	second, _, _ := restoredNode(t, c, "", "--from", file+".shard2")
	wantRefusal(t, second, "SHARD REPAIR", "GET", c.KeyOf(c.Shard(2), "k"))
	wantRefusal(t, second, "shard 2 runs twice", "SHARD", "REPAIR")
	old.Kill()
	home.Kill()
	wantRefusal(t, second, "shard 1 does not answer", "SHARD", "REPAIR")
	wantRefusal(t, second, "syntax error", "SHARD", "REPAIR", "ALONE", "LOST", "2")
	home.Start()
	wantRefusal(t, home, "is in service", "SHARD", "REPAIR", "ALONE")
	for range 2 {
		wantRepair(t, second, "0-999")
	}
	lost := slots.Range{First: 0, Last: 999}
	home.MustDo("SHARD", "MOVE", "11000", "12999", "2") // the old keys of these slots must not be in the way
	wantKeys(t, []*nodetest.Process{home, second}, lost)

	old.Start()
	nodetest.Eventually(t, "the old shard is fenced", func() bool {
		r := shardtest.RecordOf(old)
		return r != nil && r.Suspended
	})
	wantRefusal(t, old, "has taken the place of this shard", "SHARD", "REPAIR")
	wantKeys(t, []*nodetest.Process{home, second}, lost)
	old.MustDo("SHARD", "REPAIR", "ALONE")
	wantKeys(t, []*nodetest.Process{old}, slots.Range{First: 1000, Last: 8191}, slots.Range{First: 12000, Last: 16383})

	second.Kill()
	wantRepair(t, home, "0-999,8192-12999", "LOST", "2")
	wantKeys(t, []*nodetest.Process{home}, lost, slots.Range{First: 8192, Last: 12999})
}

// wantBackupWarning makes a backup, and checks whether the command warns of missing shards.
func wantBackupWarning(t *testing.T, p *nodetest.Process, want bool, flags ...string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "backup")
	printed := runTool(t, append([]string{"backup", "--addr", p.Addr, "--out", file}, flags...)...)
	if got := strings.Contains(printed, "holds only one shard"); got != want {
		t.Fatalf("backup %q warns: %v, want %v\n%s", flags, got, want, printed)
	}
}

// TestRestoreHome restores a home whose map lacks a shard that no other running shard knows.
func TestRestoreHome(t *testing.T) { scenario.Run(t, testRestoreHome) }

func testRestoreHome(t *testing.T) {
	c := startFilled(t)
	old := c.Home().Nodes[0]
	old.MustDo("SHARD", "REMOVE", "2")
	nodetest.Eventually(t, "the second shard has left", func() bool { return len(c.Map().Shards) == 1 })
	c.Shard(2).Kill()
	file := filepath.Join(t.TempDir(), "backup")
	runTool(t, "backup", "--addr", old.Addr, "--out", file)
	wantBackupWarning(t, old, false)
	third := c.Add(1).Nodes[0]
	old.MustDo("SHARD", "MOVE", "0", "4999", "3")
	old.MustDo("SHARD", "SPLIT-KEYS", "ON")
	before := c.Map()
	old.Kill()

	home, _, _ := restoredNode(t, c, c.Home().Peers[0], "--from", file)
	wantBackupWarning(t, home, true)
	wantBackupWarning(t, home, false, "--one-shard")
	wantRepair(t, home, "")
	if m := shardtest.RecordOf(home).Map; m.Epoch <= before.Epoch || m.Moves < before.Moves || m.LastID != 3 ||
		m.Owner(0) != 3 || !m.SplitKeys {
		t.Fatalf("the map %+v does not follow %+v", m, before)
	}
	home.MustDo("SHARD", "MOVE", "4000", "5999", "1")
	wantKeys(t, []*nodetest.Process{home, third})
}

// TestRecoverDuringMove recovers a shard that has died in a move, and kills it again during the repair.
func TestRecoverDuringMove(t *testing.T) {
	tier.Long(t) // failpoints need processes, and a build of their own
	t.Parallel()
	c := startFilled(t)
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	second.Program = failpointProgram()
	for _, phase := range []struct{ move, repair, first, last, to string }{
		{"move-fence-after", "repair-halt-after", "9000", "9999", "1"},
		{"move-leave-before", "repair-resume-after", "10000", "10999", "1"},
		{"move-leave-after", "repair-clear-after", "11000", "11999", "1"},
		{"move-piece-after", "repair-narrow-after", "0", "999", "2"},
		{"move-settle-before", "repair-resume-before", "1000", "1999", "2"},
	} {
		second.Kill()
		second.Env = []string{"REDOUBT_FAILPOINTS=" + phase.move + "=crash"}
		second.Start()
		go func() { _, _ = home.Do("SHARD", "MOVE", phase.first, phase.last, phase.to) }()
		second.AwaitExit(nodetest.Patience)
		volume := second.SnapshotVolume()
		second.DropVolume()
		runTool(t, "restore", "--from", volume, "--data-dir", second.Dir)
		second.Args = []string{
			"--listen", second.Addr, "--data-dir", second.Dir, "--raft-listen", c.Shard(2).Peers[0], "--cluster-face",
		}
		second.Env = []string{"REDOUBT_FAILPOINTS=" + phase.repair + "=crash"}
		second.Start()
		wantRefusal(t, home, "Send SHARD REPAIR again", "SHARD", "REPAIR")
		if phase.repair == "repair-halt-after" { // later the home has resumed
			wantRefusal(t, home, "SHARD REPAIR is under way", "SHARD", "BALANCE", "OFF")
		}
		second.AwaitExit(nodetest.Patience)
		second.Env = nil
		second.Start()
		wantRepair(t, second, "")
		wantKeys(t, []*nodetest.Process{home, second})
	}
}

func awaitArchived(t *testing.T, nodes ...*nodetest.Process) {
	t.Helper()
	for _, p := range nodes {
		nodetest.Eventually(t, "the log is archived", func() bool {
			info := p.MustDo("INFO", "everything").(string)
			return strings.Contains(info, "archive_state:shipping") &&
				strings.Contains(info, "archive_pending_bytes:0\r") &&
				!strings.Contains(info, "archive_base_index:0\r")
		})
	}
}

// TestRestoreAllShards restores whole clusters at new addresses. The clock of the second shard is an hour behind, so
// any time selects its newest state.
func TestRestoreAllShards(t *testing.T) {
	tier.E2E(t)
	scenario.Run(t, testRestoreAllShards)
}

func testRestoreAllShards(t *testing.T) {
	location, file := filepath.Join(t.TempDir(), "archive"), filepath.Join(t.TempDir(), "backup")
	c := startSkewed(t, -time.Hour, "--archive", location)
	home, second := c.Home().Nodes[0], c.Shard(2).Nodes[0]
	awaitArchived(t, home, second)
	early := filepath.Join(t.TempDir(), "early")
	if err := os.CopyFS(early, os.DirFS(filepath.Join(location, "shard-2"))); err != nil {
		t.Fatal(err)
	}
	at := time.Now().Format(time.RFC3339Nano)
	home.MustDo("SHARD", "MOVE", "8192", "11999", "1")
	home.MustDo("SHARD", "MOVE", "0", "9999", "2")
	home.MustDo("SHARD", "BALANCE", "ON")
	runTool(t, "backup", "--addr", home.Addr, "--out", file)
	c.AwaitBalanced()
	awaitArchived(t, home, second)
	c.Kill()

	restoreAll := func(want string, source func(shard string) []string) {
		t.Helper()
		first, _, printed := restoredNode(t, c, "", source("1")...)
		other, peer, _ := restoredNode(t, c, "", source("2")...)
		defer first.Kill()
		defer other.Kill()
		if !strings.Contains(printed, want) {
			t.Fatalf("restore printed no %q:\n%s", want, printed)
		}
		wantRefusal(t, first, "shard 2 does not answer", "SHARD", "REPAIR")
		wantRepair(t, first, "", peer)
		first.MustDo("SHARD", "BALANCE", "OFF")
		first.MustDo("SHARD", "MOVE", "0", "99", "2")
		nodetest.Eventually(t, "no slots move", func() bool { return shardtest.RecordOf(first).Map.Move == nil })
		wantKeys(t, []*nodetest.Process{first, other})
	}
	restoreAll("", func(shard string) []string { return []string{"--from", file + ".shard" + shard} })
	restoreAll("later, to complete a move", func(shard string) []string {
		return []string{"--from", location, "--shard", shard, "--at", at}
	})
	if err := os.RemoveAll(filepath.Join(location, "shard-2")); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(early, filepath.Join(location, "shard-2")); err != nil {
		t.Fatal(err)
	}
	restoreAll("LEAVES OUT", func(shard string) []string { return []string{"--from", location, "--shard", shard} })
}

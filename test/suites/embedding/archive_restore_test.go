package embedding_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt"
	"redoubt/test/tier"
)

// archiveOf runs a single node with the commands likeBuiltIn, and returns its archive. The archive has a base before
// the calls of write.
func archiveOf(t *testing.T, write func(n *redoubt.Node)) (a *redoubt.Archive) {
	cfg := configure(t, 1)[0]
	cfg.Archive, cfg.Commands = t.TempDir(), likeBuiltIn
	n := open(t, cfg)
	text(n, "SET", "first", 1)
	eventually(t, "the archive has a base", func() bool {
		var err error
		if a, err = redoubt.OpenArchive(background, redoubt.ArchiveSource{Location: cfg.Archive}); err != nil {
			return false
		}
		ranges, _ := a.Ranges(background, 0)
		return len(ranges) > 0
	})
	write(n)
	text(n, "SET", "last", 1)
	eventually(t, "the archive has the last write", func() bool {
		return len(find(t, a, redoubt.ArchiveQuery{Command: "SET", Key: []byte("last")})) > 0
	})
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	return a
}

func find(t *testing.T, a *redoubt.Archive, query redoubt.ArchiveQuery) (calls []redoubt.LoggedCall) {
	t.Helper()
	err := a.Find(background, redoubt.Config{Commands: likeBuiltIn}, 0, query, func(c redoubt.LoggedCall) bool {
		calls = append(calls, c)
		return true
	})
	if err != nil {
		t.Log(err) // the cluster may be writing
	}
	return calls
}

func TestArchiveNeedsCommands(t *testing.T) {
	t.Parallel()
	for want, call := range map[string][]any{
		`the command "FILL"`: {"FILL", "list", "a"},
		"does not lead to":   {"EVAL", "redis.call('SET', 'x', 1) return redis.pcall('FILL', 'list', 'a')", 0},
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			a := archiveOf(t, func(n *redoubt.Node) { text(n, call...) })
			cfg := configure(t, 1)[0]
			_, restoreErr := a.Restore(background, cfg, redoubt.RestoreTarget{})
			_, verifyErr := a.Verify(background, cfg, 0)
			for _, err := range []error{restoreErr, verifyErr} {
				if text := fmt.Sprint(err); !strings.Contains(text, want) ||
					!strings.Contains(text, "commands of its own") {
					t.Errorf("without the commands: %v", err)
				}
			}
			cfg.Commands = likeBuiltIn
			_, restoreErr = a.Restore(background, cfg, redoubt.RestoreTarget{})
			_, verifyErr = a.Verify(background, cfg, 0)
			if err := errors.Join(restoreErr, verifyErr); err != nil {
				t.Fatal(err)
			}
			if got := text(open(t, cfg), "LINDEX", "list", 0); got != "a" {
				t.Errorf("the list has %s", got)
			}
		})
	}
}

func TestArchiveFind(t *testing.T) {
	t.Parallel()
	a := archiveOf(t, func(n *redoubt.Node) {
		text(n, "SET", "other", "key")
		text(n, "FILL", "key", "x")
		text(n, "FILL", "list", "key")
		n.Atomic(background, redoubt.Cmd{"SET", "a", 1}, redoubt.Cmd{"DEL", "b", "key"})
		text(n, "EVAL", "redis.call('incr', KEYS[1]) return redis.call('del', KEYS[1])", 1, "key")
		text(n, "EVAL", `return redis.call("set", "key", 1)`, 0)
		text(n, "FUNCTION", "LOAD",
			"#!lua name=l\nredis.register_function('f', function(k) return redis.call('DEL', k[1]) end)")
		text(n, "FCALL", "f", 1, "a")
		text(n, "FLUSHDB")
		text(n, "EVAL", "return redis.call('flushall')", 0)
	})
	for name, exists := range map[string]bool{
		"flushal": false, "function lod": false, "swapdb": true, "evict": true, "fill": true,
	} {
		err := a.Find(background, redoubt.Config{}, 0, redoubt.ArchiveQuery{Command: name},
			func(redoubt.LoggedCall) bool { return true })
		if exists && err != nil || !exists && !strings.Contains(fmt.Sprint(err), "there is no command") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for want, query := range map[string]redoubt.ArchiveQuery{
		"FILL DEL EVAL EVAL FLUSHDB EVAL ": {Key: []byte("key")},
		"DEL EVAL FCALL ":                  {Command: "del"},
		"DEL EVAL ":                        {Command: "del", Key: []byte("key")},
		"FUNCTION ":                        {Command: "function load"},
		"":                                 {Command: "del", Since: time.Now().Add(time.Hour)},
	} {
		got := ""
		for _, c := range find(t, a, query) {
			got += string(c.Args[0]) + " "
		}
		if got != want {
			t.Errorf("%+v: got %q, want %q", query, got, want)
		}
	}
}

// TestRestoreKeepsTTL: a key is gone once its time has passed, unless the restore lets it keep what it had left.
func TestRestoreKeepsTTL(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	var deadline time.Time
	a := archiveOf(t, func(n *redoubt.Node) {
		deadline = time.Now().Add(time.Hour).Truncate(time.Millisecond)
		text(n, "SET", "key", "value", "PXAT", deadline.UnixMilli())
	})
	last := find(t, a, redoubt.ArchiveQuery{Key: []byte("last")})[0]
	const pause = 1500 * time.Millisecond // more than the tolerance for clocks
	time.Sleep(time.Until(last.Time.Add(pause)))
	for _, keep := range []bool{false, true} {
		cfg := configure(t, 1)[0]
		cfg.RestoreKeepTTL = keep
		begun := time.Now()
		restored, err := a.Restore(background, cfg, redoubt.RestoreTarget{Before: last.Index + 1})
		if err != nil {
			t.Fatal(err)
		}
		n := open(t, cfg)
		text(n, "SET", "new", 1)
		expires, _ := n.Do(background, "PEXPIRETIME", "key").Int()
		if later := time.UnixMilli(expires).Sub(deadline); keep &&
			later < begun.Sub(restored.Moment.Time)-time.Millisecond || !keep && later != 0 {
			t.Errorf("keep %v: the key expires %v later", keep, later)
		}
		const versionsEpoch, perMilli = 1_577_836_800_000, 4000
		if version, _ := n.Do(background, "VERSION", "new").Int(); version/perMilli+versionsEpoch < begun.UnixMilli() {
			t.Errorf("keep %v: the version %d is behind the clock", keep, version)
		}
	}
}

// TestArchiveWithDamagedBase: an earlier base takes the place of a damaged one, but not silently.
func TestArchiveWithDamagedBase(t *testing.T) {
	t.Parallel()
	cfg := configure(t, 1)[0]
	cfg.Archive, cfg.ArchiveKeep = t.TempDir(), -1
	objects := func(pattern string) []string {
		names, _ := filepath.Glob(filepath.Join(cfg.Archive, "*", pattern))
		return names
	}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	n := open(t, cfg)
	text(n, "SET", "first", 1)
	eventually(t, "the archive has a base", func() bool { return len(objects("bases/*.json")) > 0 })
	text(n, "SET", "second", 1)
	check(n.Close())
	first, hidden := objects("bases/*.json")[0], filepath.Join(t.TempDir(), "manifest")
	check(os.Rename(first, hidden)) // so that the node makes another base
	cfg.Cluster, cfg.RaftListener = nil, configure(t, 1)[0].RaftListener
	n = open(t, cfg)
	text(n, "SET", "last", 1)
	a, err := redoubt.OpenArchive(background, redoubt.ArchiveSource{Location: cfg.Archive})
	check(err)
	eventually(t, "the archive has another base, and the last write", func() bool {
		return len(objects("bases/*.json")) > 0 && len(find(t, a, redoubt.ArchiveQuery{Key: []byte("last")})) > 0
	})
	check(n.Close())
	check(os.Rename(hidden, first))
	intact, err := a.Verify(background, redoubt.Config{}, 0)
	if err != nil || len(intact) != 1 || intact[0].Bases != 2 {
		t.Fatalf("verified %+v, %v", intact, err)
	}

	logDir, away := objects("log")[0], filepath.Join(t.TempDir(), "log")
	check(os.Rename(logDir, away))
	if _, err := a.Verify(background, redoubt.Config{}, 0); !strings.Contains(fmt.Sprint(err), "is missing") {
		t.Errorf("without the log between the bases: %v", err)
	}
	check(os.Rename(away, logDir))

	ranges, err := a.Ranges(background, 0)
	check(err)
	damaged := objects(fmt.Sprint("files/*-", ranges[0].Bases[1].Index))[0]
	check(os.WriteFile(damaged, []byte("noise"), 0o600))
	restored, err := a.Restore(background, redoubt.Config{DataDir: t.TempDir()}, redoubt.RestoreTarget{})
	check(err)
	_, verifyErr := a.Verify(background, redoubt.Config{}, 0)
	check(os.Remove(first))
	_, restoreErr := a.Restore(background, redoubt.Config{DataDir: t.TempDir()}, redoubt.RestoreTarget{})
	for _, err := range []error{errors.Join(restored.BadBases...), verifyErr, restoreErr} {
		if !strings.Contains(fmt.Sprint(err), filepath.Base(damaged)+" is damaged") {
			t.Errorf("got %v", err)
		}
	}
}

func TestArchiveLocations(t *testing.T) {
	t.Parallel()
	cfg := configure(t, 1)[0]
	for location, want := range map[string]string{
		"s3:/bucket/prefix": "s3://bucket/prefix", cfg.DataDir + "/archive": "inside the data directory",
	} {
		cfg.Archive = location
		if err := cfg.Check(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v", location, err)
		}
	}
}

//go:build e2e

package migrate_test

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/internal/redis/rdb"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// sibling returns a service with another port in the same directory.
func (s *service) sibling() *service {
	other := newService(s.t)
	other.dir = s.dir
	return other
}

// backup returns a service with a copy of Redis's files.
func (s *service) backup() *service {
	other := newService(s.t)
	for name, content := range s.filesIn("") {
		s.must(os.MkdirAll(filepath.Dir(other.path(name)), 0o755))
		s.must(os.WriteFile(other.path(name), []byte(content), 0o644))
	}
	return other
}

func (s *service) awaitInfo(lines ...string) {
	s.t.Helper()
	nodetest.Eventually(s.t, fmt.Sprint(lines), func() bool {
		info := fmt.Sprint(s.MustDo("INFO", "persistence"))
		return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(info, line+"\r\n") })
	})
}

// shutDown returns when the connection is closed, as redis-cli does.
func (s *service) shutDown(args ...string) { _, _ = s.Do(append([]string{"SHUTDOWN"}, args...)...) }

func (s *service) linkAs(name, program string) {
	s.link = filepath.Join(s.t.TempDir(), name)
	s.must(os.Symlink(program, s.link))
}

func TestDropInSwitchesBackAndForth(t *testing.T) {
	t.Parallel()
	for _, program := range nodetest.SourcePrograms(t) {
		for _, options := range []string{"", "--appendonly yes --save"} {
			s := newService(t)
			s.runServer(program, options, "INCR n")
			first := s.filesIn("")
			s.start(options)
			s.expect("INCR n -> (2)")
			s.Stop()
			s.runServer(program, options, "INCR n -> (3)")
			s.start(options)
			s.expect("SET brief v PX 200", "INCR n -> (4)", "SAVE")
			nodetest.Eventually(t, "the key is swept", func() bool {
				return strings.Contains(fmt.Sprint(s.MustDo("INFO", "stats")), "expired_keys:1")
			})
			s.awaitInfo("rdb_changes_since_last_save:0")
			s.start(options) // neither expiry nor a restart is a write
			s.runServer(program, options, "INCR n -> (5)")
			s.start(options)
			s.expect("GET n -> (5)")
			s.Stop()
			s.runServer(program, options, "GET n -> (5)", "SAVE") // a visit without a write
			s.start(options)
			s.expect("GET n -> (5)")
			if aside, _ := os.ReadDir(s.path("redoubt-data/set-aside")); len(aside) != 3 {
				t.Errorf("%s %s: %d data sets are set aside", program, options, len(aside))
			}
			if !maps.Equal(first, s.filesIn(originals)) {
				t.Errorf("%s %s: the original files were not kept", program, options)
			}
			s.Kill()
		}
	}
}

func TestDropInServesBackupJobs(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("--dbfilename a.rdb --save 1000 1 --save 2000 2")
	s.expect("CONFIG GET dir -> "+s.dir+"]", "CONFIG GET dbfilename -> a.rdb", "CONFIG GET appendonly -> no",
		"CONFIG GET save -> save 1000 1 2000 2]", "CONFIG SET save 1 -> Invalid save parameters", "MSET a 1 b 1 c 1")
	s.awaitInfo("rdb_saves:0", "aof_enabled:0")
	s.expect("BGSAVE -> started")
	s.awaitInfo("rdb_bgsave_in_progress:0")
	s.awaitInfo("rdb_saves:1", "rdb_changes_since_last_save:0", "rdb_last_bgsave_status:ok")
	s.backup().runRedis("--dbfilename a.rdb", "DBSIZE -> (3)")

	s.expect("MSET d 1 e 1 f 1", "CONFIG SET appendonly yes")
	s.awaitInfo("aof_rewrite_in_progress:0", "aof_rewrites:1", "aof_enabled:1")
	s.expect("DEL a", "BGREWRITEAOF -> started")
	s.awaitInfo("aof_rewrite_in_progress:0", "aof_rewrites:2")
	s.backup().runRedis("--appendonly yes", "DBSIZE -> (5)")
	if parts := s.filesIn("appendonlydir"); len(parts) != 2 {
		t.Errorf("the append-only files are %q", slices.Sorted(maps.Keys(parts)))
	}

	s.expect("SET b 2", "CONFIG SET auto-aof-rewrite-percentage 0")
	s.awaitInfo("aof_rewrite_in_progress:0")
	s.backup().runRedis("--appendonly yes", "GET b -> (2)")
	s.expect("CONFIG SET auto-aof-rewrite-percentage 100")

	s.MustDo("CONFIG", "SET", "save", "1 3")
	s.expect("MSET g 1 h 1 i 1") // one log entry, but three changes
	s.awaitInfo("rdb_changes_since_last_save:0")
	s.backup().runRedis("--dbfilename a.rdb", "DBSIZE -> (8)")
}

func TestDropInSavesAtShutdownLikeRedis(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		options, shutdown string
		saves             bool
	}{{"", "NOW", true}, {"", "NOSAVE", false}, {"--save", "NOW", false}, {"--save", "SAVE", true}} {
		s := newService(t)
		s.start(c.options)
		s.expect("SET k v")
		s.shutDown(c.shutdown)
		_, early := os.Stat(s.path("dump.rdb"))
		code := s.AwaitExit(nodetest.Patience)
		if _, late := os.Stat(s.path("dump.rdb")); code != 0 || (early == nil) != c.saves || (late == nil) != c.saves {
			t.Errorf("%+v: exit code %d; the dump: %v, then %v", c, code, early, late)
		}
	}
}

// TestDropInSavesLastWrite checks that the files are final once the caller of SHUTDOWN is disconnected.
func TestDropInSavesLastWrite(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("--appendonly yes")
	s.expect("SETRANGE large 30000000 x")
	writer, acknowledged := harness.Dial(t, s.Addr), make(chan int)
	defer writer.Close()
	go func() {
		for n := 0; ; n++ {
			if _, err := writer.Do("INCR", "n"); err != nil {
				acknowledged <- n
				return
			}
		}
	}()
	s.shutDown()
	copied := s.backup()
	copied.runRedis("--appendonly yes", fmt.Sprintf("INCRBY n 0 -> (%d)", <-acknowledged))
}

func TestDropInCacheRewritesWithoutDump(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("--save")
	s.expect("SET k v", "BGREWRITEAOF")
	s.awaitInfo("aof_rewrites:1", "rdb_saves:0")
	if strings.Contains(fmt.Sprint(s.MustDo("INFO", "persistence")), "rdb_changes_since_last_save:0") {
		t.Error("the rewrite counts as a save")
	}
	s.Stop()
	s.runRedis("", "DBSIZE -> (0)")
	s.runRedis("--appendonly yes", "GET k -> (v)")
}

func TestDropInKeepsSocketUntilLastSave(t *testing.T) {
	t.Parallel()
	s, socket := newService(t), filepath.Join(t.TempDir(), "s")
	s.start("--unixsocket " + socket)
	s.expect("SETRANGE large 30000000 x")
	s.Signal(syscall.SIGTERM)
	nodetest.Eventually(t, "the socket is gone", func() bool {
		_, err := os.Lstat(socket)
		return err != nil
	})
	if _, err := os.Stat(s.path("dump.rdb")); err != nil {
		t.Error(err)
	}
	s.AwaitExit(nodetest.Patience)
}

func TestDropInTracksEachKindOfFile(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.runRedis("--appendonly yes", "SET k old", "SAVE", "SET k new")
	s.start("--appendonly yes")
	s.start("")
	s.Stop()
	s.runRedis("", "GET k -> new")
}

func TestDropInKeepsFilesNewerThanItsData(t *testing.T) {
	t.Parallel()
	s, older := newService(t), t.TempDir()
	s.start("")
	s.Stop()
	s.must(os.CopyFS(older, os.DirFS(s.path("redoubt-data"))))
	s.start("")
	for range 20 {
		s.expect("INCR n")
	}
	s.Stop()
	newer := s.filesIn("")
	s.must(os.RemoveAll(s.path("redoubt-data")))
	s.must(os.CopyFS(s.path("redoubt-data"), os.DirFS(older)))
	s.start("")
	s.Stop()
	if !maps.Equal(newer, s.filesIn(originals)) {
		t.Error("the newer dump was not kept")
	}
}

func TestDropInKeepsDumpThatWasPutBack(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("")
	s.expect("SET k v", "SAVE", "FLUSHALL")
	s.shutDown("NOSAVE")
	harness.MustContain(t, s.LastOutput(), "stopping without a save")
	backup := s.filesIn("")
	harness.WriteFile(t, s.dir, "dump.rdb", backup["dump.rdb"])
	s.must(os.Chtimes(s.path("dump.rdb"), time.Time{}, time.Unix(1, 0)))
	s.start("")
	harness.MustContain(t, s.LastOutput(), "To load the files instead")
	s.expect("DBSIZE -> (0)", "SAVE")
	if !maps.Equal(backup, s.filesIn(originals)) {
		t.Error("the dump was not kept")
	}
}

func TestDropInFindsDataWithoutNote(t *testing.T) {
	t.Parallel()
	first := newService(t)
	first.start("")
	s := first.sibling()
	s.start("--dbfilename q.rdb")
	s.expect("SET k v")
	s.start("--dbfilename q.rdb --appendonly yes")
	notes, _ := filepath.Glob(s.path("redoubt-loaded-*"))
	s.must(os.Remove(notes[0]))
	first.expect("SET k first")
	first.Kill()
	s.must(os.Remove(s.path(loadNote)))
	third := s.sibling()
	third.start("--dbfilename new.rdb")
	third.expect("DBSIZE -> (0)")
	first.start("")
	first.expect("GET k -> first")
	s.start("--dbfilename q.rdb --appendonly yes")
	s.expect("GET k -> (v)")
}

func TestDropInSurvivesFailedSaves(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("")
	s.expect("SET k old", "SAVE", "SET k new")
	before := s.filesIn("")
	s.Env = []string{"REDOUBT_MIN_FREE_DISK=1000000gb"}
	s.start("")
	harness.MustContain(t, s.LastOutput(), "will probably fail")
	s.expect("SAVE -> do not fit", "SHUTDOWN -> Errors trying to SHUTDOWN", "GET k -> new")
	s.awaitInfo("rdb_last_bgsave_status:err")
	s.shutDown("FORCE")
	if code := s.AwaitExit(nodetest.Patience); code != 1 || !maps.Equal(before, s.filesIn("")) {
		t.Errorf("exit code %d, files %q", code, slices.Sorted(maps.Keys(s.filesIn(""))))
	}
}

func TestDropInKeepsUnknownFiles(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("")
	s.expect("SET k v", "SAVE")
	harness.WriteFile(t, s.dir, "dump.rdb", "a backup")
	s.Stop()
	if kept := s.filesIn("redoubt-kept/unrecognized"); kept["dump.rdb"] != "a backup" {
		t.Errorf("kept %q", kept)
	}
	s.runRedis("", "GET k -> (v)")
}

// dumpOf returns an empty dump that names its writer.
func dumpOf(field, version string) string {
	var file bytes.Buffer
	w := rdb.NewWriter(func(part []byte) { file.Write(part) }, 9, 0)
	w.Aux(field, []byte(version))
	w.End()
	return file.String()
}

// TestDropInRefusesIncompleteFiles covers the nodes that have saved, but whose data a server may not have loaded.
func TestDropInRefusesIncompleteFiles(t *testing.T) {
	t.Parallel()
	const fieldTTL = "HSETEX h EX 9999 FIELDS 1 f v"
	for _, c := range []struct{ field, version, write, header, warning, refusal string }{
		{"redis-ver", "6.2.14", "SET k v", "REDIS0010", "needs Redis 7.0", "Redis 6.2.14 cannot load"},
		{"redis-ver", "7.2.4", fieldTTL, "REDIS0012", "needs Redis 7.4", "Redis 7.2.4 cannot load"},
		{"valkey-ver", "8.1.1", fieldTTL, "VALKEY080", "needs Valkey 9", "Valkey 8.1.1 cannot load"},
		{"redis-ver", "8.0.0", "JSON.SET k $ 1", "REDIS0010", "with modules", "module types"},
		{"redis-ver", "8.6.0", "FT.CREATE i SCHEMA f TAG", "REDIS0013", "recreate them", "search indexes"},
		{"valkey-ver", "9.0.0", fieldTTL, "VALKEY080", "", ""},
		{"redis-ver", "7.4.0", fieldTTL, "REDIS0012", "", ""},
	} {
		s := newService(t)
		harness.WriteFile(t, s.dir, "dump.rdb", dumpOf(c.field, c.version))
		s.start("")
		s.expect("SAVE")
		s.start("") // the node's own files name no server
		s.expect(c.write)
		s.Stop()
		harness.MustContain(t, s.LastOutput(), c.warning)
		if header := s.filesIn("")["dump.rdb"][:9]; header != c.header {
			t.Errorf("%+v: the header is %s", c, header)
		}
		harness.WriteFile(t, s.dir, "dump.rdb", dumpOf(c.field, c.version))
		if c.refusal != "" {
			s.mustRefuse("", c.refusal)
			continue
		}
		s.start("")
		s.expect("DBSIZE -> (0)")
		s.Kill()
	}
}

func TestDropInWritesDialectOfItsName(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.linkAs("valkey-server", nodetest.Program())
	s.start("")
	s.expect("HSETEX h EX 9999 FIELDS 1 f v", "SAVE")
	harness.MustContain(t, s.filesIn("")["dump.rdb"], "VALKEY080")
}

func TestDropInIgnoresRenamedData(t *testing.T) {
	t.Parallel()
	const stamp = "-20270105-132400" // it looks like the suffix of another instance
	for _, noteAs := range []string{"deleted", "redoubt-loaded" + stamp + ".json"} {
		s := newService(t)
		s.start("")
		s.expect("SET k ours")
		s.Kill()
		s.runRedis("", "SET k theirs", "SAVE")
		s.mustRefuse("", "never saved")
		s.must(os.Rename(s.path(loadNote), s.path(noteAs)))
		s.must(os.Rename(s.path("redoubt-data"), s.path("redoubt-data"+stamp)))
		s.start("")
		s.expect("GET k -> theirs")
	}
}

func TestDropInRefusesDoubtfulReloads(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("--appendonly yes")
	s.expect("SET k v")
	s.Stop()
	s.runRedis("", "SET k other", "SAVE")
	s.mustRefuse("--appendonly yes", "Redis would ignore that file", "start once with the other value of appendonly")
	s.Env = []string{"REDOUBT_ARCHIVE=" + t.TempDir()}
	s.mustRefuse("", "orphan")
	s.Env = nil
	s.start("")
	s.expect("GET k -> other")
	s.Stop()
	s.runRedis("--appendonly yes", "SET k stale") // the node has not kept these files current
	s.mustRefuse("--appendonly yes", "never saved")
}

func TestDropInInstancesShareDirectory(t *testing.T) {
	t.Parallel()
	for _, options := range [][2]string{
		{"--dbfilename queue.rdb", "--dbfilename cache.rdb --save"},
		{"--dbfilename queue.rdb --appendonly yes", "--dbfilename cache.rdb"},
		{"--appendonly yes --appendfilename a.aof", "--appendonly yes --appendfilename b.aof"},
		{"--save", "--save"},
		{"--appendonly yes", "--save"},
		{"", "--save"},
	} {
		a := newService(t)
		b := a.sibling()
		a.launch(a.link, options[0])
		b.start(options[1])
		a.AwaitAnswer()
		a.start(options[0])
		a.expect("SET k a")
		b.expect("SET k b")
		a.Stop()
		b.Stop()
		b.start(options[1])
		a.start(options[0])
		a.expect("GET k -> (a)")
		b.expect("GET k -> (b)")
		a.Kill()
		b.Kill()
	}
}

func TestDropInOpensVolumesOfLastRelease(t *testing.T) {
	t.Parallel()
	released := nodetest.BuildRelease(t, "6127fa73", true)
	s := newService(t)
	const options = "--dbfilename queue.rdb"
	s.runRedis(options, "SET k redis", "SAVE")
	first := s.filesIn("")
	s.linkAs("redis-server", released)
	s.start(options)
	s.expect("SET k released")
	s.Stop()

	cache := s.sibling()
	cache.start("--dbfilename cache.rdb")
	cache.expect("DBSIZE -> (0)")
	s.linkAs("redis-server", nodetest.Program())
	s.start(options)
	s.expect("GET k -> released")
	s.Stop()
	if !maps.Equal(first, s.filesIn(originals)) {
		t.Error("the original files were not kept")
	}
	s.runRedis(options, "GET k -> released")
}

// TestDropInSurvivesCrashes kills a node at every step of a save and of a reload.
func TestDropInSurvivesCrashes(t *testing.T) {
	t.Parallel()
	nodetest.RedisProgram(t, "7.0")
	program := nodetest.Build(t.TempDir(), "failpoints")
	lister := newService(t)
	lister.linkAs("redis-server", program)
	lister.start("")
	points := lister.Failpoints()
	lister.Kill()
	for _, point := range points {
		if !point.IsOfDropIn() {
			continue
		}
		t.Run(point.Name, func(t *testing.T) {
			for _, options := range []string{"--appendonly yes", ""} {
				for skipped := 0; ; skipped++ {
					s := newService(t)
					s.linkAs("redis-server", program)
					s.runRedis(options, "INCR n", "SAVE")
					if strings.HasPrefix(point.Name, "reload-") {
						s.crashInReload(options, point.Name)
						break
					}
					if !s.crashInSave(options, point.Name, skipped) {
						if skipped == 0 && options != "" {
							t.Error("no save reaches the point")
						}
						break
					}
				}
			}
		})
	}
}

// crashInSave returns false if the save has passed the point fewer times.
func (s *service) crashInSave(options, point string, skipped int) (crashed bool) {
	first := s.filesIn("")
	s.Env = []string{fmt.Sprintf("REDOUBT_FAILPOINTS=%s=crash after %d", point, skipped)}
	s.start(options)
	s.expect("INCR n -> (2)")
	_, err := s.Do("SAVE")
	s.Kill()
	if err == nil {
		return false
	}
	s.Env = nil

	// Redis has the old or the new state, also when it starts again. The node never sets the new one aside
	// for the old one.
	back := s.sibling()
	back.dir = s.t.TempDir()
	s.must(os.CopyFS(back.dir, os.DirFS(s.dir)))
	back.runRedis(options, "EXISTS n -> (1)", "RENAME n m", "SAVE")
	back.runRedis(options, "KEYS * -> ([m])")
	back.launch(back.link, options)
	nodetest.Eventually(s.t, "the node has decided", func() bool {
		return !back.Running() || strings.Contains(back.LastOutput(), "Ready to accept connections")
	})
	if back.Running() {
		back.expect("GET m -> (2)")
		back.Kill()
	} else {
		harness.MustContain(s.t, back.LastOutput(), "never saved")
	}

	s.start(options)
	s.expect("GET n -> (2)", "SAVE")
	s.Kill()
	for name := range s.filesIn("") {
		if strings.Contains(name, "temp-") {
			s.t.Errorf("%s is left", name)
		}
	}
	if !maps.Equal(first, s.filesIn(originals)) {
		s.t.Error("the original files were not kept")
	}
	s.runRedis(options, "GET n -> (2)")
	return true
}

func (s *service) crashInReload(options, point string) {
	s.start(options)
	s.expect("INCR n -> (2)")
	s.Stop()
	s.runRedis(options, "INCR n -> (3)", "SAVE")
	s.Env = []string{"REDOUBT_FAILPOINTS=" + point + "=crash"}
	s.launch(s.link, options)
	s.AwaitExit(nodetest.Patience)
	harness.MustContain(s.t, s.LastOutput(), "failpoint "+point)
	s.Env = nil
	s.start(options)
	s.expect("GET n -> (3)")
	s.Kill()
}

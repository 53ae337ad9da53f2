//go:build e2e

package migrate_test

import (
	"fmt"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/internal/interop/redisconf"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const (
	loadNote  = "redoubt-loaded.json"
	originals = "redoubt-kept/original"
)

// service is a directory and a port, on which Redis and a node under its name take turns.
type service struct {
	*nodetest.Process
	t         *testing.T
	dir, link string
}

func newService(t *testing.T) *service {
	s := &service{t: t, dir: t.TempDir(), link: filepath.Join(t.TempDir(), "redis-server")}
	s.must(os.Symlink(nodetest.Program(), s.link))
	s.Process = nodetest.NewProcess(t, s.link, 1, ports.Cluster.Free(t))
	return s
}

func (s *service) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *service) path(name string) string { return filepath.Join(s.dir, name) }

// launch kills what runs, and starts a program with options that are separated by spaces.
func (s *service) launch(program, options string) {
	s.Kill()
	host, port, _ := net.SplitHostPort(s.Addr)
	s.Program = program
	s.Args = append([]string{"--bind", host, "--port", port, "--dir", s.dir}, strings.Fields(options)...)
	s.Launch()
}

func (s *service) start(options string) {
	s.t.Helper()
	s.launch(s.link, options)
	nodetest.Eventually(s.t, "the node is ready", func() bool {
		return !s.Running() || strings.Contains(s.LastOutput(), "Ready to accept connections")
	})
	if !s.Running() {
		s.t.Fatal("the node has not started")
	}
}

func (s *service) mustRefuse(options string, reasons ...string) {
	s.t.Helper()
	s.launch(s.link, options)
	if code := s.AwaitExit(nodetest.Patience); code != 1 {
		s.t.Fatalf("exit code %d", code)
	}
	harness.MustContain(s.t, s.LastOutput(), reasons...)
}

// runRedis lets Redis execute steps, and stops it without a final dump.
func (s *service) runRedis(options string, steps ...string) {
	s.t.Helper()
	s.runServer(nodetest.RedisProgram(s.t, "7.0"), "--enable-debug-command yes "+options+" --save", steps...)
}

// runServer lets a real server execute steps, and stops it cleanly.
func (s *service) runServer(program, options string, steps ...string) {
	s.t.Helper()
	s.launch(program, options)
	nodetest.Eventually(s.t, "the server has loaded its files", func() bool {
		_, err := s.Do("DBSIZE")
		return err == nil || !s.Running()
	})
	s.expect(steps...)
	s.Stop()
}

// expect executes steps of the form "CALL -> part of the reply" on one connection. A step without a reply must succeed.
func (s *service) expect(steps ...string) {
	s.t.Helper()
	conn := harness.Dial(s.t, s.Addr)
	defer conn.Close()
	for _, step := range steps {
		call, want, _ := strings.Cut(step, " -> ")
		reply, err := conn.Do(strings.Fields(call)...)
		if err != nil {
			reply = err
		}
		if !strings.Contains(fmt.Sprintf("(%v)", reply), want) || want == "" && err != nil {
			s.t.Fatalf("%s: got %v", step, reply)
		}
	}
}

// filesIn returns the content of the files below a subdirectory, except the node's.
func (s *service) filesIn(dir string) map[string]string {
	files := map[string]string{}
	s.must(fs.WalkDir(os.DirFS(s.path(dir)), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.HasPrefix(name, "redoubt-") {
			return err
		}
		content, err := os.ReadFile(s.path(filepath.Join(dir, name)))
		files[name] = string(content)
		return err
	}))
	return files
}

func TestDropInLoadsFilesOfAllServers(t *testing.T) {
	t.Parallel()
	for _, program := range nodetest.SourcePrograms(t) {
		for _, options := range []string{"--dbfilename a.db", "--appendonly yes --appenddirname d --appendfilename f"} {
			s := newService(t)
			s.launch(program, options)
			s.AwaitAnswer()
			s.MustDo("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() return 7 end)")
			s.expect("SET s v EXAT 4000000000", "HSET h f v", "XADD x 1-1 f v", "XGROUP CREATE x g 0", "INCR n",
				"SETRANGE large 3000000 x", "SELECT 15", "RPUSH l a b")
			s.Stop()
			before := s.filesIn("")
			s.start(options)
			harness.MustContain(t, s.LastOutput(), "stop the writers and send SAVE")
			s.expect("INCR n -> (2)", "SAVE")
			s.start(options)
			s.expect("GET n -> (2)", "EXPIRETIME s -> 4000000000", "HGET h f -> (v)", "FCALL f 0 -> (7)",
				"XREADGROUP GROUP g c STREAMS x > -> 1-1", "STRLEN large -> 3000001", "SELECT 15", "LLEN l -> (2)")
			s.Stop()
			if !maps.Equal(before, s.filesIn(originals)) {
				t.Errorf("%s %s: the original files were not kept", program, options)
			}
			s.runServer(program, options, "GET n -> (2)", "EXPIRETIME s -> 4000000000", "FCALL f 0 -> (7)",
				"XPENDING x g -> 1-1", "STRLEN large -> 3000001", "SELECT 15", "LLEN l -> (2)")
		}
	}
}

func TestDropInChoosesFileLikeRedis(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.runRedis("--appendonly yes", "SET from directory")
	s.runRedis("", "SET from dump", "SAVE")
	harness.WriteFile(t, s.dir, "old.aof", string(nodetest.Command("SET", "from", "file"))+"*3\r\n$3")
	s.mustRefuse("--appendonly yes --appendfilename old.aof --aof-load-truncated no", "ends within a command")
	for options, want := range map[string]string{
		"":                 "dump",
		"--appendonly yes": "directory",
		"--appendonly yes --appendfilename old.aof": "file",
		"--appendonly yes --appenddirname other":    "<nil>",
	} {
		s.start(options)
		s.expect("GET from -> " + want)
		if warns := strings.Contains(s.LastOutput(), "NOT loaded"); warns != (want == "<nil>") {
			t.Errorf("%q: warning of ignored files: %v", options, warns)
		}
		s.Kill()
		s.must(os.RemoveAll(s.path("redoubt-data")))
		s.must(os.Remove(s.path(loadNote)))
	}
}

func TestDropInLoadsAllOrNothing(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.runRedis("--databases 17", "SET a 1", "SELECT 16", "SET b 1", "SAVE")
	s.mustRefuse("--databases 17", "nothing was loaded", "database 16")
	s.must(os.Truncate(s.path("dump.rdb"), 90))
	s.mustRefuse("", "nothing was loaded", "dump.rdb")
	s.must(os.Remove(s.path("dump.rdb")))
	harness.WriteFile(t, s.dir, "appendonly.aof",
		string(nodetest.Command("SET", "a", "1"))+string(nodetest.Command("TS.ADD", "t", "1", "1")))
	s.mustRefuse("--appendonly yes", "nothing was loaded", "TS.ADD")

	s.runRedis("", "DEBUG POPULATE 100000", "SAVE")
	s.launch(s.link, "")
	nodetest.Eventually(t, "the load has begun", func() bool {
		_, err := os.Stat(s.path("redoubt-data/replacement/STATE"))
		return err == nil || strings.Contains(s.LastOutput(), "Ready")
	})
	s.launch(s.link, "--maxmemory 1mb")
	nodetest.Eventually(t, "the load has ended", func() bool {
		keys, err := s.Do("DBSIZE")
		if err == nil && keys != 100000 {
			t.Fatalf("a client has seen %v keys", keys)
		}
		return err == nil
	})
	s.expect("SET a 1 -> OOM")
}

func TestDropInRefusesConflicts(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.runRedis("", "SET k first", "SAVE")
	s.start("")
	s.expect("SET k node")
	s.Kill()
	copied := t.TempDir() // the copies have other modification times
	s.must(os.CopyFS(copied, os.DirFS(s.dir)))
	s.dir = copied
	s.start("")

	s.runRedis("", "GET k -> first", "SET k again", "SAVE")
	s.mustRefuse("", "dump.rdb has changed", "To keep the data of this node", "To load Redis's files instead")
	s.must(os.Remove(s.path(loadNote)))
	s.start("")
	s.expect("GET k -> node")

	s.Kill()
	s.must(os.RemoveAll(s.path("redoubt-data")))
	s.mustRefuse("", "redoubt-data is missing")
	s.must(os.Remove(s.path(loadNote)))
	s.start("")
	s.must(os.Remove(s.path("dump.rdb")))
	s.start("")
	s.expect("GET k -> again")
}

func TestDropInPrefersArchiveToDump(t *testing.T) {
	t.Parallel()
	s, archive := newService(t), t.TempDir()
	s.runRedis("", "SET k old", "SAVE")
	s.Env = []string{"REDOUBT_ARCHIVE=" + archive}
	s.start("")
	harness.AwaitBaseIn(t, archive)
	harness.SetArchived(t, s.Process, "new")
	s.Kill()
	s.must(os.RemoveAll(s.path("redoubt-data")))
	s.must(os.Remove(s.path(loadNote)))
	s.launch(s.link, "")
	nodetest.Eventually(t, "the node waits", func() bool { return strings.Contains(s.LastOutput(), "waiting to start") })
	s.expect("PING -> LOADING")
	s.Kill()
	harness.MustRun(t, "restore", "--from", archive, "--data-dir", s.path("redoubt-data"))
	s.Env = append(s.Env, "REDOUBT_ARCHIVE_NEW_LINE=yes")
	s.start("")
	if keys := s.MustDo("EXISTS", "k", "new"); keys != 2 {
		t.Errorf("the restored node has %v of 2 keys", keys)
	}
}

func TestDropInAppliesConfigAtEveryStart(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.Env = []string{"REDOUBT_RAFT_LISTEN=0.0.0.0:0", "REDOUBT_REQUIREPASS=env", "REDOUBT_MAXMEMORY=3gb"}
	s.start("--requirepass leaked --maxmemory 1g --notify-keyspace-events Ex --appendfsync everysec")
	harness.MustContain(t, s.LastOutput(), `"peers": "127.0.0.1:`, `"cluster secret": true`, `["appendfsync"]`)
	s.expect("GET k -> NOAUTH", "AUTH env -> WRONGPASS", "AUTH leaked", "CONFIG GET maxmemory -> 1000000000",
		"CONFIG GET appendfsync -> always", "CONFIG GET protected-mode -> yes", "CONFIG GET notify* -> xE",
		"ACL SETUSER extra on >x +@all", "CONFIG SET appendfsync everysec", "SET k v")

	s.Env = nil
	s.launch(s.link, "--requirepass new --maxmemory 2g --rename-command KEYS hidden")
	for ready := false; !ready && s.Running(); {
		ready = strings.Contains(s.LastOutput(), "Ready")
		if _, err := s.Do("AUTH", "leaked"); err == nil {
			t.Fatal("the old password was accepted")
		}
	}
	s.expect("AUTH extra x -> WRONGPASS", "AUTH new", "CONFIG GET maxmemory -> 2000000000", "KEYS * -> NOPERM",
		"CONFIG GET appendfsync -> always", "CONFIG GET notify* -> events ]")

	s.start("")
	s.expect("KEYS * -> [k]", "CONFIG GET maxmemory -> maxmemory 0")
	for _, variable := range []string{"REDOUBT_JOIN", "REDOUBT_ACLFILE", "REDOUBT_REQUIREPASS"} {
		s.Env = []string{variable + "=" + s.Addr}
		s.mustRefuse("--user app on", variable)
	}
}

func TestDropInUsesACLFile(t *testing.T) {
	t.Parallel()
	s := newService(t)
	const admin = "user default off\nuser admin on >a ~* &* +@all\n"
	harness.WriteFile(t, s.dir, "users.acl", admin)
	s.start("--aclfile users.acl")
	s.expect("PING -> NOAUTH", "AUTH admin a", "ACL SETUSER saved on >s +ping", "ACL SAVE")
	s.start("--aclfile users.acl --rename-command FLUSHALL hidden")
	s.expect("AUTH saved s")
	harness.WriteFile(t, s.dir, "users.acl", admin+"user loaded on >l +@all -ts.add\n")
	_, _ = harness.Run("call", "--addr", s.Addr, "--user", "admin", "--password", "a", "ACL", "LOAD") // it disconnects
	s.expect("AUTH saved s -> WRONGPASS", "AUTH loaded l", "FLUSHALL -> NOPERM", "ACL SAVE -> NOPERM")
}

// TestDropInKnowsAllSettings gives the converter each setting that a real server reports.
func TestDropInKnowsAllSettings(t *testing.T) {
	t.Parallel()
	for _, program := range nodetest.SourcePrograms(t) {
		s := newService(t)
		s.launch(program, "")
		s.AwaitAnswer()
		all := s.MustDo("CONFIG", "GET", "*").([]any)
		var args []string
		for i := 0; i < len(all); i += 2 {
			args = append(args, fmt.Sprint("--", all[i]), fmt.Sprint(all[i+1]))
		}
		if _, err := redisconf.ConvertArgs(args, nil); err != nil {
			t.Fatalf("%s: %v", program, err)
		}
		s.Kill()
		s.Program = s.link
		s.Args = args
		s.Start()
		s.MustDo("SET", "k", "v")
	}
}

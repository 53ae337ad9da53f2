//go:build e2e

package migrate_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/internal/redis/rdb"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const exportedLibrary = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"

// rdbLoader is the program of a real server.
type rdbLoader struct {
	path   string
	valkey bool
	major  int
	minor  int
}

// rdbLoaders returns the servers of version 7 or later.
func rdbLoaders(t *testing.T) (all []rdbLoader) {
	t.Helper()
	for _, path := range nodetest.SourcePrograms(t) {
		out, err := exec.Command(path, "--version").Output()
		l := rdbLoader{path: path, valkey: bytes.HasPrefix(out, []byte("Valkey"))}
		_, version, _ := strings.Cut(string(out), " v=")
		if _, scanErr := fmt.Sscanf(version, "%d.%d", &l.major, &l.minor); err != nil || scanErr != nil {
			t.Fatalf("%s --version: %s, %v", path, out, err)
		}
		if l.major >= 7 {
			all = append(all, l)
		}
	}
	return all
}

func (l rdbLoader) hasFieldTimes() bool {
	return l.major >= 9 || !l.valkey && (l.major == 8 || l.minor >= 4)
}

// start starts the server on a file, which need not exist, and returns its address and the name of its log.
func (l rdbLoader) start(t *testing.T, file string) (addr, log string) {
	t.Helper()
	log = filepath.Join(t.TempDir(), "log")
	t.Cleanup(func() {
		if text, _ := os.ReadFile(log); t.Failed() {
			t.Logf("%s printed:\n%s", l.path, nodetest.Tail(string(text), 2000))
		}
	})
	return startProgramOfRedis(t, l.path, filepath.Dir(file), "--dbfilename", filepath.Base(file), "--logfile", log,
		"--sanitize-dump-payload", "yes"), log
}

// exportRDB returns the name of a new RDB file, which must begin with head.
func exportRDB(t *testing.T, p *harness.Node, head string, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "dump.rdb")
	harness.MustRun(t, append([]string{"export", "--addr", p.Addr, "--rdb", file}, flags...)...)
	if data, err := os.ReadFile(file); err != nil || !bytes.HasPrefix(data, []byte(head)) {
		t.Fatalf("with %q the file begins with %.9q, want %s: %v", flags, data, head, err)
	}
	return file
}

func checkLibrary(t *testing.T, addr string) {
	t.Helper()
	if reply, err := nodetest.Do(addr, nodetest.Patience, "FCALL", "answer", "0"); reply != 42 {
		t.Errorf("the function answers %v, %v", reply, err)
	}
}

// startOfVersion2 starts a node, and waits until its cluster knows SYNC.
func startOfVersion2(t *testing.T, args ...string) *harness.Node {
	t.Helper()
	p := harness.NewNode(t, 1, args...)
	p.Start()
	awaitReplConf(t, p)
	return p
}

func awaitReplConf(t *testing.T, p *harness.Node) {
	t.Helper()
	nodetest.Eventually(t, "REPLCONF is known", func() bool {
		_, err := p.Do("REPLCONF")
		return err == nil
	})
}

// TestExportRDB has real servers and another node load the files of redoubt export and of redis-cli.
func TestExportRDB(t *testing.T) {
	t.Parallel()
	p := startOfVersion2(t)
	loadKeys(t, p.Addr)
	loadTypes(t, p.Addr, 1200, 300)
	harness.DoAll(t, typesConn(t, p.Addr), []string{"FUNCTION", "LOAD", exportedLibrary},
		[]string{"SET", "long", harness.Incompressible(1, 2<<20), "PXAT", "4000000000000"},
		[]string{"SETRANGE", "sparse", "600000", "end"},
		[]string{"RPUSH", "list", harness.Incompressible(2, 200<<10)})
	want := showTypes(t, p.Addr)
	check := func(addr string) {
		t.Helper()
		checkAndDeleteTypes(t, addr, want)
		checkKeys(t, addr)
	}
	file, forValkey := exportRDB(t, p, "REDIS0010"), exportRDB(t, p, "REDIS0011", "--for", "valkey")
	loaders := rdbLoaders(t)
	for _, l := range loaders {
		files := []string{file}
		if l.major > 7 || l.minor >= 2 {
			files = append(files, forValkey)
		}
		for _, file := range files {
			addr, _ := l.start(t, file)
			checkLibrary(t, addr)
			check(addr)
		}
	}
	to := startOfVersion2(t)
	harness.MustRun(t, "import", "--addr", to.Addr, "--skip-unknown", forValkey)
	check(to.Addr)

	_, port, _ := net.SplitHostPort(p.Addr)
	all, functions := filepath.Join(t.TempDir(), "all.rdb"), filepath.Join(t.TempDir(), "functions.rdb")
	for flag, file := range map[string]string{"--rdb": all, "--functions-rdb": functions} {
		if out, err := exec.Command(nodetest.Tool(t, "redis-cli"), "-p", port, flag,
			file).CombinedOutput(); err != nil {
			t.Fatalf("redis-cli %s: %v\n%s", flag, err, out)
		}
	}
	addr, _ := loaders[0].start(t, all)
	check(addr)
	addr, _ = loaders[0].start(t, functions)
	checkLibrary(t, addr)
	if n, err := nodetest.Do(addr, nodetest.Patience, "DBSIZE"); n != 0 {
		t.Errorf("%v keys came with the functions, %v", n, err)
	}
}

// TestExportRDBOfNewerTypes: what Redis 7.0 does not have goes to the servers that have it.
func TestExportRDBOfNewerTypes(t *testing.T) {
	t.Parallel()
	p := startOfVersion2(t)
	c := typesConn(t, p.Addr)
	fields := harness.Numbered(1000, func(i int) []string { return []string{fmt.Sprint("f", i)} })
	harness.DoAll(t, c, []string{"HSET", "small", "f0", "a", "f1", "b", "f2", "c"},
		harness.Numbered(1000, func(i int) []string { return []string{fields[i], strings.Repeat("v", i%100)} },
			"HSET", "large"),
		[]string{"HSET", "no more", "f0", "a"}, []string{"HEXPIRE", "no more", "1000", "FIELDS", "1", "f0"},
		[]string{"HPERSIST", "no more", "FIELDS", "1", "f0"},
		[]string{"XADD", "stream", "IDMP", "producer", "first", "*", "a", "b"},
		[]string{"XGROUP", "CREATE", "stream", "g", "0"},
		[]string{"XGROUP", "CREATECONSUMER", "stream", "g", "never active"},
		[]string{"XCFGSET", "stream", "IDMP-DURATION", "86400"})
	id, err := c.Do("XADD", "stream", "IDMP", "producer", "second", "*", "a", "b")
	if err != nil {
		t.Fatal(err)
	}
	exportRDB(t, p, "REDIS0011", "--for", "redis-7.2")
	for _, key := range []string{"small", "large"} {
		harness.DoAll(t, c, []string{"HPEXPIREAT", key, "4000000000001", "FIELDS", "2", "f2", "f700"},
			[]string{"HPEXPIREAT", key, "4100000000002", "FIELDS", "2", "f0", "f999"})
	}
	show := func(addr string) string {
		c, out := typesConn(t, addr), showTypes(t, addr)
		for _, key := range []string{"small", "large", "no more"} {
			times, err := c.Do(slices.Concat([]string{"HPEXPIRETIME", key, "FIELDS", "1000"}, fields)...)
			out += fmt.Sprintln(times, err)
		}
		consumers, err := c.Do("XINFO", "CONSUMERS", "stream", "g")
		return out + fmt.Sprintln(strings.Contains(fmt.Sprint(consumers), "inactive -1"), err)
	}
	want := show(p.Addr)
	files := map[bool]string{false: exportRDB(t, p, "REDIS0012"), true: exportRDB(t, p, "VALKEY080", "--for", "valkey")}
	for _, l := range rdbLoaders(t) {
		if l.hasFieldTimes() {
			addr, _ := l.start(t, files[l.valkey])
			sameTypes(t, l.path, show(addr), want)
		}
	}
	to := startOfVersion2(t)
	for _, file := range []string{files[false], files[true], exportRDB(t, p, "REDIS0013", "--for", "redis-8.6")} {
		to.MustDo("FLUSHALL")
		harness.MustRun(t, "import", "--addr", to.Addr, file)
		sameTypes(t, "import", show(to.Addr), want)
	}
	if again, err := typesConn(t, to.Addr).Do("XADD", "stream", "IDMP", "producer", "second", "*", "a",
		"b"); again != id {
		t.Errorf("the producer has added %v, and now %v, %v", id, again, err)
	}
}

// rdbStrings returns the strings of a file by "database key".
func rdbStrings(file io.Reader) (map[string]string, error) {
	all := map[string]string{}
	f, err := rdb.NewFile(file)
	for err == nil {
		var e *rdb.Entry
		var v *rdb.Value
		if e, err = f.Next(); err == io.EOF {
			return all, nil
		} else if err == nil {
			if v, err = rdb.Parse(e.Value); err == nil {
				all[fmt.Sprintf("%d %s", e.DB, e.Key)] = string(v.String())
			}
		}
	}
	return nil, err
}

// TestExportRDBIsOneMoment exports at all nodes while transactions count in two databases, between which lies much
// data. The nodes read locally, which an export must not do.
func TestExportRDBIsOneMoment(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t, "--reads", "local", "--request-timeout", "3s")
	leader := c.Leader(t)
	conn := typesConn(t, leader.Addr)
	nodetest.Eventually(t, "the data is written", func() bool {
		_, err := conn.Do("SETRANGE", "between", "5000000", "x")
		return err == nil
	})
	var acked atomic.Int64
	var stop atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for n := int64(1); !stop.Load(); n++ {
			time.Sleep(harness.Pace)
			set := []string{"SET", "n", fmt.Sprint(n)}
			if _, err := conn.Transaction([]string{"SELECT", "0"}, set, []string{"SELECT", "15"}, set); err == nil {
				acked.Store(n)
			}
		}
	})
	defer writer.Wait()
	defer stop.Store(true)
	for _, p := range slices.Concat(c, c) {
		awaitReplConf(t, p)
		last := acked.Load()
		nodetest.Eventually(t, "writes go on", func() bool { return acked.Load() > last })
		var file []byte
		before := acked.Load()
		nodetest.Eventually(t, "the export is done", func() (done bool) {
			var err error
			file, err = exec.Command(harness.Binary, "export", "--addr", p.Addr, "--rdb", "-").Output()
			return err == nil
		})
		all, err := rdbStrings(bytes.NewReader(file))
		var n int64
		_, _ = fmt.Sscan(all["0 n"], &n)
		if err != nil || all["0 n"] != all["15 n"] || n < before {
			t.Errorf("node %d: the file has %s and %s, and %d was acknowledged before: %v",
				p.ID, all["0 n"], all["15 n"], before, err)
		}
	}
	stop.Store(true)
	writer.Wait()
	alone := c.Others(c.Leader(t))[0]
	for _, p := range c.Others(alone) {
		p.Kill()
	}
	nodetest.Eventually(t, "a node that can't know what was acknowledged refuses", func() bool {
		// It may have had a lease.
		out, err := harness.Run("export", "--addr", alone.Addr, "--rdb", "-")
		return err != nil && strings.Contains(out, "CLUSTERDOWN")
	})
}

// stalledSync begins a SYNC of more than sockets and queues hold, and reads no more than its first line.
func stalledSync(t *testing.T, p *harness.Node) *nodetest.Conn {
	t.Helper()
	c := typesConn(t, p.Addr)
	harness.DoAll(t, c, []string{"SETRANGE", "sparse", "100000000", "x"},
		[]string{"REPLCONF", "capa", "eof", "rdb-only", "1"})
	if err := c.Send("SYNC"); err != nil {
		t.Fatal(err)
	}
	if line, err := c.Line(); err != nil || !strings.HasPrefix(line, "$EOF:") {
		t.Fatal(line, err)
	}
	return c
}

// TestSyncOfClientThatLeaves: writes go on while a client does not read, and the node gives up when it leaves.
func TestSyncOfClientThatLeaves(t *testing.T) {
	t.Parallel()
	p := startOfVersion2(t)
	c := stalledSync(t, p)
	p.MustDo("FLUSHALL")
	c.Close()
	nodetest.Eventually(t, "the node gives up", func() bool {
		return strings.Contains(p.Output(), "was not sent to its end")
	})
}

// TestLongSyncOfClientThatStalls: the node gives up by itself, and what the client gets then is no file.
func TestLongSyncOfClientThatStalls(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := startOfVersion2(t)
	c := stalledSync(t, p)
	for gone, until := false, time.Now().Add(5*time.Minute); !gone; time.Sleep(time.Second) {
		gone = strings.Contains(p.Output(), "the client does not read")
		if time.Now().After(until) {
			t.Fatal("the node does not give up")
		}
	}
	if err := c.SetReadDeadline(time.Now().Add(nodetest.Patience)); err != nil {
		t.Fatal(err)
	}
	if _, err := rdbStrings(c.In); err == nil {
		t.Error("the file is whole")
	}
}

// TestFailedExportRDB: the file that was there stays if the new one does not come to its end.
func TestFailedExportRDB(t *testing.T) {
	t.Parallel()
	addr := nodetest.Serve(t, func(args []any) string {
		if args[0] == "SYNC" {
			return "$9\r\nREDIS0010\r\n"
		}
		return "+OK\r\n"
	})
	dir := t.TempDir()
	file := filepath.Join(dir, "dump.rdb")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := harness.Run("export", "--addr", addr, "--rdb", file, "--timeout", "1s"); err == nil {
		t.Error(out)
	}
	names, err1 := os.ReadDir(dir)
	data, err2 := os.ReadFile(file)
	if err := errors.Join(err1, err2); err != nil || len(names) != 1 || string(data) != "old" {
		t.Errorf("left are %v, with %q: %v", names, data, err)
	}
}

// TestExportRDBNeedsAllKeys tries users with all kinds of rules.
func TestExportRDBNeedsAllKeys(t *testing.T) {
	t.Parallel()
	p := startOfVersion2(t)
	for rules, allowed := range map[string]bool{
		"+sync +replconf %R~*": true, "+@all ~*": true, "+@all ~a* (+sync ~*)": true,
		"+@all ~a*": false, "+@all %W~*": false, "+@all": false, "+@all -sync ~*": false, "+@all ~a* (+get ~*)": false,
	} {
		p.MustDo(append([]string{"ACL", "SETUSER", "u", "reset", "on", ">secret"}, strings.Fields(rules)...)...)
		out, err := harness.Run("export", "--addr", p.Addr, "--user", "u", "--password", "secret", "--rdb", "-")
		if (err == nil) != allowed || strings.Contains(out, "REDIS00") != allowed ||
			strings.Contains(out, "NOPERM") == allowed {
			t.Errorf("%s: %v, %q", rules, err, out)
		}
	}
}

// Without replicate-for, a Redis that is told to replicate a node learns why it can't, and keeps its data.
func TestRedisIsNoReplicaByDefault(t *testing.T) {
	t.Parallel()
	p := startOfVersion2(t)
	host, port, _ := net.SplitHostPort(p.Addr)
	for _, l := range rdbLoaders(t) {
		addr, log := l.start(t, filepath.Join(t.TempDir(), "dump.rdb"))
		c := typesConn(t, addr)
		harness.DoAll(t, c, []string{"SET", "own", "1"}, []string{"REPLICAOF", host, port})
		nodetest.Eventually(t, l.path+" logs the refusal", func() bool {
			text, _ := os.ReadFile(log)
			return bytes.Contains(text, []byte("NOMASTERLINK nodes replicate by Raft"))
		})
		info, err1 := c.Do("INFO", "replication")
		own, err2 := c.Do("GET", "own")
		if !strings.Contains(fmt.Sprint(info), "master_link_status:down") || own != "1" {
			t.Errorf("%s has %v, and says %v: %v", l.path, own, info, errors.Join(err1, err2))
		}
	}
}

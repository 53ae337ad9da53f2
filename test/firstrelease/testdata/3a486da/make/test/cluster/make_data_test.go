package cluster_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/resp"
	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/server"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// These types are those of fixtures.go in later builds.
type recordedState struct {
	Hashes   map[uint64]uint64 // of the state after the entries of the log
	Reads    []recordedRead
	Settings map[string]string
	Calls    []recordedCall
}

// recordedRead is answered by the state machine, as of the last entry.
type recordedRead struct {
	DB    int
	Args  [][]byte
	Reply []byte // by RESP3
}

// recordedCall is answered by a node.
type recordedCall struct {
	Args  []string
	Reply string // by %#v
}

// TestMakeDirectory stores the data directory of a node after kill -9. It has been the first of three nodes. Its log has all kinds
// of entries, and its state has some of them already.
func TestMakeDirectory(t *testing.T) {
	c := newCluster(t) // which begins at version 1
	first := c[0]
	c.awaitNewestVersion(t)
	fillVersion2(t, first.Addr)
	fillVersion3(t, first.Addr)
	first.Signal(syscall.SIGTERM) // which writes the state, and keeps the log
	first.AwaitExit(nodetest.Patience)
	first.Start()
	c.leader(t)
	fillAll(t, first.Addr)
	change := func(args ...string) {
		t.Helper()
		nodetest.Eventually(t, strings.Join(args, " "), func() bool {
			reply, _ := first.Do(append([]string{"RAFT"}, args...)...)
			return reply == "OK"
		})
	}
	change("DEMOTE", "3")
	change("PROMOTE", "3")
	c[2].Kill()
	change("REPLACE", "3", "00000000000000ab")
	change("REMOVE", "3")
	change("REMOVE", "2")
	first.awaitVoters(1)
	first.MustDo("RAFT", "ADD", "4", "127.0.0.1:1", "LEARNER")
	change("REMOVE", "4")
	first.Kill()
	first.Args = append(first.Args, "--raft-advertise", ports.Cluster.Free(t)) // which it announces
	first.Start()
	nodetest.Eventually(t, "a leader", func() bool { return first.RaftField("role") == "leader" })
	fillLater(t, first.Addr)
	state := recordedState{Calls: askNode(t, first.Addr)}
	nodetest.Eventually(t, "the new address is logged", func() bool { return first.roster()[1]["raft_address"] == first.Args[len(first.Args)-1] })
	first.Kill()
	packDir(t, first.Dir, "directory.tar.gz")
	replayed(t, first.Dir, &state)
	storeState(t, "directory.gob.gz", state)
}

// TestMakeBackup stores a backup of a program with commands of its own, so that the settings have their version, too.
func TestMakeBackup(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := listener.Addr().String()
	own := redoubt.Command{Name: "TAKEMAX", Arity: 3, Flags: redoubt.Write, Keys: redoubt.KeyAt(1), Added: 7,
		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply { return tx.Call("SET", args[1], args[2]) }}
	node, err := redoubt.Open(redoubt.Config{DataDir: t.TempDir(), ClientAdvertise: addr, Commands: []redoubt.Command{own}, CommandSet: "1"})
	if err != nil {
		t.Fatal(err)
	}
	defer node.Close()
	srv := server.New(server.Config{Listen: addr}, node.Table(), node.Engine())
	go srv.Serve(listener)
	defer srv.Close()
	nodetest.Eventually(t, "the own command is there", func() bool {
		c, err := nodetest.Dial(addr)
		if err != nil {
			return false
		}
		defer c.Close()
		reply, _ := c.Do("TAKEMAX", "best", "9")
		return reply == "OK"
	})
	fillVersion2(t, addr)
	fillVersion3(t, addr)
	fillAll(t, addr)
	fillLater(t, addr)
	state := recordedState{Calls: askNode(t, addr)}
	file := filepath.Join(t.TempDir(), "backup")
	mustRun(t, "backup", "--addr", addr, "--out", file)
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeFixture(t, "backup.gz", func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
	restored := filepath.Join(t.TempDir(), "restored")
	mustRun(t, "restore", "--from", file, "--data-dir", restored)
	replayed(t, restored, &state)
	storeState(t, "backup.gob.gz", state)
}

// fillVersion2 makes the rows that only cluster version 2 has, and trees of three levels.
func fillVersion2(t *testing.T, addr string) {
	const fill = `for i = 1, 1200 do
	local text = string.rep('x', 90) .. i
	redis.call('rpush', 'deep:list', text)
	redis.call('sadd', 'deep:set', text)
	redis.call('zadd', 'deep:zset', i % 997, text)
	redis.call('hset', 'deep:hash', 'field' .. i, text)
	redis.call('xadd', 'deep:stream', i .. '-1', 'text', text)
end
for i = 1, 50 do redis.call('rpush', 'wide:list', string.rep('w', 100000) .. i) end`
	for _, args := range [][]string{
		{"EVAL", fill, "0"},
		{"COPY", "wide:list", "wide:copy"}, // by a draft
		{"SET", "parts", strings.Repeat("a row in parts ", 80_000)},
		strings.Fields("SETRANGE chunks 300000 end"),
		strings.Fields("HPEXPIREAT deep:hash 4102444800000 FIELDS 3 field2 field3 field1000"),
		strings.Fields("HSETEX expiring:hash PXAT 4102444800000 FIELDS 1 f v"),
		strings.Fields("XGROUP CREATE deep:stream group 0"),
		strings.Fields("XREADGROUP GROUP group reader COUNT 200 STREAMS deep:stream >"),
		strings.Fields("XDELEX deep:stream DELREF IDS 2 5-1 1100-1"),
		strings.Fields("XADD producers:stream IDMP producer 1 * f v"),
	} {
		if _, err := nodetest.Do(addr, nodetest.Patience, args...); err != nil {
			t.Fatalf("%.200q: %v", args, err)
		}
	}
}

// abridge is that of later builds.
func abridge(reply []byte) []byte {
	if len(reply) <= 400 {
		return reply
	}
	return fmt.Appendf(nil, "%s... %d bytes, %.8x", reply[:100], len(reply), sha256.Sum256(reply))
}

// fillAll makes keys of all types, small ones and ones with many pages. The first calls come before there are users: these are logged
// in another way than the later ones.
func fillAll(t *testing.T, addr string) {
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	must := func(args ...string) any {
		t.Helper()
		reply, err := c.Do(args...)
		if err != nil {
			t.Fatalf("%.200q: %v", args, err)
		}
		return reply
	}
	for _, line := range []string{
		"SET string hello", "SET number 42", "APPEND number 7", "SETBIT bits 70001 1", "PFADD hll a b c", "SET expiring v PXAT 4102444800000",
		"HSET hash f v g 12", "RPUSH list a b 3", "SADD set a b c", "SADD intset 1 2 70000", "ZADD zset 1.5 a -inf b 2 c",
		"GEOADD geo 13.361389 38.115556 Palermo 15.087269 37.502669 Catania", "PEXPIREAT hash 4102444800001", "COPY hash copy",
		"XADD stream 1-1 f v", "XADD stream 1-2 f v g w", "XADD stream 2-1 f v", "XGROUP CREATE stream group 0", "XDEL stream 1-2",
		"XREADGROUP GROUP group reader COUNT 2 STREAMS stream >", "XACK stream group 1-1", "XGROUP CREATECONSUMER stream group idle",
		"SESSION OPEN session TTL 2592000000", "ONCE session 1 0 INCR counter", "ONCE session 2 0 HSET string f v",
		"LPUSH jobs one", "BLPOP jobs 1", "WATCH string",
	} {
		_, err := c.Do(strings.Fields(line)...)
		if err != nil && !strings.HasPrefix(err.Error(), "WRONGTYPE") { // which the session remembers
			t.Fatalf("%s: %v", line, err)
		}
	}
	if _, err := c.Transaction([]string{"APPEND", "string", " world"}, []string{"INCR", "counter"}); err != nil {
		t.Fatal(err)
	}
	must("SET", "long", strings.Repeat("a long text ", 6000))
	for i := range 30 {
		var hash, list, set, zset, integers []string
		for n := i * 50; n < (i+1)*50; n++ {
			hash = append(hash, fmt.Sprint("field", n), fmt.Sprint("value", n))
			list = append(list, fmt.Sprint("element", n))
			set = append(set, fmt.Sprint("member", n))
			zset = append(zset, fmt.Sprint(float64(n%97)/4), fmt.Sprint("member", n))
			integers = append(integers, fmt.Sprint(n*n))
		}
		must(append([]string{"HSET", "large:hash"}, hash...)...)
		must(append([]string{"RPUSH", "large:list"}, list...)...)
		must(append([]string{"SADD", "large:set"}, set...)...)
		must(append([]string{"ZADD", "large:zset"}, zset...)...)
		must(append([]string{"SADD", "large:intset"}, integers...)...)
		for n := range 20 {
			must("XADD", "large:stream", fmt.Sprintf("%d-%d", i+1, n), "n", fmt.Sprint(n), "text", "an entry of a stream")
		}
	}
	must("XGROUP", "CREATE", "large:stream", "group", "0")
	must("XREADGROUP", "GROUP", "group", "reader", "COUNT", "300", "STREAMS", "large:stream", ">")
	must("FUNCTION", "LOAD", "#!lua name=library\nredis.register_function('raise', function(keys) return redis.call('incr', keys[1]) end)")
	must("FCALL", "raise", "1", "counter")
	must("SCRIPT", "LOAD", "return redis.call('get', KEYS[1])")
	must("EVAL", "return redis.call('set', KEYS[1], redis.call('time')[1])", "1", "scripted")
	must("CONFIG", "SET", "hash-max-listpack-entries", "100", "maxmemory", "1000000000", "maxmemory-policy", "volatile-lfu",
		"notify-keyspace-events", "Kx")
	must("SELECT", "15")
	must("SET", "other", "database")
	must("SELECT", "0")
	must("ACL", "SETUSER", "alice", "on", ">secret", "~app:*", "%R~shared:*", "&news.*", "+@read", "+@transaction", "+set", "+incr", "(+get ~other)")
	must("ACL", "SETUSER", "nobody", "off")
}

// fillLater makes a few more changes, by a user with limits as well.
func fillLater(t *testing.T, addr string) {
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, line := range []string{"SET later value", "HDEL large:hash field7 field700", "LPOP large:list 100", "ZREM large:zset member5",
		"XACK large:stream group 1-1 1-2 2-5", "DEL list",
		"LTRIM deep:list 200 -300", "ZREMRANGEBYRANK deep:zset 100 800", "XTRIM deep:stream MAXLEN ~ 300", "SPOP deep:set 500",
		"XREADGROUP GROUP group reader COUNT 20 STREAMS deep:stream >", "HGETDEL deep:hash FIELDS 2 field1 field2", "SETRANGE chunks 5 later",
		"LPOP wide:list 3", "COPY wide:list wide:later", "SWAPDB 14 15", "CONFIG SET appendfsync everysec",
		"HSET h:1 t runs", "DEL h:2", "JSON.SET j:1 $.n 100", "BF.ADD module:grown later",
		"AUTH alice secret", "SET app:1 value", "WATCH app:1", "EVAL_RO return(1) 0"} {
		if _, err := c.Do(strings.Fields(line)...); err != nil && !strings.HasPrefix(err.Error(), "NOPERM") {
			t.Fatalf("%s: %v", line, err)
		}
	}
	if _, err := c.Transaction([]string{"INCR", "app:2"}, []string{"GET", "app:1"}); err != nil {
		t.Fatal(err)
	}
}

// askNode records what a node says of itself, whatever the time.
func askNode(t *testing.T, addr string) (calls []recordedCall) {
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, line := range []string{"ACL LIST", "ACL GETUSER alice", "FUNCTION LIST WITHCODE", "FUNCTION DUMP", "DBSIZE", "GET string", "GET app:2",
		"CONFIG GET hash-max-*", "CONFIG GET maxmemory-policy", "CONFIG GET notify-keyspace-events", "EVALSHA " +
			"4e6d8fc8bb01276962cce5371fa795a7763657ae 1 string", "XPENDING stream group - + 10 idle", "FCALL nothing 0", "PEXPIRETIME hash"} {
		args := strings.Fields(line)
		reply, err := c.Do(args...)
		if err != nil {
			reply = err.Error()
		}
		calls = append(calls, recordedCall{args, fmt.Sprintf("%#v", reply)})
	}
	return append(calls, askVersion3(t, addr)...)
}

func openLog(t *testing.T, dir string) *raftlog.Log {
	l, err := raftlog.Open(raftlog.Options{FS: vfs.Default, Dir: dir, MemTableBytes: 4 << 20, Logger: strict{},
		Expect: raftlog.ExpectNote})
	if err != nil {
		t.Fatal(err)
	}
	return l
}

type strict struct{}

func (strict) Infof(string, ...any)              {}
func (strict) Errorf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (strict) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// machine is what raftnode.Replay needs of a state machine.
type machine struct {
	raftnode.StateMachine
	state *fsm.Machine
}

func (m machine) State() (raftnode.Position, []byte) {
	return raftnode.Position(m.state.Applied()), m.state.Meta()
}

func (m machine) Apply(entries []raftnode.Entry) error {
	var all []fsm.Entry
	for _, e := range entries {
		entry := fsm.Entry{Position: fsm.Position{Index: e.Index, Term: e.Term}, Time: e.Time, Ahead: e.Ahead, Seed: e.Seed, Meta: e.Meta}
		for _, p := range e.Proposals {
			entry.Batches = append(entry.Batches, fsm.Batch{Payload: p.Payload})
		}
		all = append(all, entry)
	}
	return m.state.Apply(all)
}

// replayed applies the rest of the log to the state in a data directory. It records the hash after each entry, and all rows.
func replayed(t *testing.T, dir string, to *recordedState) {
	name, err := os.ReadFile(filepath.Join(dir, "STATE"))
	if err != nil {
		t.Fatal(err)
	}
	name, _, _ = bytes.Cut(name, []byte("\n"))
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	m, err := fsm.Open(fsm.Options{FS: vfs.Default, Dir: filepath.Join(dir, string(name)), Exec: table.Exec, Logger: strict{}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	l := openLog(t, filepath.Join(dir, "log"))
	defer l.Close()
	from := m.Applied().Index
	if err := raftnode.Replay(l, machine{state: m}); err != nil {
		t.Fatal(err)
	}
	to.Hashes = map[uint64]uint64{}
	for index := from + 1; index <= m.Applied().Index; index++ {
		to.Hashes[index], _ = m.Hash(index)
	}
	t.Logf("entries %d to %d are not in the state", from+1, m.Applied().Index)
	to.Settings = map[string]string{}
	for _, name := range []string{"hash-max-listpack-entries", "maxmemory", "maxmemory-policy", "notify-keyspace-events", "appendfsync"} {
		to.Settings[name], _ = command.SettingValue(m.Settings(), name)
	}
	to.Settings["commands"] = fmt.Sprint(m.Settings().Commands)
	readAll(t, m, to)
}

// readAll records all that there is to read.
func readAll(t *testing.T, m *fsm.Machine, to *recordedState) {
	answer := func(db int, args ...string) resp.Reply {
		call := fsm.Call{DB: db, Read: true}
		for _, arg := range args {
			call.Args = append(call.Args, []byte(arg))
		}
		req := &fsm.Request{Users: fsm.Unchecked, Calls: []fsm.Call{call}, Replies: make([]resp.Reply, 0, 1)}
		if _, err := m.Read(req, 0); err != nil {
			t.Fatalf("%q: %v", args, err)
		}
		reply, err := req.Replies[0].Whole()
		if err != nil {
			t.Fatalf("%q: %v", args, err)
		}
		to.Reads = append(to.Reads, recordedRead{db, call.Args, abridge(reply.Append(nil, 3))})
		return reply
	}
	for db := range fsm.Databases {
		answer(db, "DBSIZE")
		for _, key := range answer(db, "KEYS", "*").Elems {
			name := key.Text
			if name == "" {
				name = string(key.Bytes)
			}
			for _, call := range [][]string{{"TYPE"}, {"OBJECT", "ENCODING"}, {"PEXPIRETIME"}, {"DUMP"}, {"WATCHED"}} {
				answer(db, append(call, name)...)
			}
			if strings.HasSuffix(name, "stream") {
				answer(db, "XINFO", "STREAM", name, "FULL", "COUNT", "0")
			}
		}
	}
	answer(0, "SESSION", "COUNT")
	answer(0, "SESSION", "INFO", "session")
	answer(0, "FUNCTION", "LIST", "WITHCODE")
}

// packDir stores a directory.
func packDir(t *testing.T, dir, name string) {
	writeFixture(t, name, func(w io.Writer) error {
		archive := tar.NewWriter(w)
		err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			inside, _ := filepath.Rel(dir, path)
			if err := archive.WriteHeader(&tar.Header{Name: inside, Mode: 0o600, Size: int64(len(data))}); err != nil {
				return err
			}
			_, err = archive.Write(data)
			return err
		})
		return errors.Join(err, archive.Close())
	})
}

func storeState(t *testing.T, name string, v any) {
	writeFixture(t, name, func(w io.Writer) error { return gob.NewEncoder(w).Encode(v) })
}

func writeFixture(t *testing.T, name string, content func(w io.Writer) error) {
	file, err := os.Create(filepath.Join(os.Getenv("FIXTURES"), name))
	if err != nil {
		t.Fatal(err)
	}
	packed, _ := gzip.NewWriterLevel(file, gzip.BestCompression)
	if err := errors.Join(content(packed), packed.Close(), file.Close()); err != nil {
		t.Fatal(err)
	}
}

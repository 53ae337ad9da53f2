//go:build e2e

package migrate_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

var writeDumps = flag.Bool("dumps", false, "write testdata/*.rdb anew, with redis-server")

// Dumps written by a redis-server: one of dumpKeys, and one of dumpKeys and collections of all types.
const (
	stringsDump    = "testdata/strings.rdb"
	mixedDump      = "testdata/mixed.rdb"
	dumpedElements = 300 // elements of each large collection
	dumpedBytes    = 30  // approximate size of each element
)

// dumped is a key of a dump.
type dumped struct {
	db         int
	key, value string
	at         int // expiry time in ms since 1970, or -1
}

// dumpKeys returns strings in every encoding of an RDB file: integers of each width, compressed and plain.
func dumpKeys() (keys []dumped) {
	for _, db := range []int{0, 3, 15} {
		for i := range 300 {
			key := fmt.Sprintf("key\r\n\x00\xff:%d", i)
			value := []string{
				fmt.Sprint(i - 150), fmt.Sprint(-1<<31 + i), fmt.Sprint(1<<40 + i), strings.Repeat("ab", 30+i),
				harness.Incompressible(uint64(i), 40), "", "-32768", "9223372036854775807", "007",
			}[i%9]
			at := -1
			if i%5 == 0 {
				at = 4102444800000 + i // in the year 2100
			}
			keys = append(keys, dumped{db, key, value, at})
		}
		keys = append(keys, dumped{db, "large", harness.Incompressible(99, 20<<10), -1})
	}
	return keys
}

// loadKeys writes dumpKeys to a server.
func loadKeys(t *testing.T, addr string) {
	t.Helper()
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	db := -1
	for _, k := range dumpKeys() {
		if k.db != db {
			db = k.db
			_, err = c.Do("SELECT", fmt.Sprint(db))
		}
		args := []string{"SET", k.key, k.value}
		if k.at > 0 {
			args = append(args, "PXAT", fmt.Sprint(k.at))
		}
		if _, setErr := c.Do(args...); err != nil || setErr != nil {
			t.Fatal(err, setErr)
		}
	}
}

// checkKeys checks that a server has dumpKeys and no other keys.
func checkKeys(t *testing.T, addr string) {
	t.Helper()
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	counts := make(map[int]int)
	for _, k := range dumpKeys() {
		counts[k.db]++
		_, err := c.Do("SELECT", fmt.Sprint(k.db))
		value, err1 := c.Do("GET", k.key)
		at, err2 := c.Do("PEXPIRETIME", k.key)
		if err = errors.Join(err, err1, err2); err != nil || value != k.value || at != k.at {
			t.Fatalf("key %q of database %d is %.40q until %v, want %.40q until %d: %v",
				k.key, k.db, value, at, k.value, k.at, err)
		}
	}
	for db := range 16 {
		if _, err := c.Do("SELECT", fmt.Sprint(db)); err != nil {
			t.Fatal(err)
		}
		if n, err := c.Do("DBSIZE"); err != nil || n != counts[db] {
			t.Errorf("database %d has %v keys, %v, want %d", db, n, err, counts[db])
		}
	}
}

// startProgramOfRedis starts a server that takes the arguments of redis-server, and returns its address.
func startProgramOfRedis(t *testing.T, path, dir string, args ...string) (addr string) {
	t.Helper()
	return nodetest.StartSource(t, path, ports.Cluster.Free(t), append([]string{"--dir", dir}, args...)...).Addr
}

// withEachRedis runs a test with each version of Redis and Valkey.
func withEachRedis(t *testing.T, test func(t *testing.T, program string)) {
	for _, program := range nodetest.SourcePrograms(t) {
		t.Run(filepath.Base(program), func(t *testing.T) { test(t, program) })
	}
}

// TestDumps records the dumps for the other tests anew from a redis-server, if the flag -dumps is set.
func TestDumps(t *testing.T) {
	t.Parallel()
	if !*writeDumps {
		t.Skip("rewrites fixtures: needs -dumps")
	}
	dir := t.TempDir()
	addr := nodetest.Redis(t, "7.0", "--dir", dir).Addr
	redis := &harness.Node{Process: &nodetest.Process{T: t, Addr: addr}}
	loadKeys(t, addr)
	keep := func(name string) {
		redis.MustDo("SAVE")
		data, err := os.ReadFile(filepath.Join(dir, "dump.rdb"))
		if err = errors.Join(err, os.WriteFile(name, data, 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	keep(stringsDump)
	loadTypes(t, addr, dumpedElements, dumpedBytes)
	keep(mixedDump)
}

// TestImport imports dumps of a redis-server.
func TestImport(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Start()
	refusedDumps(t, p)
	if out := harness.MustRun(t, "import", "--addr", p.Addr, stringsDump); !strings.Contains(out, "903 keys written") {
		t.Error(out)
	}
	checkKeys(t, p.Addr)
	p.MustDo("FLUSHALL")
	want, _ := loadedTypes(t, dumpedElements, dumpedBytes)
	for range 2 { // the second import finds all keys there
		harness.MustRun(t, "import", "--addr", p.Addr, mixedDump)
		checkAndDeleteTypes(t, p.Addr, want)
		checkKeys(t, p.Addr)
		loadTypes(t, p.Addr, 20, 5)
	}
}

// checkAndDeleteTypes checks the collections and deletes them.
func checkAndDeleteTypes(t *testing.T, addr, want string) {
	t.Helper()
	sameTypes(t, addr, showTypes(t, addr), want)
	harness.DoAll(t, typesConn(t, addr), []string{"FLUSHDB"})
}

// refusedDumps checks that nothing is imported from a file that is damaged or not a dump.
func refusedDumps(t *testing.T, p *harness.Node) {
	t.Helper()
	data, err := os.ReadFile(stringsDump)
	if err != nil {
		t.Fatal(err)
	}
	bad := filepath.Join(t.TempDir(), "bad.rdb")
	flipped := bytes.Clone(data)
	flipped[len(data)/2] ^= 4
	for _, content := range [][]byte{
		flipped, data[:len(data)-1], data[:len(data)/3], data[:12], nil, []byte("no dump, but long enough to be one"),
	} {
		if err := os.WriteFile(bad, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if out, err := harness.Run("import", "--addr", p.Addr, bad); err == nil ||
			!strings.Contains(out, "nothing was written") {
			t.Errorf("a bad file of %d bytes: %v, %s", len(content), err, out)
		}
	}
	if n := p.MustDo("DBSIZE"); n != 0 {
		t.Errorf("%v keys were written", n)
	}
}

// TestExport loads an export into another node, and with redis-cli into a redis-server.
func TestExport(t *testing.T) {
	t.Parallel()
	from, to := harness.NewNode(t, 1), harness.NewNode(t, 1)
	from.Start()
	to.Start()
	loadKeys(t, from.Addr)
	loadTypes(t, from.Addr, 1200, 30)
	want := showTypes(t, from.Addr)
	file := filepath.Join(t.TempDir(), "keys")
	harness.MustRun(t, "export", "--addr", from.Addr, "--out", file)
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	loadInto(t, to.Addr, data)
	checkAndDeleteTypes(t, to.Addr, want)
	checkKeys(t, to.Addr)
	if out := harness.MustRun(t, "export", "--addr", from.Addr, "--db", "3", "--out", file); !strings.Contains(out,
		"301 keys written") {
		t.Error(out)
	}
	t.Run("into Redis", func(t *testing.T) {
		addr := nodetest.Redis(t, "7.0").Addr
		pipeInto(t, addr, data)
		pipeInto(t, addr, data) // a second load must not duplicate anything
		checkAndDeleteTypes(t, addr, want)
		checkKeys(t, addr)
	})
	harness.MustRun(t, "export", "--addr", from.Addr, "--dump", "--out", file)
	if data, err = os.ReadFile(file); err != nil {
		t.Fatal(err)
	}
	to.MustDo("FLUSHALL")
	loadInto(t, to.Addr, data)
	checkAndDeleteTypes(t, to.Addr, want)
	checkKeys(t, to.Addr)
}

// loadInto sends commands to a server, which must accept all of them.
func loadInto(t *testing.T, addr string, data []byte) {
	t.Helper()
	c, err := nodetest.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	sent := make(chan error, 1)
	go func() {
		_, err := c.Write(append(data, nodetest.Command("ECHO", "the end")...))
		sent <- err
	}()
	for reply := any("OK"); reply != "the end"; {
		if reply, err = c.Receive(); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-sent; err != nil {
		t.Fatal(err)
	}
}

// pipeInto loads commands into a redis-server with redis-cli --pipe.
func pipeInto(t *testing.T, addr string, data []byte) {
	t.Helper()
	_, port, _ := net.SplitHostPort(addr)
	cli := exec.Command(nodetest.Tool(t, "redis-cli"), "-p", port, "--pipe")
	cli.Stdin = bytes.NewReader(data)
	if out, err := cli.CombinedOutput(); err != nil || !strings.Contains(string(out), "errors: 0") {
		t.Fatalf("redis-cli --pipe: %v\n%s", err, out)
	}
}

//go:build e2e

// Package damage_test damages the files of a stopped node in many ways and starts the node again. The node
// must either refuse to run, or serve all acknowledged writes and nothing else.
package damage_test

import (
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"sort"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt"
	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

var (
	seed  = flag.Uint64("damage.seed", 0, "seed of the places that are damaged; 0: a new one")
	count = flag.Int("damage.count", 1, "places that are damaged in each large file, for each kind of damage")
)

// model holds the acknowledged value of every key.
type model map[string]string

// open starts a single node on a directory.
func open(dir string, change ...func(*redoubt.Config)) (*redoubt.Node, error) {
	cfg := redoubt.Config{
		DataDir:           dir,
		RaftListen:        "127.0.0.1:0",
		CacheBytes:        1 << 20,
		RequestTimeout:    nodetest.Patience,
		HeartbeatInterval: 50 * time.Millisecond,
		ElectionTimeout:   200 * time.Millisecond,
		Logger:            zap.New(zapcore.NewNopCore(), zap.WithFatalHook(fatalHook{})),
	}
	for _, f := range change {
		f(&cfg)
	}
	return redoubt.Open(cfg)
}

// fatalHook turns a fatal error of the storage engine, which would end the process, into a panic that the
// test can recover.
type fatalHook struct{}

func (fatalHook) OnWrite(e *zapcore.CheckedEntry, _ []zapcore.Field) { panic("fatal: " + e.Message) }

func do(n *redoubt.Node, read bool, args ...string) (resp.Reply, error) {
	call := fsm.Call{Read: read}
	for _, a := range args {
		call.Args = append(call.Args, []byte(a))
	}
	req := &fsm.Request{Calls: []fsm.Call{call}}
	if err := n.Engine().Do(req); err != nil {
		return resp.Reply{}, err
	}
	return req.Replies[0], nil
}

// write sets random keys, some of them repeatedly, to values of many sizes.
func (m model) write(t *testing.T, n *redoubt.Node, rng *rand.Rand, count int) {
	t.Helper()
	for range count {
		key := fmt.Sprintf("key%03d", rng.IntN(300))
		value := strings.Repeat(fmt.Sprintf("%016x", rng.Uint64()), 1+rng.IntN(20))
		if rng.IntN(40) == 0 {
			value = strings.Repeat(value, 150)
		}
		if _, err := do(n, false, "SET", key, value); err != nil {
			t.Fatal(err)
		}
		m[key] = value
	}
}

// check reads every key. A node that finds damage while reading must stop.
func (m model) check(n *redoubt.Node) error {
	for key, want := range m {
		reply, err := do(n, true, "GET", key)
		if err != nil {
			if n.Err() == nil {
				return fmt.Errorf("GET %s: %w, but the node goes on", key, err)
			}
			return &refusal{n.Err()}
		}
		if got := string(reply.Append(nil, 2)); got != fmt.Sprintf("$%d\r\n%s\r\n", len(want), want) {
			return fmt.Errorf("GET %s: a wrong value: %.60q", key, got)
		}
	}
	reply, err := do(n, true, "DBSIZE")
	if got := string(reply.Append(nil, 2)); err == nil && got != fmt.Sprintf(":%d\r\n", len(m)) {
		return fmt.Errorf("DBSIZE: %q instead of %d", got, len(m))
	}
	return nil
}

// refusal is the error with which a node stopped or refused to start.
type refusal struct{ error }

// build runs a node until it has created all kinds of files. It returns two copies of its directory: one as
// kill -9 leaves it, and one after a clean shutdown.
func build(t *testing.T, rng *rand.Rand) (m model, killed, stopped string) {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "data")
	killed, stopped = filepath.Join(root, "killed"), filepath.Join(root, "stopped")
	m = model{}
	for run := range 5 {
		n, err := open(dir)
		if err != nil {
			t.Fatal(err)
		}
		m.write(t, n, rng, 150)
		if run == 2 || run == 3 {
			if err := n.Snapshot(t.Context()); err != nil {
				t.Fatal(err)
			}
			m.write(t, n, rng, 100)
		}
		if run == 4 {
			copyRunning(t, dir, killed)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
	copyDir(t, dir, stopped)
	return m, killed, stopped
}

func copyDir(t *testing.T, from, to string) {
	t.Helper()
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		t.Fatal(err)
	}
}

// copyRunning copies the directory of a running node as it is at one moment. Compactions may add and remove files
// during a copy, and no crash leaves such a mixture.
func copyRunning(t *testing.T, from, to string) {
	t.Helper()
	nodetest.Eventually(t, "a copy during which no file changes", func() bool {
		before, err := describe(from)
		err = errors.Join(err, os.RemoveAll(to), os.CopyFS(to, os.DirFS(from)))
		after, errAfter := describe(from)
		if err = errors.Join(err, errAfter); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatal(err)
		}
		return err == nil && before == after
	})
}

// describe returns the names, sizes and modification times of everything below dir.
func describe(dir string) (string, error) {
	var text strings.Builder
	err := filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintln(&text, path, info.Size(), info.ModTime().UnixNano())
		}
		return err
	})
	return text.String(), err
}

// files returns the names of all files below dir.
func files(t *testing.T, dir string) (names []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			name, _ := filepath.Rel(dir, path)
			names = append(names, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// damage is one way to damage a file.
type damage struct {
	name string
	do   func(data []byte) []byte // nil: delete the file
}

func cut(at int) damage {
	return damage{fmt.Sprintf("truncated to %d", at), func(b []byte) []byte { return b[:at] }}
}

func flip(at int, bit uint) damage {
	return damage{fmt.Sprintf("bit %d of byte %d flipped", bit, at), func(b []byte) []byte {
		b[at] ^= 1 << bit
		return b
	}}
}

func zero(from, to int) damage {
	return damage{fmt.Sprintf("zeroes from %d to %d", from, to), func(b []byte) []byte {
		clear(b[from:to])
		return b
	}}
}

// damages returns the ways to damage a file with this content.
func damages(data []byte, rng *rand.Rand, count int) []damage {
	out := []damage{
		{"missing", func([]byte) []byte { return nil }},
		{"garbage appended", func(b []byte) []byte { return append(b, "\x01garbage\xff"...) }},
	}
	if len(data) == 0 {
		return out
	}
	end := len(data) // end of the data before trailing zeroes
	for end > 1 && data[end-1] == 0 {
		end--
	}
	out = append(out, cut(0), cut(end-1), cut(end), zero(0, len(data)), zero(end/2, end), zero(max(0, end-100), end),
		flip(end-1, 0), flip(0, 7))
	for range count {
		out = append(out, cut(rng.IntN(len(data))), cut(rng.IntN(end)), flip(rng.IntN(end), uint(rng.IntN(8))),
			flip(max(0, end-1-rng.IntN(600)), uint(rng.IntN(8))))
	}
	for border := 32 << 10; border < end; border += 32 << 10 {
		out = append(out, cut(border), flip(border+rng.IntN(min(19, end-border)), uint(rng.IntN(8))))
	}
	return out
}

// TestDamage damages one file at a time.
func TestDamage(t *testing.T) {
	tier.Long(t)
	s := *seed
	if s == 0 {
		s = rand.Uint64()
	}
	t.Logf("REDOUBT_TEST_LONG=1 go test -tags e2e ./test/suites/faults/damage -damage.seed %d", s)
	rng := rand.New(rand.NewPCG(s, 0))
	m, killed, stopped := build(t, rng)
	for name, dir := range map[string]string{"killed": killed, "stopped": stopped} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			damageFiles(t, m, dir, rand.New(rand.NewPCG(s, 1)))
		})
	}
}

func damageFiles(t *testing.T, m model, dir string, rng *rand.Rand) {
	names := files(t, dir)
	requireKinds(t, names)
	var outcomes sync.Map
	defer report(t, &outcomes)
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		places := *count
		if strings.HasPrefix(name, "snapshots") {
			places = 1 // a start does not read them, and a node that receives a snapshot verifies all of it
		}
		for _, d := range damages(data, rng, places) {
			result, err := try(t, m, dir, name, d)
			if err != nil {
				t.Errorf("%s %s: %v", name, d.name, err)
			}
			n, _ := outcomes.LoadOrStore(kind(name)+": "+result, new(int))
			*n.(*int)++
		}
	}
}

// try damages a file in a copy of dir and starts a node on the copy.
func try(t *testing.T, m model, dir, name string, d damage) (result string, err error) {
	copied := filepath.Join(t.TempDir(), "data")
	copyDir(t, dir, copied)
	defer os.RemoveAll(copied)
	path := filepath.Join(copied, name)
	data, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	data = d.do(data)
	if data == nil {
		err = os.Remove(path)
	} else {
		err = os.WriteFile(path, data, 0o644)
	}
	if err != nil {
		return "", err
	}
	defer func() {
		if p := recover(); p != nil {
			result, err = "panic", fmt.Errorf("panic: %v", p)
		}
	}()
	n, err := open(copied)
	if err != nil {
		return "refused", named(err, copied, name)
	}
	defer n.Close()
	err = m.check(n)
	if r, ok := err.(*refusal); ok {
		return "stopped", named(r.error, copied, name)
	}
	return "served", err
}

// named checks that an error reports damage, is a single line, and tells the operator the damaged file, or at least its
// directory.
func named(err error, dir, name string) error {
	text := err.Error()
	if !errors.Is(err, redoubt.ErrDamaged) {
		return fmt.Errorf("the error does not match ErrDamaged: %s", text)
	}
	if strings.Contains(text, "\n") || strings.Contains(text, "goroutine ") {
		return fmt.Errorf("the error is not one line: %s", text)
	}
	if !strings.Contains(text, filepath.Join(dir, filepath.Dir(name))) {
		return fmt.Errorf("the error does not name the file: %s", text)
	}
	if testing.Verbose() && os.Getenv("DAMAGE_ERRORS") != "" {
		fmt.Println(name, ":", strings.ReplaceAll(text, dir, ""))
	}
	return nil
}

// kind returns a file's name without its number.
func kind(name string) string {
	base := filepath.Base(name)
	switch ext := filepath.Ext(base); {
	case strings.HasPrefix(base, "marker."):
		base = strings.Join(strings.SplitN(base, ".", 3)[:2], ".")
	case ext == ".log" || ext == ".sst":
		base = ext
	default:
		base, _, _ = strings.Cut(base, "-")
	}
	top, _, _ := strings.Cut(name, string(filepath.Separator))
	return strings.TrimRight(top, "-0123456789") + " " + base
}

// requireKinds checks that build has made all kinds of files.
func requireKinds(t *testing.T, names []string) {
	t.Helper()
	have := make(map[string]bool)
	for _, name := range names {
		have[kind(name)] = true
	}
	for _, want := range []string{"NODE NODE", "STATE STATE", "LOCK LOCK", "log .log", "log .sst", "log MANIFEST",
		"log OPTIONS", "log marker.manifest", "log marker.format-version", "log ACKED", "state .sst", "state MANIFEST",
		"state OPTIONS", "state marker.manifest", "snapshots .sst", "snapshots MANIFEST"} {
		if !have[want] {
			t.Errorf("no file of the kind %q among %v", want, names)
		}
	}
}

func report(t *testing.T, outcomes *sync.Map) {
	var lines []string
	outcomes.Range(func(what, n any) bool {
		lines = append(lines, fmt.Sprintf("%s %d", what, *n.(*int)))
		return true
	})
	sort.Strings(lines)
	t.Log("\n" + strings.Join(lines, "\n"))
}

// TestDamageMetInBackground damages tables and reads none of their rows. The node may start, but it must stop
// when a compaction finds the damage: the compacted table would be wrong or incomplete.
func TestDamageMetInBackground(t *testing.T) {
	m, killed, _ := build(t, rand.New(rand.NewPCG(1, 1)))
	tables, err := filepath.Glob(filepath.Join(killed, "state-*", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("no tables: %v", err)
	}
	for _, path := range tables {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		data[len(data)/3] ^= 4
		if err := os.WriteFile(path, data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	n, err := open(killed)
	if err != nil {
		t.Logf("refused: %v", err) // the node found the damage when it replayed the log
		return
	}
	defer n.Close()
	for i := 0; n.Err() == nil; i++ {
		if i == 200 {
			t.Fatalf("%d tables are damaged, and the node goes on", len(tables))
		}
		for j := range 30 { // new keys between the old ones, to cause compactions
			_, _ = do(n, false, "SET", fmt.Sprintf("key%03d-%d", (i*30+j)%300, i), m["key000"])
		}
		_ = n.Snapshot(t.Context()) // flushes the memtable
	}
	if err := named(n.Err(), filepath.Dir(filepath.Dir(tables[0])),
		filepath.Join(filepath.Base(filepath.Dir(tables[0])), "x")); err != nil {
		t.Error(err)
	}
	t.Logf("stopped: %v", n.Err())
}

// TestOlderFormat opens a directory of format 1, which has no record of acknowledged entries (log/ACKED).
func TestOlderFormat(t *testing.T) {
	m, killed, _ := build(t, rand.New(rand.NewPCG(2, 2)))
	note, node := filepath.Join(killed, "log", "ACKED"), filepath.Join(killed, "NODE")
	if err := os.Remove(note); err != nil {
		t.Fatal(err)
	}
	if _, err := open(killed); err == nil || !strings.Contains(err.Error(), note+" is missing") {
		t.Fatalf("without the note: %v", err)
	}
	data, err := os.ReadFile(node)
	if err != nil {
		t.Fatal(err)
	}
	body, _, _ := strings.Cut(string(data), "\n")
	body = strings.Replace(body, `"format":3`, `"format":1`, 1)
	sum := crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli))
	if err := os.WriteFile(node, fmt.Appendf(nil, "%s\ncrc32c %08x\n", body, sum), 0o644); err != nil {
		t.Fatal(err)
	}
	n, err := open(killed)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(m.check(n), n.Close()); err != nil {
		t.Fatal(err)
	}
	if data, err := os.ReadFile(node); err != nil || !regexp.MustCompile(`"format":[23],`).Match(data) {
		t.Errorf("NODE is now %q, %v", data, err)
	}
	if _, err := os.Stat(note); err != nil {
		t.Error(err)
	}
}

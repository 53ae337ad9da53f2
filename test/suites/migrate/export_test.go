//go:build e2e

package migrate_test

import (
	"bufio"
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// TestExportOfExpiringKey: a hash that expires while it is exported does not come out as one that stays forever.
func TestExportOfExpiringKey(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Start()
	for i := range 20 {
		hset := []string{"HSET", "h"}
		for field := range 200 {
			hset = append(hset, fmt.Sprint(i, ".", field), strings.Repeat("x", 4<<10))
		}
		p.MustDo(hset...)
	}
	out, err := exportAround(t, p, func() {
		p.MustDo("PEXPIRE", "h", "1")
		nodetest.Eventually(t, "the hash has expired", func() bool { return p.MustDo("EXISTS", "h") == 0 })
	})
	if err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(out, []byte("HSET")); n == 0 || !bytes.HasSuffix(out, []byte("DEL\r\n$1\r\nh\r\n")) {
		t.Errorf("after %d times HSET the output ends with %q", n, nodetest.Tail(string(out), 100))
	}
}

// exportAround calls change in the middle of an export of several megabytes. The error includes the export's messages.
func exportAround(t *testing.T, p *harness.Node, change func()) ([]byte, error) {
	t.Helper()
	export := exec.Command(harness.Binary, "export", "--addr", p.Addr)
	var stderr strings.Builder
	export.Stderr = &stderr
	pipe, err := export.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := export.Start(); err != nil {
		t.Fatal(err)
	}
	out := bufio.NewReader(pipe)
	if _, err := out.Peek(1); err != nil { // it has begun, and can't go on before more is read
		t.Fatal(err)
	}
	change()
	commands, err := io.ReadAll(out)
	if err := cmp.Or(err, export.Wait()); err != nil {
		return nil, fmt.Errorf("%w: %s", err, &stderr)
	}
	return commands, nil
}

// TestExportOfDrainingQueue: a pop shifts the pages of a list, which must not make the export skip a job.
func TestExportOfDrainingQueue(t *testing.T) {
	t.Parallel()
	source, target := harness.NewNode(t, 1), harness.NewNode(t, 1)
	source.Start()
	target.Start()
	pushMegabytes := func(count int) {
		for range count {
			push := []string{"RPUSH", "q"}
			for range 256 {
				push = append(push, rand.Text()+strings.Repeat("x", 4<<10))
			}
			source.MustDo(push...)
		}
	}
	pop := func() { source.MustDo("LPOP", "q") }
	pushMegabytes(16)
	commands, err := exportAround(t, source, pop)
	if err != nil {
		t.Fatal(err)
	}
	loadInto(t, target.Addr, commands)
	harness.MustRun(t, "compare", "--addr", target.Addr, "--with", source.Addr)

	pushMegabytes(17)
	_, err = exportAround(t, source, pop)
	harness.MustContain(t, fmt.Sprint(err), `key "q": the list changes while it is read`, "--rdb")
	if _, err := exportAround(t, source, func() {}); err != nil {
		t.Errorf("a long list that does not change: %v", err)
	}
}

// TestExportMatch carries some keys into a node that has other values under the same names, in each format.
func TestExportMatch(t *testing.T) {
	t.Parallel()
	from := harness.NewNode(t, 1)
	live := harness.NewNode(t, 1)
	want := harness.NewNode(t, 1)
	const matching = "SET a:s old PXAT 4000000000000; HSET a:h f 1 g 2; HPEXPIREAT a:h 4000000000001 FIELDS 1 f; RPUSH a:l x; " +
		"XADD a:x 1 f v; SELECT 3; SADD a:s m; PEXPIREAT a:s 4000000000002"
	const others = "SET b live; SET a:new live"
	for _, p := range []*harness.Node{from, live, want} {
		p.Start()
	}
	onNewConn(t, from.Addr, "SET b old; SET c old; "+matching)
	from.MustDo("FUNCTION", "LOAD", exportedLibrary)
	onNewConn(t, want.Addr, others+"; "+matching)
	for _, format := range []string{"--out", "--dump --out", "--rdb", "--for valkey --rdb"} {
		onNewConn(t, live.Addr,
			"FLUSHALL; RPUSH a:s new; HSET a:h more 3; RPUSH a:l y; EXPIRE a:l 9999; XADD a:x 5 f v; "+others)
		file := filepath.Join(t.TempDir(), "keys")
		args := slices.Concat([]string{"export", "--addr", from.Addr, "--match", "a:*"},
			strings.Fields(format), []string{file})
		if out := harness.MustRun(t, args...); !strings.Contains(out, "5 keys written") {
			t.Errorf("%s: %s", format, out)
		}
		if strings.HasSuffix(format, "--rdb") {
			harness.MustRun(t, "import", "--addr", live.Addr, file)
		} else if data, err := os.ReadFile(file); err != nil {
			t.Fatal(err)
		} else {
			loadInto(t, live.Addr, data)
		}
		nodetest.AwaitSameKeys(t, live.Addr, want.Addr)
	}
	if out, err := harness.Run("export", "--addr", from.Addr, "--match", ""); err == nil ||
		!strings.Contains(out, "needs a pattern") {
		t.Errorf("an empty pattern: %v, %s", err, out)
	}
}

// onNewConn runs calls that are separated by semicolons, beginning in database 0.
func onNewConn(t *testing.T, addr, calls string) {
	t.Helper()
	harness.DoAll(t, typesConn(t, addr), splitCalls("SELECT 0; "+calls)...)
}

// TestExportOfLibraries: libraries of functions are exported, or it is said that they are not.
func TestExportOfLibraries(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Start()
	p.MustDo("FUNCTION", "LOAD", exportedLibrary)
	p.MustDo("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+select")
	for _, flags := range []string{"--db 0", "--user reader --password secret"} {
		out := harness.MustRun(t, append([]string{"export", "--addr", p.Addr}, strings.Fields(flags)...)...)
		if !strings.Contains(out, "were left out") || strings.Contains(out, exportedLibrary) {
			t.Errorf("%s: %s", flags, out)
		}
	}
	data, err := exec.Command(harness.Binary, "export", "--addr", p.Addr).Output()
	if err != nil {
		t.Fatal(err)
	}
	p.MustDo("FUNCTION", "FLUSH")
	loadInto(t, p.Addr, data)
	loadInto(t, p.Addr, data) // over what is there
	checkLibrary(t, p.Addr)
}

package cluster_test

import (
	"bytes"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestExportOfExpiringKey: a hash that expires while it is exported does not come out as one that stays for ever.
func TestExportOfExpiringKey(t *testing.T) {
	t.Parallel()
	p := newProcess(t, 1)
	p.Start()
	for i := range 20 {
		hset := []string{"HSET", "h"}
		for field := range 200 {
			hset = append(hset, fmt.Sprint(i, ".", field), strings.Repeat("x", 4<<10))
		}
		p.MustDo(hset...)
	}
	export := exec.Command(binary, "export", "--addr", p.Addr)
	out, err := export.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := export.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 1)); err != nil { // it has begun, and can't go on before more is read
		t.Fatal(err)
	}
	p.MustDo("PEXPIRE", "h", "1")
	nodetest.Eventually(t, "the hash has expired", func() bool { return fmt.Sprint(p.MustDo("EXISTS", "h")) == "0" })
	rest, err := io.ReadAll(out)
	if err != nil {
		t.Fatal(err)
	}
	if err := export.Wait(); err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(rest, []byte("HSET")); n == 0 || !bytes.HasSuffix(rest, []byte("DEL\r\n$1\r\nh\r\n")) {
		t.Errorf("after %d times HSET the output ends with %q", n, nodetest.Tail(string(rest), 100))
	}
}

// TestExportOfLibraries: libraries of functions are exported, or it is said that they are not.
func TestExportOfLibraries(t *testing.T) {
	t.Parallel()
	p := newProcess(t, 1)
	p.Start()
	p.MustDo("FUNCTION", "LOAD", exportedLibrary)
	p.MustDo("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+select")
	for _, flags := range []string{"--db 0", "--user reader --password secret"} {
		out := mustRun(t, append([]string{"export", "--addr", p.Addr}, strings.Fields(flags)...)...)
		if !strings.Contains(out, "were left out") || strings.Contains(out, exportedLibrary) {
			t.Errorf("%s: %s", flags, out)
		}
	}
	data, err := exec.Command(binary, "export", "--addr", p.Addr).Output()
	if err != nil {
		t.Fatal(err)
	}
	p.MustDo("FUNCTION", "FLUSH")
	loadInto(t, p.Addr, data)
	loadInto(t, p.Addr, data) // over what is there
	checkLibrary(t, p.Addr)
}

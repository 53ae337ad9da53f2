package s3_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// TestRestoreFromPrefix: the name of an archive looks like that of a backup.
func TestRestoreFromPrefix(t *testing.T) {
	p := build(t, startStorage(t))
	const location = "s3://" + bucket + "/some/archive"
	await := func(text string, args ...string) {
		nodetest.Eventually(t, "the archive has "+text, func() bool {
			time.Sleep(200 * time.Millisecond) // each attempt starts a process
			out, _ := p.run(args...)
			return strings.Contains(out, text)
		})
	}
	node := p.node(t)
	node.Args = append(node.Args, "--archive", location)
	fill(node, 1)
	await("base snapshot of", "archive", "list", location)
	node.MustDo("SET", "last", "value")
	await("SET last value", "archive", "find", location, "--key", "last")
	node.Kill()

	restored := p.node(t)
	for _, args := range [][]string{
		{"archive", "verify", location + "/"}, {"restore", "--from", location, "--data-dir", restored.Dir},
	} {
		if out, err := p.run(args...); err != nil {
			t.Fatalf("%q: %v\n%s", args, err, out)
		}
	}
	restored.Start()
	if got := restored.MustDo("GET", "last"); got != "value" {
		t.Errorf("the restored node has %v", got)
	}
	if out, err := p.run("restore", "--from", "s3://"+bucket+"/some", "--data-dir",
		filepath.Join(t.TempDir(), "d")); err == nil {
		t.Errorf("the prefix above the archive: %s", out)
	}
}

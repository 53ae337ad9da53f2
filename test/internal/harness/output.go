package harness

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// AwaitOutput waits until the present run of the node has logged a text.
func (p *Node) AwaitOutput(text string) {
	p.T.Helper()
	nodetest.Eventually(p.T, "the node logs "+text, func() bool { return strings.Contains(p.LastOutput(), text) })
}

// AwaitLine waits until a node has logged something, and returns its log.
func AwaitLine(p *Node, text string) string {
	p.T.Helper()
	nodetest.Eventually(p.T, fmt.Sprintf("node %d logs %q", p.ID, text), func() bool {
		return strings.Contains(p.Output(), text)
	})
	return p.Output()
}

// ExitOutput starts a node that exits, and returns what it has printed.
func ExitOutput(p *Node) string {
	p.T.Helper()
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 {
		p.T.Error("the node exits with 0")
	}
	return p.LastOutput()
}

// MustExitWith waits until the node has failed with a message.
func (p *Node) MustExitWith(t *testing.T, text string) {
	t.Helper()
	code := p.AwaitExit(nodetest.Patience)
	if code == 0 || !strings.Contains(p.LastOutput(), text) {
		t.Fatalf("node %d exits with %d, and does not say %q", p.ID, code, text)
	}
}

// MustNotStart starts a process that must exit by itself, and checks that it prints the reason in one line.
func MustNotStart(t *testing.T, p *Node, why string) {
	t.Helper()
	before := len(p.Output())
	p.Launch()
	if code := p.AwaitExit(nodetest.Patience); code == 0 {
		t.Errorf("%s: exit code 0", why)
	}
	var lines []string
	for line := range strings.Lines(p.Output()[before:]) {
		if strings.HasPrefix(line, "redoubt:") {
			lines = append(lines, line)
		}
	}
	if len(lines) != 1 || !strings.Contains(lines[0], why) {
		t.Errorf("want one line with %q, got:\n%s", why, p.Output()[before:])
	}
}

// WaitsUntouched waits until the node gives a reason to wait, and checks that it has written nothing.
func (p *Node) WaitsUntouched(reason string) {
	p.T.Helper()
	nodetest.Eventually(p.T, fmt.Sprintf("node %d says %q", p.ID, reason), func() bool {
		return strings.Contains(p.LastOutput(), reason)
	})
	if files, _ := os.ReadDir(p.Dir); len(files) > 0 || !p.Running() {
		p.T.Fatalf("node %d has written %v, and runs: %v", p.ID, files, p.Running())
	}
}

// IgnoredWarning returns a part of the warning about a setting for which the cluster has another value.
func IgnoredWarning(setting string) string {
	return fmt.Sprintf(`CONFIG SET changes it	{"setting": %q`, setting)
}

// MustContain checks that a text has all parts.
func MustContain(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

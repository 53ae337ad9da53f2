//go:build e2e

// Package tutorial runs the commands in docs/getting-started/tutorial.md and checks their output against the page.
package tutorial

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const page = "../../../docs/getting-started/tutorial.md"

func TestTutorial(t *testing.T) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	steps := parse(withFreePorts(t, string(text)))
	if prompts := strings.Count(string(text), "\n$ "); prompts == 0 || prompts != len(steps) {
		t.Fatalf("the page has %d commands, of which %d are in console blocks", prompts, len(steps))
	}
	sh := startShell(t)
	for _, s := range steps {
		s.check(t, sh)
	}
}

// withFreePorts replaces each of the ports 700N and 800N.
func withFreePorts(t *testing.T, text string) string {
	free := map[string]string{}
	return regexp.MustCompile(`\b[78]00\d\b`).ReplaceAllStringFunc(text, func(port string) string {
		if free[port] == "" {
			free[port] = strings.TrimPrefix(ports.Examples.Free(t), "127.0.0.1:")
		}
		return free[port]
	})
}

// step is a command of the page, with the output that the page shows for it.
type step struct {
	command string
	output  string
}

func parse(text string) (steps []step) {
	for _, block := range regexp.MustCompile("(?s)```console(.*?)```").FindAllStringSubmatch(text, -1) {
		for _, lines := range strings.Split(block[1], "\n$ ")[1:] {
			command, output, _ := strings.Cut(lines, "\n")
			steps = append(steps, step{
				command: command,
				output:  output,
			})
		}
	}
	return steps
}

// check runs the command. It repeats only what the page tells the reader to repeat, so all other commands have to be
// right the first time.
func (s step) check(t *testing.T, sh *shell) {
	deadline := time.Now().Add(nodetest.Patience)
	for {
		output, status := sh.run(s.command)
		if status == "0" && matches(s.output, output) {
			return
		}
		if !strings.Contains(s.command, "# repeat until") || time.Now().After(deadline) {
			t.Fatalf("$ %s\n%s\nThe exit status is %s, and the page shows:\n%s", s.command, output, status, s.output)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// varying matches what differs from run to run.
var varying = regexp.MustCompile(strings.Join([]string{
	`\b[0-9a-f]{16}\b`,                // the id of a cluster
	`\b(version|term|index) \d+`,      // counters of the cluster
	`led by node [23]`,                // the winner among the survivors
	`\d+ \d{4}-\d\d-\d\dT[\d:.]+Z`,    // the index and the time of a call
	`─+`,                              // the width of a column
	`(│ \d+ ){3}(│ [^│]+ ){3}│ \d+ │`, // the columns TERM to SUPPORTS
}, "|"))

// matches reports whether an output is the one shown, in which "..." stands for any text.
func matches(shown, output string) bool {
	pattern := strings.ReplaceAll(regexp.QuoteMeta(normalize(shown)), `\.\.\.`, ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(normalize(output))
}

func normalize(text string) string {
	return varying.ReplaceAllString(strings.Join(strings.Fields(text), " "), "_")
}

func TestMatches(t *testing.T) {
	const shown = "led by node 2 in term 4\n...\n(integer) 3\n"
	for output, want := range map[string]bool{
		"led by node 3 in term 15\na\nb\n(integer) 3":    true,
		"led by node 1 in term 4\na\n(integer) 3":        false,
		"led by node 2 in term 4\na\n(integer) 2":        false,
		"led by node 2 in term 4\na\n(integer) 3\nerror": false,
	} {
		if got := matches(shown, output); got != want {
			t.Errorf("matches(%q) = %v, want %v", output, got, want)
		}
	}
}

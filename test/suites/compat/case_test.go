package compat

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"redoubt/internal/command"
	"redoubt/test/compat"
)

// testCase is a sequence of calls that starts with an empty keyspace in database 0.
type testCase struct {
	name   string
	steps  []step
	random bool
	remote bool // needs a running server, not only a command table
	// took is how long the replays took whose replies are compared. Times in them may differ by that much.
	took time.Duration
}

// step is one call. The text is its line in scripts and golden files.
type step struct {
	text string
	args []string
}

// allCases returns all recorded cases: written ones, generated ones and random ones.
func allCases(t *testing.T) []testCase {
	t.Helper()
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	var cases []testCase
	for _, file := range files {
		cases = append(cases, readScript(t, file)...)
	}
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range table.All() {
		cases = append(cases, casesOf(spec)...)
	}
	random := readGrammar(t, "random")
	for seed := range uint64(recordedSeeds) {
		cases = append(cases, random.randomCase(seed), random.patternCase(seed))
	}
	names := map[string]bool{}
	for _, c := range cases {
		if names[c.name] || len(c.steps) == 0 {
			t.Fatalf("case %q is there twice or has no steps", c.name)
		}
		names[c.name] = true
	}
	return cases
}

// serverFamilies are the files in testdata whose cases need a running server.
var serverFamilies = []string{"session", "multi", "tracking", "together"}

// readScript reads a file of cases: "== name" starts one, every other line is a call, and lines
// that start with # are comments.
func readScript(t *testing.T, file string) []testCase {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	family := strings.TrimSuffix(filepath.Base(file), ".txt")
	var cases []testCase
	for n, line := range strings.Split(string(text), "\n") {
		name, isName := strings.CutPrefix(line, "== ")
		switch {
		case line == "" || line[0] == '#':
		case isName:
			cases = append(cases, testCase{name: family + ": " + name, remote: slices.Contains(serverFamilies, family)})
		case len(cases) == 0:
			t.Fatalf("%s:%d: a call before the first case", file, n+1)
		default:
			args, err := compat.SplitWords(line)
			if err != nil {
				t.Fatalf("%s:%d: %v", file, n+1, err)
			}
			last := &cases[len(cases)-1]
			last.steps = append(last.steps, step{text: line, args: args})
		}
	}
	return cases
}

// newStep returns the step for generated words.
func newStep(args ...string) step {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = arg
		if arg == "" || strings.ContainsAny(arg, " \"@#=") || strconv.Quote(arg) != `"`+arg+`"` {
			words[i] = strconv.Quote(arg)
		}
	}
	return step{text: strings.Join(words, " "), args: args}
}

// casesOf generates the cases for a command: calls with one word too few and too many, and COMMAND INFO.
// There are none for commands that Redis does not have.
func casesOf(spec *command.Spec) []testCase {
	if spec.Origin != command.Redis72 {
		return nil
	}
	name := strings.ToLower(spec.Name)
	cases := []testCase{{name: "info: " + name,
		steps: []step{newStep("COMMAND", "INFO", spec.FullName())}}}
	if steps := wrongArities(spec); len(steps) > 0 {
		cases = append(cases, testCase{
			name:   "arity: " + name,
			steps:  steps,
			remote: spec.Category == command.CategoryTransactions,
		})
	}
	for i := range spec.Sub {
		cases = append(cases, casesOf(&spec.Sub[i])...)
	}
	return cases
}

func wrongArities(spec *command.Spec) []step {
	words := strings.Fields(spec.Name)
	call := func(n int) step {
		args := append([]string{}, words...)
		for len(args) < n {
			args = append(args, "a")
		}
		return newStep(args...)
	}
	var steps []step
	if fewest := max(spec.Arity, -spec.Arity); fewest > len(words) {
		steps = append(steps, call(fewest-1))
	}
	if spec.Arity > 0 {
		steps = append(steps, call(spec.Arity+1))
	}
	return steps
}

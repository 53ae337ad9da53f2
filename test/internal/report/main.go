// Report condenses the output of go test -json, which it reads from standard input. It prints what go test prints
// without -v, and appends to three files in the directory that is its argument:
//
//	packages  the seconds of each package, by the clock and on the processor (see .ci/timed)
//	tests     the seconds of each test
//	skips     the reason for each skipped test, a tab, and its name
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: go test -json | report DIRECTORY")
	}
	open := func(name string) io.Writer {
		file, err := os.OpenFile(filepath.Join(os.Args[1], name), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
		if err != nil {
			log.Fatal(err)
		}
		return file
	}
	r := report{
		out:      os.Stdout,
		packages: open("packages"),
		tests:    open("tests"),
		skips:    open("skips"),
	}
	if err := r.read(os.Stdin); err != nil {
		log.Fatal(err)
	}
}

// event is a line of the input: see go doc test2json.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

type report struct {
	out, packages, tests, skips io.Writer
}

// run is the state of a package whose tests are running.
type run struct {
	output       map[string][]string // of the unfinished tests, and under "" that of the package
	user, system float64
	panicked     bool
}

var (
	framing  = regexp.MustCompile(`^(=== [A-Z]+ | *--- (PASS|FAIL|SKIP): )`)
	position = regexp.MustCompile(`^ +\w+\.go:\d+: `)
)

func (r report) read(in io.Reader) error {
	runs := map[string]*run{}
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 64<<20)
	for lines.Scan() {
		var e event
		if json.Unmarshal(lines.Bytes(), &e) != nil {
			e.Output = lines.Text() + "\n"
		}
		if e.Package == "" { // from the compiler or the go command
			fmt.Fprint(r.out, e.Output)
			continue
		}
		if runs[e.Package] == nil {
			runs[e.Package] = &run{output: map[string][]string{}}
		}
		switch p := runs[e.Package]; e.Action {
		case "output":
			p.add(e)
		case "pass", "fail", "skip":
			if e.Test != "" {
				r.endTest(p, e)
			} else {
				r.endPackage(p, e)
			}
		}
	}
	return lines.Err()
}

func (p *run) add(e event) {
	// If a parallel test hangs, go test may attribute the stacks to the last test that passed.
	p.panicked = p.panicked || strings.HasPrefix(e.Output, "panic: test timed out")
	if p.panicked {
		e.Test = ""
	}
	_, err := fmt.Sscanf(e.Output, "processor seconds: %f %f", &p.user, &p.system)
	if err != nil && !framing.MatchString(e.Output) {
		p.output[e.Test] = append(p.output[e.Test], e.Output)
	}
}

func (r report) endTest(p *run, e event) {
	output := p.output[e.Test]
	delete(p.output, e.Test)
	switch e.Action {
	case "fail":
		fmt.Fprintf(r.out, "--- FAIL: %s (%s)\n%s", e.Test, e.Package, strings.Join(output, ""))
	case "skip":
		reason := "no reason given"
		for _, line := range output {
			if prefix := position.FindString(line); prefix != "" {
				reason = strings.TrimSpace(line[len(prefix):])
			}
		}
		fmt.Fprintf(r.skips, "%s\t%s\n", reason, e.Test)
	}
	if !strings.Contains(e.Test, "/") {
		fmt.Fprintf(r.tests, "%6.1f  %s %s\n", e.Elapsed, e.Package, e.Test)
	}
}

func (r report) endPackage(p *run, e event) {
	switch e.Action {
	case "skip": // it has no tests
		return
	case "fail": // the stacks of a crash are the output of a test that never ended
		for _, test := range slices.Backward(slices.Sorted(maps.Keys(p.output))) {
			fmt.Fprint(r.out, strings.Join(p.output[test], ""))
		}
	default:
		fmt.Fprintf(r.out, "ok  %6.1f s  %s\n", e.Elapsed, e.Package)
	}
	fmt.Fprintf(r.packages, "%6.1f %6.1f  %s\n", e.Elapsed, p.user+p.system, e.Package)
}

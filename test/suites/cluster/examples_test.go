package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	inline "redoubt/internal/redis/words"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

var exampleBlock = regexp.MustCompile("(?ms)^```redis\n(.*?)^```$")

// TestExamplesOfDocs executes the code blocks of the language "redis" throughout the manual. Each page gets a new node
// and one connection with RESP2. A line that begins with "> " is a call, quoted as for redis-cli. A backslash at the
// end of a line continues the call. The lines up to the next call are the reply, as printReply prints it.
func TestExamplesOfDocs(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	pages, err := filepath.Glob(harness.Path("docs/*/*.md"))
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, name := range pages {
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if blocks := exampleBlock.FindAllStringSubmatch(string(page), -1); blocks != nil {
			found = true
			t.Run(filepath.Base(name), func(t *testing.T) {
				conn := connectNew(t)()
				for _, block := range blocks {
					runExample(t, conn, block[1])
				}
			})
		}
	}
	if !found {
		t.Error("no page has examples")
	}
}

// TestTranscripts replays longer JSON and search sessions, written in the same format as the manual's examples.
func TestTranscripts(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	for _, name := range []string{"json.txt", "search.txt"} {
		t.Run(name, func(t *testing.T) {
			transcript, err := os.ReadFile(filepath.Join("testdata", name))
			if err != nil {
				t.Fatal(err)
			}
			runExample(t, connectNew(t)(), string(transcript))
		})
	}
}

// connectNew starts a node, and returns a function that opens a connection to it.
func connectNew(t *testing.T) func() *nodetest.Conn {
	p := harness.NewNode(t, 1)
	p.Start()
	return func() *nodetest.Conn {
		conn, err := nodetest.Dial(p.Addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
}

func runExample(t *testing.T, conn *nodetest.Conn, block string) {
	t.Helper()
	steps := strings.Split("\n"+strings.ReplaceAll(block, "\\\n", ""), "\n> ")
	if steps[0] != "" {
		t.Fatalf("the example does not begin with a call: %s", block)
	}
	for _, step := range steps[1:] {
		line, want, _ := strings.Cut(step, "\n")
		split, ok := inline.Split([]byte(line))
		if !ok {
			t.Fatalf("unbalanced quotes: %s", line)
		}
		var args []string
		for _, word := range split {
			args = append(args, string(word))
		}
		reply, err := conn.Do(args...)
		got := printReply(reply)
		if refusal := nodetest.ReplyError(""); errors.As(err, &refusal) {
			got = "(error) " + string(refusal)
		} else if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		if got != strings.TrimSpace(want) {
			t.Errorf("> %s\n%s\nbut the example has\n%s", line, got, want)
		}
	}
}

// printReply prints a reply as redis-cli does, except that strings have no quotes and the numbers of elements no
// padding.
func printReply(reply any) string {
	switch reply := reply.(type) {
	case nil:
		return "(nil)"
	case int:
		return fmt.Sprint("(integer) ", reply)
	case []any:
		if len(reply) == 0 {
			return "(empty array)"
		}
		var lines []string
		for i, element := range reply {
			number := fmt.Sprintf("%d) ", i+1)
			lines = append(lines,
				number+strings.ReplaceAll(printReply(element), "\n", "\n"+strings.Repeat(" ", len(number))))
		}
		return strings.Join(lines, "\n")
	}
	return fmt.Sprint(reply)
}

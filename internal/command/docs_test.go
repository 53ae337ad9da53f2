package command

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var write = flag.Bool("write", false, "write docs/reference/commands.md anew")

const docsFile = "../../docs/reference/commands.md"

const docsHead = `# Commands

Redoubt implements the Redis 8.0 commands, with the same replies and errors in RESP2 and RESP3, plus some from later
releases and from Valkey. This page lists them and describes those that differ. COMMAND DOCS describes every command.

INFO and HELLO report version 8.0.6 (7.2.6 at cluster version 1). These parts of Redis 8.0 are missing:

| Missing | Instead |
| --- | --- |
| Vector sets: VADD, VSIM and others | |
| Time series, cuckoo filters, count-min sketches, top-k and t-digest | [Custom commands](../guides/embed-a-node.md) |
| [Parts of search](search.md#unsupported-features), such as shapes and spelling | |
| os.clock in scripts | redis.call("TIME") |
| Errors for invalid BITCOUNT and BITPOS ranges on a missing key | The key is treated as an empty string, as in 7.2 |
| redis.REDIS_VERSION of 8 in scripts | It is always 7.2.6, so that all nodes agree |

<!-- Generated from the command table by "make generate". -->

`

// redisCommands has the name and the first version of each command of Redis. go test ./test/suites/compat -record
// writes it.
const redisCommands = "../../test/suites/compat/testdata/commands.golden"

// unsupported says why commands of Redis, with their subcommands, are missing.
var unsupported = []struct{ names, why string }{
	{"module|load module|loadex module|unload", "No module can be loaded."},
}

// docs/reference/commands.md must match the table.
func TestDocs(t *testing.T) {
	want := docs(t, newTable(t))
	if *write {
		if err := os.WriteFile(docsFile, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(docsFile)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is not up to date: make generate", docsFile)
	}
}

// chapters lists the command categories. A whole chapter prints every summary, because those commands mean something
// different in a Raft cluster.
var chapters = []struct {
	category Category
	title    string
	whole    bool
}{
	{CategoryString, "Strings", false}, {CategoryBitmap, "Bitmaps", false}, {CategoryHLL, "HyperLogLog", false},
	{CategoryHash, "Hashes", false}, {CategoryList, "Lists", false}, {CategorySet, "Sets", false},
	{CategoryZSet, "Sorted sets", false}, {CategoryGeo, "Geo", false}, {CategoryStream, "Streams", false},
	{CategoryJSON, "JSON", false}, {CategorySearch, "Search", false}, {CategoryBloom, "Bloom filters", false},
	{CategoryGeneric, "Keys", false}, {CategoryTransactions, "Transactions", false},
	{CategoryConnection, "Connection", false}, {CategoryServer, "Server", false},
	{CategoryCluster, "Redis Cluster clients", true}, {CategorySentinel, "Redis Sentinel clients", true},
	{CategoryPubSub, "Publish and subscribe", false}, {CategoryScripting, "Scripts and functions", false},
}

func docs(t *testing.T, table *Table) []byte {
	t.Helper()
	var out bytes.Buffer
	out.WriteString(docsHead)
	remarks := map[string]string{}
	for _, chapter := range chapters {
		var rows bytes.Buffer
		var same []string
		for _, spec := range table.All() {
			if spec.Category == chapter.category {
				same = append(same, docsRows(&rows, spec, chapter.whole, remarks)...)
			}
		}
		fmt.Fprintf(&out, "## %s\n\n", chapter.title)
		if len(same) > 0 {
			fmt.Fprintf(&out, "As in Redis: %s.\n\n", strings.Join(same, ", "))
		}
		if rows.Len() > 0 {
			fmt.Fprintf(&out, "| Command | Notes |\n|---|---|\n%s\n", &rows)
		}
	}
	out.WriteString("## Not supported\n\n| Commands | Reason |\n| --- | --- |\n")
	var reasons []string
	names := map[string][]string{} // by reason
	for _, name := range readRedisCommands(t) {
		if why := missing(table, name); why != "" {
			if names[why] == nil {
				reasons = append(reasons, why)
			}
			names[why] = append(names[why], strings.ToUpper(strings.ReplaceAll(name, "|", " ")))
		}
	}
	for _, why := range reasons {
		fmt.Fprintf(&out, "| %s | %s |\n", strings.Join(names[why], ", "), why)
	}
	return out.Bytes()
}

// notSupported is the Summary of commands that only return an error.
const notSupported = "Not supported."

// readRedisCommands returns the names of all commands of Redis.
func readRedisCommands(t *testing.T) (names []string) {
	t.Helper()
	text, err := os.ReadFile(redisCommands)
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n") {
		name, _, ok := strings.Cut(line, " ")
		if !ok {
			t.Fatalf("%s: %q", redisCommands, line)
		}
		names = append(names, name)
	}
	return names
}

// missing says why a command of Redis is not supported, and returns "" if it is.
func missing(table *Table, name string) string {
	container, _, _ := strings.Cut(name, "|")
	if spec := table.Find(bytes.Split([]byte(name), []byte("|"))); spec != nil && spec.FullName() == name {
		if spec.Summary == notSupported {
			return spec.Differs
		}
		return ""
	}
	for _, u := range unsupported {
		names := strings.Fields(u.names)
		if slices.Contains(names, name) || slices.Contains(names, container) {
			return u.why
		}
	}
	return "Not yet."
}

// The list of unsupported commands must not have any that are supported, or that Redis does not have.
func TestUnsupported(t *testing.T) {
	table := newTable(t)
	missed := map[string]bool{}
	for _, name := range readRedisCommands(t) {
		missed[name] = missing(table, name) != ""
	}
	for _, u := range unsupported {
		for _, name := range strings.Fields(u.names) {
			if !missed[name] {
				t.Errorf("%s is listed as not supported, but is in the table or not in Redis", name)
			}
		}
	}
}

// adapted lists the commands in other chapters whose summaries describe behaviour that is specific to Redoubt.
var adapted = []string{"BGREWRITEAOF", "BGSAVE", "FAILOVER", "MODULE", "REPLICAOF", "SAVE", "SLAVEOF"}

// docsRows writes a row for a command and each of its subcommands, and returns the names of those that match Redis 8.0
// and need none. remarks maps each remark to its first command, so that others can refer to that row.
func docsRows(out *bytes.Buffer, s *Spec, whole bool, remarks map[string]string) (same []string) {
	const short = 30
	notes := s.Differs
	if first := remarks[notes]; first != "" && len(notes) > short {
		notes = "See " + first + "."
	} else {
		remarks[notes] = s.Name
	}
	inRedis80 := s.Origin == Redis72 || s.Origin == LaterRedis && (s.Since[0] == '7' || s.Since == "8.0.0")
	if !inRedis80 {
		notes = strings.TrimSpace(origin(s) + " " + notes)
	}
	whole = whole || !inRedis80 || slices.Contains(adapted, s.Name)
	if whole {
		notes = strings.TrimSpace(s.Summary + " " + notes)
	}
	if notes != "" {
		fmt.Fprintf(out, "| %s | %s |\n", s.Name, notes)
	} else {
		same = append(same, s.Name)
	}
	for _, sub := range s.Sub {
		if sub.Origin == s.Origin {
			sub.Origin = Redis72 // the row of the container names the origin
		}
		if !strings.HasSuffix(sub.Name, " HELP") && sub.Summary != notSupported {
			same = append(same, docsRows(out, &sub, whole, remarks)...)
		}
	}
	return same
}

// origin names the source of a command that is not in Redis 8.0.
func origin(s *Spec) string {
	switch {
	case s.Origin == OtherServer: // Differs names it
		return ""
	case s.Origin == LaterRedis:
		return "From Redis " + s.Since + "."
	}
	return "Only in Redoubt."
}

// Every category must have a chapter, or its commands would be missing.
func TestDocsHaveEveryCommand(t *testing.T) {
	table := newTable(t)
	text := docs(t, table)
	for _, spec := range table.All() {
		if !regexp.MustCompile(`[ ,]` + spec.Name + `[ ,.]`).Match(text) {
			t.Errorf("%s is in no chapter", spec.Name)
		}
	}
}

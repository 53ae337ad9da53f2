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

Redoubt has the commands of Redis 8.0 with the same replies and errors, in RESP2 and RESP3, and some more. This page
says what differs and, in the last chapter, what is missing. COMMAND DOCS describes every command.

INFO and HELLO name version 8.0.6, so that clients use what is new since 7.2. Of that version these are missing:

| Missing | Instead |
| --- | --- |
| Vector sets: VADD, VSIM and others | |
| Time series, cuckoo filters, count-min sketches, top-k and t-digest | [Commands of your own](EMBEDDING.md) |
| [Parts of search](SEARCH.md#differences-from-redis), such as shapes and spelling | |
| os.clock in scripts | redis.call("TIME") |
| Errors for wrong ranges in BITCOUNT and BITPOS of a missing key | The reply is that for an empty string, as in 7.2 |
| redis.REDIS_VERSION of 8 in scripts | It is 7.2.6, the same on nodes of all releases |

While nodes of the first release take part, the version is 7.2.6.

This page is generated from the command table: make generate

`

// redisCommands has the name and the first version of each command of Redis. go test ./test/compat -record
// writes it.
const redisCommands = "../../test/compat/testdata/commands.golden"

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

// chapters has the families of commands. Of some the page shows the whole: their summaries say what the commands do in
// a cluster.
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
	{CategoryConnection, "Connection", false}, {CategoryServer, "Server", true},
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
			fmt.Fprintf(&out, "| Command | Summary | Differences |\n| --- | --- | --- |\n%s\n", &rows)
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

// docsRows writes a row for a command and each of its subcommands, and returns the names of those that need none, since
// they do not differ from Redis's. remarks has the command that each remark was written for: others refer to it.
func docsRows(out *bytes.Buffer, s *Spec, whole bool, remarks map[string]string) (same []string) {
	const short = 30
	differs := s.Differs
	if first := remarks[differs]; first != "" && len(differs) > short {
		differs = "See " + first + "."
	} else {
		remarks[differs] = s.Name
	}
	if s.Origin != Redis72 {
		differs = strings.TrimSpace(origin(s) + " " + differs)
	}
	whole = whole || s.Origin != Redis72
	if whole || differs != "" {
		fmt.Fprintf(out, "| %s | %s | %s |\n", s.Name, s.Summary, differs)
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

// origin says where a command comes from that Redis 7.2 does not have.
func origin(s *Spec) string {
	switch {
	case s.Origin == OtherServer: // Differs names it
		return "Not in Redis 7.2."
	case s.Origin == LaterRedis:
		return "Since Redis " + s.Since + "."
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

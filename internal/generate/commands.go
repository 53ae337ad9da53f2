package main

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"

	"redoubt/internal/command"
)

// redisCommands has the name and the first version of each command of Redis. go test ./test/suites/compat -record
// writes it.
const redisCommands = "test/suites/compat/testdata/commands.golden"

// unsupported says why commands of Redis, with their subcommands, are missing.
var unsupported = []struct{ names, why string }{
	{"module|load module|loadex module|unload", "No module can be loaded."},
}

// chapters lists the command categories. A whole chapter prints every summary, because those commands mean something
// different in a Raft cluster.
var chapters = []struct {
	category command.Category
	title    string
	whole    bool
}{
	{command.CategoryString, "Strings", false},
	{command.CategoryBitmap, "Bitmaps", false},
	{command.CategoryHLL, "HyperLogLog", false},
	{command.CategoryHash, "Hashes", false},
	{command.CategoryList, "Lists", false},
	{command.CategorySet, "Sets", false},
	{command.CategoryZSet, "Sorted sets", false},
	{command.CategoryGeo, "Geo", false},
	{command.CategoryStream, "Streams", false},
	{command.CategoryJSON, "JSON", false},
	{command.CategorySearch, "Search", false},
	{command.CategoryBloom, "Bloom filters", false},
	{command.CategoryGeneric, "Keys", false},
	{command.CategoryTransactions, "Transactions", false},
	{command.CategoryConnection, "Connection", false},
	{command.CategoryServer, "Server", false},
	{command.CategoryCluster, "Redis Cluster clients", true},
	{command.CategorySentinel, "Redis Sentinel clients", true},
	{command.CategoryPubSub, "Publish and subscribe", false},
	{command.CategoryScripting, "Scripts and functions", false},
}

func commandsPage(old string) (string, error) {
	table, err := command.NewTable()
	if err != nil {
		return "", err
	}
	inRedis, err := readRedisCommands()
	if err != nil {
		return "", err
	}
	const marker = "<!-- The rest is generated from the command table by \"make generate\". -->\n\n"
	return replaceAfter(old, marker, supportedCommands(table)+unsupportedCommands(table, inRedis))
}

func supportedCommands(table *command.Table) string {
	var out bytes.Buffer
	remarks := map[string]string{}
	for _, chapter := range chapters {
		var rows bytes.Buffer
		var same []string
		for _, spec := range table.All() {
			if spec.Category == chapter.category {
				same = append(same, commandRows(&rows, spec, chapter.whole, remarks)...)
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
	return out.String()
}

func unsupportedCommands(table *command.Table, inRedis []string) string {
	var reasons []string
	names := map[string][]string{} // by reason
	for _, name := range inRedis {
		if why := missing(table, name); why != "" {
			if names[why] == nil {
				reasons = append(reasons, why)
			}
			names[why] = append(names[why], strings.ToUpper(strings.ReplaceAll(name, "|", " ")))
		}
	}
	text := "## Not supported\n\n| Commands | Reason |\n| --- | --- |\n"
	for _, why := range reasons {
		text += fmt.Sprintf("| %s | %s |\n", strings.Join(names[why], ", "), why)
	}
	return text
}

// notSupported is the Summary of commands that only return an error.
const notSupported = "Not supported."

// readRedisCommands returns the names of all commands of Redis.
func readRedisCommands() (names []string, err error) {
	text, err := os.ReadFile(redisCommands)
	for line := range strings.Lines(string(text)) {
		name, _, _ := strings.Cut(line, " ")
		names = append(names, name)
	}
	return names, err
}

// missing says why a command of Redis is not supported, and returns "" if it is.
func missing(table *command.Table, name string) string {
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

// adapted lists the commands in other chapters whose summaries describe behaviour that is specific to Redoubt.
var adapted = []string{"BGREWRITEAOF", "BGSAVE", "FAILOVER", "MODULE", "REPLICAOF", "SAVE", "SLAVEOF"}

// commandRows writes a row for a command and each of its subcommands, and returns the names of those that match Redis
// 8.0 and need none. remarks maps each remark to its first command, so that others can refer to that row.
func commandRows(out *bytes.Buffer, s *command.Spec, whole bool, remarks map[string]string) (same []string) {
	const short = 30
	notes := s.Differs
	if first := remarks[notes]; first != "" && len(notes) > short {
		notes = "See " + first + "."
	} else {
		remarks[notes] = s.Name
	}
	inRedis80 := s.Origin == command.Redis72 ||
		s.Origin == command.LaterRedis && (s.Since[0] == '7' || s.Since == "8.0.0")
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
			sub.Origin = command.Redis72 // the row of the container names the origin
		}
		if !strings.HasSuffix(sub.Name, " HELP") && sub.Summary != notSupported {
			same = append(same, commandRows(out, &sub, whole, remarks)...)
		}
	}
	return same
}

// origin names the source of a command that is not in Redis 8.0.
func origin(s *command.Spec) string {
	switch {
	case s.Origin == command.OtherServer: // Differs names it
		return ""
	case s.Origin == command.LaterRedis:
		return "From Redis " + s.Since + "."
	}
	return "Only in Redoubt."
}

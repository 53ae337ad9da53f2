package tidy

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// module is the path in go.mod. It differs in copies that are published under another path.
var module = modulePath()

func modulePath() string {
	text, err := os.ReadFile("../../../go.mod")
	if err != nil {
		panic(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimPrefix(line, "module ")
}

const (
	pebble = "github.com/cockroachdb/pebble/v2"
	raft   = "go.etcd.io/raft/v3"
)

// A layer is a set of packages, given as patterns in the syntax of the go command. A pattern that names a package
// takes precedence over a wildcard.
type layer struct {
	name     string
	packages []string
}

// layers is ordered from the bottom up. A package may import its own layer and those below it; tests may import
// anything. internal/README.md describes the layers.
var layers = []layer{
	{"foundation", []string{
		"internal/system/...", "internal/numeric/...", "internal/storage/...", "internal/cluster/...", "snapshot", "wire",
	}},
	{"consensus", []string{"raftnode/..."}},
	{"Redis formats", []string{"internal/redis/..."}},
	{"state machine", stateMachine},
	{"node", []string{
		".", "internal/node/...", "internal/shard/...", "internal/archive/...", "internal/interop/...",
		"internal/cluster/alarm", "internal/cluster/metric", "internal/cluster/nodeinfo", "internal/cluster/overview",
		"internal/settings/dynamic", "internal/system/osenv",
	}},
	{"server", []string{"server/...", "web", "metrics"}},
	{"program", []string{
		"cmd/...", "examples/...", "internal/operator/...", "internal/settings", "internal/generate", "internal/release",
		"internal/interop/redisconf", "internal/interop/redisdata",
	}},
}

var stateMachine = []string{
	"fsm/...", "internal/command/...", "internal/datatype/...", "internal/script/...", "internal/search/...",
	"internal/shard",
}

// deterministic lists the packages that compute the results of log entries.
var deterministic = append([]string{
	"internal/numeric/detmath", "internal/numeric/geo", "internal/redis/acl", "internal/redis/casing",
	"internal/redis/glob", "internal/redis/rdb", "internal/redis/replication", "internal/redis/resp",
	"internal/redis/slots",
}, stateMachine...)

// A restriction denies some packages an import that the layers would allow.
type restriction struct {
	packages, except []string
	denied           []string
	reason           string
}

var restrictions = []restriction{
	{
		packages: deterministic,
		denied:   []string{"math/rand/...", "crypto/rand", "os/...", "net/...", "syscall"},
		reason:   "its results must be the same on every replica",
	},
	{
		packages: deterministic,
		except:   []string{"internal/search/aggregate"}, // formats dates, but reads no clock
		denied:   []string{"time"},
		reason:   "its results must be the same on every replica",
	},
	{
		packages: stateMachine,
		denied:   []string{"raftnode/...", raft + "/..."},
		reason:   "the state machine sees only committed entries",
	},
	{
		packages: []string{"server/...", "web", "metrics", "internal/command/..."},
		denied:   []string{"raftnode/...", raft + "/...", pebble + "/..."},
		reason:   "it reaches the log and the data through requests and transactions",
	},
	{
		packages: []string{"examples/..."},
		denied:   []string{"internal/..."},
		reason:   "an application in another module could not",
	},
}

var importChecks = []check{
	{"imports", checkImports, []example{
		importExample("raftnode", module+"/internal/redis/resp", module+"/wire", "a higher layer"),
		importExample("fsm/internal/store", module, module+"/internal/shard", "a higher layer"),
		importExample("internal/shard", module+"/internal/shard/link", module+"/fsm", "a higher layer"),
		importExample("server", module+"/test/nodetest", module+"/fsm", "no layer"),
		importExample("internal/command", "time", "math", "the same on every replica"),
		importExample("fsm", module+"/raftnode/raftlog", pebble, "only committed entries"),
		importExample("server", pebble+"/vfs", "time", "through requests"),
		importExample("examples/a", module+"/internal/command", module, "another module"),
		{
			reject: map[string]string{"extra/a.go": "package extra\n"},
			reason: "extra/a.go:1 belongs to no layer",
			accept: map[string]string{
				"test/suites/cluster/a.go": "package cluster\n",
				"fsm/a_test.go":            "package fsm\nimport \"time\"\n",
			},
		},
	}},
	{"unused packages", checkUnusedPackages, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\n"},
			reason: "nothing imports redoubt/fsm",
			accept: map[string]string{
				"internal/redis/resp/a.go": "package resp\n",
				"cmd/redoubt/a.go":         "package main\nimport \"redoubt/internal/redis/resp\"\n",
			},
		},
	}},
	{"package comments", checkPackageComments, []example{
		{
			reject: map[string]string{
				"fsm/a.go":      "package fsm\n",
				"fsm/a_test.go": "// Package fsm applies the log.\npackage fsm\n",
			},
			reason: "fsm has no package comment",
			accept: map[string]string{
				"fsm/a.go":   "package fsm\n",
				"fsm/doc.go": "// Package fsm applies the log.\npackage fsm\n",
			},
		},
	}},
}

func importExample(dir, reject, accept, reason string) example {
	file := func(name string) map[string]string {
		return map[string]string{dir + "/a.go": fmt.Sprintf("package a\nimport %q\n", name)}
	}
	return example{reject: file(reject), reason: reason, accept: file(accept)}
}

func checkImports(source tree) (problems []string) {
	for _, file := range source.goFiles {
		if file.isTest() || under(file.dir(), []string{"test"}) {
			continue
		}
		if layerOf(file.dir()) < 0 {
			problems = append(problems, file.place(file.syntax)+" belongs to no layer")
			continue
		}
		for _, spec := range file.syntax.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			if reason := objection(file.dir(), name); reason != "" {
				problems = append(problems, fmt.Sprintf("%s must not import %s: %s", file.place(spec), name, reason))
			}
		}
	}
	return problems
}

// objection returns the reason why the package in dir may not have an import, or "".
func objection(dir, name string) string {
	if under(name, []string{module}) {
		name = path.Clean("." + strings.TrimPrefix(name, module))
		if layerOf(name) < 0 {
			return "it belongs to no layer"
		}
		if from, to := layerOf(dir), layerOf(name); to > from {
			return fmt.Sprintf("%q is a higher layer than %q", layers[to].name, layers[from].name)
		}
	}
	for _, r := range restrictions {
		if matches(dir, r.packages) && !matches(dir, r.except) && matches(name, r.denied) {
			return r.reason
		}
	}
	return ""
}

// layerOf returns the index of a package's layer, or -1.
func layerOf(dir string) int {
	if i := slices.IndexFunc(layers, func(l layer) bool { return slices.Contains(l.packages, dir) }); i >= 0 {
		return i
	}
	return slices.IndexFunc(layers, func(l layer) bool { return matches(dir, l.packages) })
}

func matches(name string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		top, isWildcard := strings.CutSuffix(pattern, "/...")
		return name == top || isWildcard && strings.HasPrefix(name, top+"/")
	})
}

// under reports whether a name is one of the paths or below one of them.
func under(name string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool {
		return name == p || strings.HasPrefix(name, p+"/")
	})
}

// checkUnusedPackages finds packages of the product that no other package imports.
func checkUnusedPackages(source tree) (problems []string) {
	imported := map[string]bool{}
	for _, file := range source.goFiles {
		for _, spec := range file.syntax.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			imported[name] = true
		}
	}
	seen := map[string]bool{}
	for _, file := range source.goFiles {
		name := path.Join(module, file.dir())
		top, _, _ := strings.Cut(file.dir(), "/")
		if file.isTest() || top == "test" || file.syntax.Name.Name == "main" || imported[name] || seen[name] {
			continue
		}
		seen[name] = true
		problems = append(problems, "nothing imports "+name)
	}
	return problems
}

// checkPackageComments finds packages of which go doc would show no description.
func checkPackageComments(source tree) (problems []string) {
	described := map[string]bool{}
	for _, file := range source.goFiles {
		if !file.isTest() {
			described[file.dir()] = described[file.dir()] || file.syntax.Doc.Text() != ""
		}
	}
	for dir, ok := range described {
		if !ok {
			problems = append(problems, dir+" has no package comment")
		}
	}
	slices.Sort(problems)
	return problems
}

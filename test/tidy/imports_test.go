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
	text, err := os.ReadFile("../../go.mod")
	if err != nil {
		panic(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimPrefix(line, "module ")
}

// anything allows all external modules.
var anything = []string{""}

// rule lists what a directory and its subdirectories may import besides the standard library. A name also
// covers the paths below it: "a/b" stands for a/b and a/b/c, not for a/bc.
type rule struct {
	inside  []string // directories of this module, "." is the root package
	outside []string // external modules
	denied  []string // exceptions to outside, and packages of the standard library
}

const pebble = "github.com/cockroachdb/pebble/v2"

// everywhere lists the packages that all others may import. They have constants and errors only.
var everywhere = []string{"internal/damage", "internal/gate"}

// impure lists packages that are not allowed in code whose results must be the same on every replica.
var impure = []string{"time", "math/rand", "crypto/rand", "os", "net", "syscall"}

// rules describes the architecture in terms of imports: see docs/ARCHITECTURE.md. It does not apply to tests
// and the test directory.
var rules = map[string]rule{
	"cmd":      {inside: []string{".", "internal", "metrics", "server", "snapshot", "web", "wire"}, outside: anything, denied: []string{pebble, "redoubt/internal/node"}},
	"examples": {inside: []string{".", "server"}, outside: []string{"github.com/gomodule/redigo", "go.uber.org/zap"}},
	"metrics":  {inside: []string{".", "internal/healing", "internal/histogram", "internal/nodeinfo", "internal/shard", "server"}, outside: []string{"github.com/prometheus", "go.uber.org/zap"}},
	"web":      {inside: []string{"fsm", "internal/await", "internal/command", "internal/nodeinfo", "internal/resp", "internal/shard", "server", "wire"}, outside: []string{"go.uber.org/zap"}},
	"server": {inside: []string{".", "fsm", "internal/acl", "internal/atomicfile", "internal/await", "internal/command", "internal/failpoint", "internal/follow", "internal/glob", "internal/histogram",
		"internal/memory", "internal/node/disk", "internal/nodeinfo", "internal/resp", "internal/script", "internal/shard", "internal/slots", "wire"},
		outside: anything, denied: []string{pebble, "go.etcd.io/raft/v3"}},
	"server/internal/access":     {inside: []string{"fsm", "internal/acl", "internal/await", "internal/command", "internal/nodeinfo", "internal/resp"}, outside: []string{"go.uber.org/zap"}},
	"server/internal/clientlist": {inside: []string{"fsm", "internal/acl", "internal/resp", "server/internal/syntax"}},
	"server/internal/migrate":    {inside: []string{"internal/command", "internal/dial", "internal/resp", "server/internal/syntax"}},
	"server/internal/mirror":     {inside: []string{"internal/await", "internal/gate", "internal/resp", "internal/shard", "server/internal/connection", "server/internal/pubsub", "server/internal/relay"}, outside: []string{"github.com/tidwall/redcon"}},
	"server/internal/monitor":    {inside: []string{"internal/await", "server/internal/connection", "server/internal/relay"}},
	"server/internal/output":     {inside: []string{"internal/command", "internal/resp", "server/internal/connection", "server/internal/quota"}},
	"server/internal/params":     {inside: []string{"fsm", "internal/atomicfile", "internal/command", "internal/conffile", "internal/glob", "internal/nodeinfo", "internal/resp", "internal/words", "server/internal/connection", "server/internal/syntax"}, outside: []string{"go.uber.org/zap"}},
	"server/internal/pause":      {inside: []string{"server/internal/connection"}},
	"server/internal/quota":      {inside: []string{"fsm", "internal/command", "internal/resp", "server/internal/connection"}},
	"server/internal/relay":      {inside: []string{"internal/shard", "server/internal/access", "server/internal/connection", "server/internal/pubsub", "server/internal/tracking"}, outside: []string{"github.com/tidwall/redcon"}},
	"server/internal/stats":      {inside: []string{"fsm", "internal/await", "internal/histogram", "server/internal/connection"}},
	"server/internal/syntax":     {inside: []string{"internal/resp"}},
	"server/internal/topology":   {inside: []string{"fsm", "internal/await", "internal/nodeinfo", "internal/resp", "internal/shard", "internal/slots", "server/internal/relay", "server/internal/syntax"}, outside: []string{"github.com/tidwall/redcon"}},
	"server/internal/absentkeys": {inside: []string{"fsm", "internal/slots"}},
	"server/internal/blocking":   {inside: []string{"fsm", "internal/acl", "internal/await", "internal/command", "internal/nodeinfo", "internal/resp", "server/internal/connection"}, outside: []string{"go.uber.org/zap"}},
	"server/internal/connection": {inside: []string{"internal/words", "wire"}, outside: []string{"golang.org/x/sys", "go.uber.org/zap"}},
	"server/internal/contention": {outside: []string{"github.com/cespare/xxhash/v2"}},
	"server/internal/cursors":    {inside: []string{"internal/resp", "internal/search"}},
	"server/internal/latency":    {inside: []string{"internal/nodeinfo"}},
	"server/internal/slowlog":    {},
	"server/internal/poller":     {inside: []string{"internal/scheduling"}, outside: []string{"golang.org/x/sys"}},
	"server/internal/pubsub":     {inside: []string{"internal/command/census", "internal/glob", "internal/resp"}},
	"server/internal/tracking":   {inside: []string{"fsm", "internal/await", "internal/resp", "internal/slots"}},

	".": {inside: []string{"fsm", "internal/archive", "internal/objectstore", "internal/command", "internal/glob", "internal/node", "internal/nodeinfo", "internal/resp", "internal/shard", "internal/slots", "raftnode", "wire"}, outside: []string{"go.uber.org/zap"}},
	"fsm": {inside: []string{"internal/datatype", "internal/engine", "internal/failpoint", "internal/resp", "internal/scheduling", "internal/search/index", "internal/slots", "internal/tablefs"}, outside: anything,
		denied: append([]string{"go.etcd.io/raft/v3", "github.com/tidwall/redcon"}, impure...)},
	"raftnode": {inside: []string{"internal/atomicfile", "internal/await", "internal/clock", "internal/dial", "internal/engine", "internal/failpoint", "internal/healing", "internal/histogram", "internal/memory", "internal/scheduling", "internal/tablefs", "snapshot", "wire"}, outside: anything,
		denied: []string{"github.com/tidwall/redcon"}},
	"snapshot": {inside: []string{"internal/atomicfile", "internal/failpoint"}, outside: []string{pebble + "/vfs"}},
	"wire":     {inside: []string{"internal/await"}, outside: []string{"go.uber.org/zap"}},

	"internal/node": {inside: []string{"fsm", "internal/archive", "internal/objectstore", "internal/atomicfile", "internal/await", "internal/clock", "internal/command", "internal/dial", "internal/engine", "internal/failpoint", "internal/histogram", "internal/memory",
		"internal/healing", "internal/loan", "internal/nodeinfo", "internal/predecessor", "internal/resp", "internal/scheduling", "internal/shard", "internal/slots", "raftnode", "snapshot", "wire"}, outside: anything, denied: []string{"github.com/tidwall/redcon"}},
	"internal/command": {inside: []string{"fsm", "internal/acl", "internal/datatype", "internal/detmath", "internal/geo", "internal/glob", "internal/rdb", "internal/resp", "internal/script", "internal/search", "internal/shard", "internal/slots"},
		outside: anything, denied: append([]string{pebble, "github.com/tidwall/redcon"}, impure...)},
	"internal/acl":         {inside: []string{"internal/glob"}, outside: []string{"github.com/tidwall/btree"}, denied: impure},
	"internal/aof":         {inside: []string{"fsm", "internal/command", "internal/engine", "internal/rdb", "internal/rebuild", "internal/resp", "internal/search/index", "internal/words", "raftnode"}, outside: []string{pebble + "/vfs"}},
	"internal/archive":     {inside: []string{"internal/atomicfile", "internal/objectstore", "raftnode"}, outside: []string{"filippo.io/age", "github.com/klauspost/compress", pebble + "/vfs", "go.etcd.io/raft/v3/raftpb", "golang.org/x/sync"}},
	"internal/objectstore": {inside: []string{"internal/atomicfile", "internal/await"}, outside: []string{"github.com/minio/minio-go/v7", pebble + "/vfs"}},
	"internal/credential":  {inside: []string{"internal/acl", "internal/command", "internal/redisreply", "wire"}, outside: []string{"github.com/gomodule/redigo"}},
	"internal/redisreply":  {outside: []string{"github.com/gomodule/redigo"}},
	"internal/compare":     {inside: []string{"fsm", "internal/await", "internal/datatype/bloomtype", "internal/rdb", "internal/redisreply", "internal/remote"}, outside: []string{"github.com/cespare/xxhash/v2", "github.com/gomodule/redigo"}},
	"internal/export":      {inside: []string{"fsm", "internal/command", "internal/datatype/bloomtype", "internal/rdb", "internal/rebuild", "internal/redisreply", "internal/remote"}, outside: []string{"github.com/gomodule/redigo"}},
	"internal/rebuild":     {inside: []string{"internal/datatype/bloomtype", "internal/rdb"}},
	"internal/remote":      {inside: []string{"fsm", "internal/redisreply"}, outside: []string{"github.com/gomodule/redigo"}},
	"internal/redisconf":   {inside: []string{"internal/acl", "internal/command", "internal/conffile", "internal/words", "server"}},
	"internal/atomicfile":  {outside: []string{pebble + "/vfs"}},
	"internal/await":       {},
	"internal/clock":       {inside: []string{"internal/failpoint"}, outside: []string{"golang.org/x/sys"}},
	"internal/conffile":    {inside: []string{"internal/words"}, outside: []string{"golang.org/x/text"}},
	"internal/datatype":    {inside: []string{"internal/detmath", "internal/rdb", "internal/resp"}, outside: []string{"github.com/cespare/xxhash/v2"}, denied: impure},
	"internal/detmath":     {denied: impure},
	"internal/damage":      {},
	"internal/dial":        {},
	"internal/predecessor": {},
	"internal/kube":        {},
	"internal/loan":        {inside: []string{"internal/await", "internal/predecessor"}},
	"internal/engine":      {inside: []string{"internal/await"}, outside: []string{pebble}},
	"internal/failpoint":   {},
	"internal/follow": {inside: []string{"fsm", "internal/await", "internal/command", "internal/dial", "internal/nodeinfo", "internal/rdb", "internal/rebuild", "internal/redisreply", "internal/resp"},
		outside: []string{"github.com/gomodule/redigo", "go.uber.org/zap", "golang.org/x/sync"}},
	"internal/gate":         {},
	"internal/geo":          {inside: []string{"internal/detmath"}, denied: impure},
	"internal/glob":         {},
	"internal/healing":      {},
	"internal/histogram":    {},
	"internal/memory":       {outside: []string{"github.com/KimMachineGun/automemlimit"}},
	"internal/nodeinfo":     {inside: []string{"fsm", "internal/healing"}},
	"internal/rdb":          {denied: impure},
	"internal/release":      {},
	"internal/resp":         {},
	"internal/scheduling":   {inside: []string{"internal/await"}, outside: []string{pebble + "/vfs", "github.com/prometheus/procfs", "golang.org/x/sys"}},
	"internal/script":       {inside: []string{"internal/detmath", "internal/resp"}, denied: impure},
	"internal/shard":        {inside: []string{"fsm", "internal/resp", "internal/slots"}, denied: impure},
	"internal/shard/router": {inside: []string{"fsm", "internal/await", "internal/command", "internal/datatype", "internal/resp", "internal/shard", "internal/slots"}},
	"internal/shard/mover":  {inside: []string{"fsm", "internal/failpoint", "internal/resp", "internal/shard", "internal/slots"}, outside: []string{"go.uber.org/zap"}},

	"internal/search": {inside: []string{"internal/datatype", "internal/detmath", "internal/geo", "internal/resp"}, denied: impure,
		outside: []string{"github.com/blevesearch/snowballstem", "github.com/cespare/xxhash/v2", "github.com/x448/float16", "golang.org/x/sys/cpu"}},
	// Its functions of the calendar need package time.
	"internal/search/aggregate": {inside: []string{"internal/datatype", "internal/detmath", "internal/geo", "internal/resp", "internal/search"}, denied: impure[1:]},

	"internal/rollout": {inside: []string{"internal/archive", "internal/kube", "internal/node/lineage", "internal/objectstore",
		"internal/credential", "fsm", "internal/await", "internal/nodeinfo", "internal/redisreply", "internal/shard", "internal/slots", "raftnode"}, outside: []string{"github.com/gomodule/redigo"}},

	"internal/shard/admin": {inside: []string{"fsm", "internal/acl", "internal/await", "internal/command", "internal/resp", "internal/shard"}, outside: []string{"go.uber.org/zap"}},

	"internal/shard/link": {inside: []string{"raftnode/transport", "fsm", "internal/await", "internal/dial", "internal/shard", "internal/slots"}, outside: []string{"go.uber.org/zap"}},

	"internal/shard/cut":    {inside: []string{"internal/shard", "internal/slots"}, denied: impure},
	"internal/shard/repair": {inside: []string{"fsm", "internal/await", "internal/shard", "internal/slots"}, outside: []string{"go.uber.org/zap"}},

	"internal/shard/internal/history": {inside: []string{"internal/shard", "internal/slots"}},

	"internal/slots":   {denied: impure},
	"internal/tablefs": {inside: []string{"internal/scheduling"}, outside: []string{pebble + "/vfs"}},
	"internal/words":   {},
}

// ruleOf returns the rule for dir and the directory for which it is declared: dir itself or its nearest
// parent with a rule.
func ruleOf(dir string) (top string, r rule, ok bool) {
	for top = dir; ; top = path.Dir(top) {
		if r, ok = rules[top]; ok || !strings.Contains(top, "/") {
			return top, r, ok
		}
	}
}

var importChecks = []check{
	{"imports", checkImports, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\nimport \"redoubt/internal/command\"\n"},
			reason: "fsm/a.go:2 imports redoubt/internal/command",
			accept: map[string]string{"internal/command/a.go": "package command\nimport (\"redoubt/fsm\"; \"strings\"; \"math\")\n"},
		},
		{
			reject: map[string]string{"internal/command/a.go": "package command\nimport \"time\"\n"},
			reason: "internal/command/a.go:2 imports time",
			accept: map[string]string{
				"internal/command/a_test.go": "package command\nimport \"time\"\n",
				"server/a.go":                "package server\nimport \"time\"\n",
			},
		},
		{
			reject: map[string]string{"examples/a/a.go": "package main\nimport \"redoubt/internal/command\"\n"},
			reason: "examples/a/a.go:2 imports redoubt/internal/command",
			accept: map[string]string{"examples/a/a.go": "package main\nimport (\"redoubt\"; \"redoubt/server\"; \"redoubt/examples/b\"; \"time\")\n"},
		},
		{
			reject: map[string]string{"server/internal/pubsub/a.go": "package pubsub\nimport \"redoubt/internal/command\"\n"},
			reason: "server/internal/pubsub/a.go:2 imports redoubt/internal/command",
			accept: map[string]string{"server/a.go": "package server\nimport (\"redoubt/internal/command\"; \"redoubt/server/internal/pubsub\")\n"},
		},
		{
			reject: map[string]string{"snapshot/a.go": "package snapshot\nimport \"" + pebble + "\"\n"},
			reason: "snapshot/a.go:2 imports " + pebble,
			accept: map[string]string{
				"snapshot/a.go": "package snapshot\nimport \"" + pebble + "/vfs\"\n",
				"fsm/a.go":      "package fsm\nimport \"" + pebble + "\"\n",
			},
		},
		{
			reject: map[string]string{"extra/a.go": "package extra\n"},
			reason: "extra/a.go:1 is in a directory that has no import rule",
			accept: map[string]string{"test/cluster/a.go": "package cluster\nimport \"redoubt/fsm\"\n"},
		},
	}},
	{"unused packages", checkUnusedPackages, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\n"},
			reason: "nothing imports redoubt/fsm",
			accept: map[string]string{
				"internal/resp/a.go": "package resp\n",
				"cmd/redoubt/a.go":   "package main\nimport \"redoubt/internal/resp\"\n",
			},
		},
	}},
	{"packages in ARCHITECTURE.md", checkDescribed, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\n", "docs/ARCHITECTURE.md": "fsm\n"},
			reason: "docs/ARCHITECTURE.md does not describe fsm",
			accept: map[string]string{
				"fsm/a.go": "package fsm\n", "fsm/internal/btree/a.go": "package btree\n",
				"docs/ARCHITECTURE.md": "`fsm` has `internal/btree`\n",
			},
		},
	}},
}

func checkImports(source tree) (problems []string) {
	for _, file := range source.goFiles {
		top, rule, ok := ruleOf(file.dir())
		if file.isTest() || top == "test" {
			continue
		}
		if !ok {
			problems = append(problems, file.place(file.syntax)+" is in a directory that has no import rule")
			continue
		}
		for _, spec := range file.syntax.Imports {
			name, _ := strconv.Unquote(spec.Path.Value)
			if !rule.allows(top, name) {
				problems = append(problems, fmt.Sprintf("%s imports %s: the rules of this directory do not allow it", file.place(spec), name))
			}
		}
	}
	return problems
}

func (r rule) allows(top, name string) bool {
	if under(name, r.denied) {
		return false
	}
	if name == module {
		return under(".", append([]string{top}, r.inside...))
	}
	if dir, ok := strings.CutPrefix(name, module+"/"); ok {
		return under(dir, slices.Concat([]string{top}, everywhere, r.inside))
	}
	first, _, _ := strings.Cut(name, "/")
	return !strings.Contains(first, ".") || under(name, r.outside)
}

// under reports whether a name is one of the paths or below one of them.
func under(name string, paths []string) bool {
	return slices.ContainsFunc(paths, func(p string) bool {
		return p == "" || name == p || strings.HasPrefix(name, p+"/")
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

// checkDescribed finds packages of the product that docs/ARCHITECTURE.md does not name.
func checkDescribed(source tree) (problems []string) {
	page, seen := source.texts["docs/ARCHITECTURE.md"], map[string]bool{}
	for _, file := range source.goFiles {
		dir := file.dir()
		top, _, _ := strings.Cut(dir, "/")
		if seen[dir] || file.isTest() || top == "." || top == "test" || top == "examples" {
			continue
		}
		seen[dir] = true
		if name := path.Base(dir) + "`"; !strings.Contains(page, "`"+name) && !strings.Contains(page, "/"+name) {
			problems = append(problems, "docs/ARCHITECTURE.md does not describe "+dir)
		}
	}
	return problems
}

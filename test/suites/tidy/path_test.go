package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
	"regexp"
	"slices"
	"strings"
)

var pathChecks = []check{
	{
		name: "one caller of the engine",
		run:  checkEngineCallers,
		examples: []example{
			{
				reject: map[string]string{"server/a.go": "package server\nvar _ = s.engine.Do(req)\n"},
				reason: "server/a.go:2 uses s.engine.Do",
				accept: map[string]string{executeDir + "/a.go": "package execute\nvar _ = s.engine.Do(req)\n"},
			},
			{
				reject: map[string]string{"server/a.go": "package server\ntype e interface{ Do(*fsm.Request) }\n"},
				reason: "server/a.go:2 asks for Engine.Do",
				accept: map[string]string{"server/a.go": "package server\ntype e interface{ Do(func()) }\n"},
			},
		},
	},
	{
		name: "shards below the backends",
		run:  checkAboveBackends,
		examples: []example{
			{
				reject: serverWith("multi.go", "var _ = s.shards.View()"),
				reason: `server/multi.go:2 mentions "shard"`,
				accept: serverWith("multi.go", "// The goroutine is removed."),
			},
			{
				reject: serverWith("renamed.go", ""),
				reason: "server/multi.go is missing",
				accept: serverWith("multi.go", ""),
			},
		},
	},
}

const executeDir = "server/internal/execute"

// checkEngineCallers finds code of the server, outside executeDir, that executes requests or could do so. Such requests
// would be neither signed nor charged.
func checkEngineCallers(source tree) (problems []string) {
	executes := func(method *ast.Ident) bool {
		return slices.Contains([]string{"Do", "TryRead", "BeginWrite"}, method.Name)
	}
	for _, file := range source.goFiles {
		exempt := file.isTest() || file.dir() == executeDir || file.path == "server/engine.go"
		if exempt || !strings.HasPrefix(file.path, "server/") {
			continue
		}
		ast.Inspect(file.syntax, func(node ast.Node) bool {
			switch n := node.(type) {
			case *ast.SelectorExpr:
				if executes(n.Sel) && strings.HasSuffix(strings.ToLower(types.ExprString(n.X)), "engine") {
					problems = append(problems, fmt.Sprintf("%s uses %s", file.place(n), types.ExprString(n)))
				}
			case *ast.Field:
				named := len(n.Names) == 1 && executes(n.Names[0])
				if named && strings.Contains(types.ExprString(n.Type), "fsm.Request") {
					problems = append(problems, fmt.Sprintf("%s asks for Engine.%s", file.place(n), n.Names[0]))
				}
			}
			return true
		})
	}
	return problems
}

// aboveBackends lists the files of the server that work alike wherever the calls run.
var aboveBackends = []string{
	"blocking.go", "caller.go", "dispatch.go", "eventloop.go", "gateway.go", "multi.go", "looprequest.go",
	"internal/transaction/transaction.go",
}

// serverWith returns those files, with the given one in place of multi.go.
func serverWith(name, line string) map[string]string {
	files := map[string]string{"server/" + name: "package server\n" + line}
	for _, other := range aboveBackends {
		if other != "multi.go" {
			files["server/"+other] = "package server\n"
		}
	}
	return files
}

var ofShards = regexp.MustCompile(`(?i:shard|slot|route|routing|redirect|proxied|speaksCluster)|MOVED|CauseMoved`)

// checkAboveBackends finds the words of sharding in those files, in code and in comments.
func checkAboveBackends(source tree) (problems []string) {
	for _, name := range aboveBackends {
		text, ok := source.texts["server/"+name]
		if !ok {
			problems = append(problems, "server/"+name+" is missing: update aboveBackends")
		}
		for i, line := range strings.Split(text, "\n") {
			if word := ofShards.FindString(line); word != "" {
				problems = append(problems, fmt.Sprintf("server/%s:%d mentions %q", name, i+1, word))
			}
		}
	}
	return problems
}

package tidy

import (
	"fmt"
	"go/ast"
	"go/types"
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

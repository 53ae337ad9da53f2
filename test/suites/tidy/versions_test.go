package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"regexp"
	"strings"
)

// clusterVersion matches the names under which code has a cluster version.
var clusterVersion = regexp.MustCompile(`^([vV]ersion|VersionM(in|ax)|commonVersion|cluster)$`)

// otherVersions has the directories in which a version is that of something else: of Redis, RESP, a format or a
// release.
var otherVersions = []string{
	"internal/cluster/gate", "internal/redis/rdb", "internal/release", "internal/script", "examples", "test",
}

var versionChecks = []check{
	{"literal cluster versions", checkLiteralVersions, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\nvar a = tx.Version() >= 3\n"},
			reason: "fsm/a.go:2 has a number for a cluster version",
			accept: map[string]string{
				"fsm/a.go":      "package fsm\nvar a = tx.Version() >= gate.Bounds && row.Version != 0\n",
				"fsm/a_test.go": "package fsm\nvar a = tx.Version() >= 3\n",
			},
		},
		{
			reject: map[string]string{"raftnode/a.go": "package raftnode\nvar a = 1 < (ms.Version)\n"},
			reason: "raftnode/a.go:2 has a number",
			accept: map[string]string{"internal/script/a.go": "package script\nvar a = version != 2\n"},
		},
		{
			reject: map[string]string{"fsm/a.go": "package fsm\nvar a = Spec{Name: \"A\", Version: 3}\n"},
			reason: "fsm/a.go:2 has a number",
			accept: map[string]string{"fsm/a.go": "package fsm\nvar a = Spec{Arity: 3, Version: gate.Redis8}\n"},
		},
		{
			reject: map[string]string{
				"fsm/a.go": "package fsm\nconst since = 3\n", "fsm/b.go": "package fsm\nvar a = tx.Version() < since\n",
			},
			reason: "fsm/b.go:2 has a number",
			accept: map[string]string{
				"fsm/a.go": "package fsm\nconst since = gate.Drafts\nvar a = tx.Version() < since\n",
			},
		},
		{
			reject: map[string]string{"fsm/a.go": "package fsm\nvar a = tx.Version() >= gate.Next\n"},
			reason: "fsm/a.go:2 has gate.Next, which changes with each release",
			accept: map[string]string{"fsm/a.go": "package fsm\nconst VersionMax = gate.Next\n"},
		},
	}},
}

// checkLiteralVersions finds versions that are compared with or given a number instead of a gate. A constant of the
// package that is a number counts as one. 0 means that there is no version.
func checkLiteralVersions(source tree) (problems []string) {
	numbers := map[string]bool{} // constants, by directory and name
	for _, file := range source.goFiles {
		ast.Inspect(file.syntax, func(n ast.Node) bool {
			if decl, ok := n.(*ast.GenDecl); ok && decl.Tok == token.CONST && !file.isTest() {
				for _, spec := range decl.Specs {
					for i, value := range spec.(*ast.ValueSpec).Values {
						numbers[file.dir()+" "+spec.(*ast.ValueSpec).Names[i].Name] = isNumber(value)
					}
				}
			}
			return true
		})
	}
	for _, file := range source.goFiles {
		if file.isTest() || under(file.dir(), otherVersions) {
			continue
		}
		look := func(version, value ast.Expr) {
			name, _ := ast.Unparen(value).(*ast.Ident)
			switch last := lastName(value); {
			case !clusterVersion.MatchString(lastName(version)):
			case isNumber(value), name != nil && numbers[file.dir()+" "+name.Name]:
				problems = append(problems,
					file.place(value)+" has a number for a cluster version: use a name of internal/cluster/gate")
			case last == "Next" || last == "Released":
				problems = append(problems,
					fmt.Sprintf("%s has gate.%s, which changes with each release: add a gate", file.place(value), last))
			}
		}
		ast.Inspect(file.syntax, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.BinaryExpr:
				if n.Op.Precedence() == token.EQL.Precedence() {
					look(n.X, n.Y)
					look(n.Y, n.X)
				}
			case *ast.KeyValueExpr:
				if strings.EqualFold(lastName(n.Key), "version") {
					look(n.Key, n.Value)
				}
			}
			return true
		})
	}
	return problems
}

func isNumber(e ast.Expr) bool {
	literal, ok := ast.Unparen(e).(*ast.BasicLit)
	return ok && literal.Kind == token.INT && literal.Value != "0"
}

// lastName returns the name of a variable, of a field, or of a function that is called.
func lastName(e ast.Expr) string {
	switch e := ast.Unparen(e).(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.CallExpr:
		return lastName(e.Fun)
	}
	return ""
}

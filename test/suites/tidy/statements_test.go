package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"strings"
	"unicode/utf8"
)

const (
	columnsMax = 120
	tab        = "    "
)

// function returns a tree with one function that has the given body.
func function(body string) map[string]string {
	return map[string]string{"a.go": "package a\nfunc f() {\n" + body + "\n}\n"}
}

var statementChecks = []check{
	{"one statement a line", checkStatements, []example{
		{
			reject: function("if row = nil; write {}"),
			reason: "a.go:3 hides a side effect in a condition",
			accept: function("if row := find(); row != nil {}\nif n, err = read(); err != nil {}"),
		},
		{
			reject: function("switch n++; {}"),
			reason: "a.go:3 hides a side effect in a condition",
			accept: function("n++\nswitch {}"),
		},
		{
			reject: function("if done, err = true, read(); err != nil {}"),
			reason: "a.go:3 hides a side effect in a condition",
			accept: function("done = true\nif err = read(); err != nil {}"),
		},
		{
			reject: function("a, b, c = 1, 2, 3"),
			reason: "a.go:3 assigns 3 values at once",
			accept: function("a, b = b, a\na, b, c = cut()"),
		},
		{
			reject: function("defer func() { unlock(); done() }()"),
			reason: "a.go:3 has several statements",
			accept: function("defer func() { unlock() }()"),
		},
	}},
	{"length of lines", checkColumns, []example{
		{
			reject: function("\t//" + strings.Repeat("a", 115)),
			reason: "a.go:3 has 121 columns",
			accept: function("\t//" + strings.Repeat("ä", 114) + "\nprint(`\n" + strings.Repeat("a", 200) + "\n`)"),
		},
	}},
}

// checkStatements finds lines that do more than one thing.
func checkStatements(source tree) (problems []string) {
	for _, file := range source.goFiles {
		for node := range ast.Preorder(file.syntax) {
			var clause ast.Stmt
			switch node := node.(type) {
			case *ast.IfStmt:
				clause = node.Init
			case *ast.SwitchStmt:
				clause = node.Init
			case *ast.TypeSwitchStmt:
				clause = node.Init
			case *ast.AssignStmt:
				if len(node.Rhs) > 2 {
					problems = append(problems,
						fmt.Sprintf("%s assigns %d values at once", file.place(node), len(node.Rhs)))
				}
			case *ast.BlockStmt:
				if len(node.List) > 1 && file.line(node.Lbrace) == file.line(node.Rbrace) {
					problems = append(problems, file.place(node)+" has several statements")
				}
			}
			if clause != nil && !declaresOrSetsError(clause) {
				problems = append(problems, file.place(clause)+" hides a side effect in a condition")
			}
		}
	}
	return problems
}

func declaresOrSetsError(clause ast.Stmt) bool {
	assignment, ok := clause.(*ast.AssignStmt)
	if !ok {
		return false
	}
	if assignment.Tok == token.DEFINE {
		return true
	}
	last, ok := assignment.Lhs[len(assignment.Lhs)-1].(*ast.Ident)
	return ok && last.Name == "err" && len(assignment.Rhs) == 1
}

// checkColumns finds long lines. It spares raw strings, whose line breaks are content, and tests, whose calls and
// expected replies are easier to read and to find in one piece.
func checkColumns(source tree) (problems []string) {
	for _, file := range source.goFiles {
		if file.isTest() {
			continue
		}
		lines := strings.Split(source.texts[file.path], "\n")
		for node := range ast.Preorder(file.syntax) {
			if literal, ok := node.(*ast.BasicLit); ok && literal.Value[0] == '`' {
				clear(lines[file.line(literal.Pos())-1 : file.line(literal.End())])
			}
		}
		for i, line := range lines {
			if columns := utf8.RuneCountInString(strings.ReplaceAll(line, "\t", tab)); columns > columnsMax {
				problems = append(problems,
					fmt.Sprintf("%s:%d has %d columns, more than %d", file.path, i+1, columns, columnsMax))
			}
		}
	}
	return problems
}

func (f goFile) line(at token.Pos) int { return f.set.Position(at).Line }

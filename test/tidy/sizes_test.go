package tidy

import (
	"fmt"
	"go/ast"
	"maps"
	"slices"
	"strings"
)

// A type should keep some 20 fields and 60 methods at most. The check allows a tenth more.
const maxFields, maxMethods = 22, 66

// largeTypes has the types that may be larger, with the reasons.
var largeTypes = map[string]string{
	"fsm.Txn":             "it implements the exported methods that the releases have promised to programs",
	"fsm.typeStore":       "it embeds Txn to adapt it to datatype.Store, and has no state of its own",
	"internal/script.run": "the interpreter reaches its budget and its reused memory without an indirection",
}

var sizeChecks = []check{
	{"large types", checkSizes, []example{
		{
			reject: map[string]string{"fsm/a.go": "package fsm\ntype T struct{ inner; " + strings.Repeat("_ int; ", maxFields-1) + "}\n" +
				"type inner struct{ a, b int }\nfunc (t *T) run() { f(); g() }\n"},
			reason: fmt.Sprintf("fsm.T has %d private fields", maxFields+1),
			accept: map[string]string{"fsm/a.go": "package fsm\ntype T struct{ " + strings.Repeat("A int; ", 2*maxFields) + "}\n"},
		},
		{
			reject: map[string]string{"fsm/a.go": "package fsm\ntype T int\n" + strings.Repeat("func (T) _() { f(); g() }\n", maxMethods+1)},
			reason: fmt.Sprintf("fsm.T has %d methods", maxMethods+1),
			accept: map[string]string{"fsm/a.go": "package fsm\ntype T int\n" + strings.Repeat("func (t T) _() { t.part.f() }\n", maxMethods+1)},
		},
	}},
}

// typeSize counts the members of a type. Exported fields belong to configurations and records, and do not count. Nor do
// methods that only forward a call or return an expression.
type typeSize struct {
	fields, methods int
	embedded        []string // embedding is no split: the members of these types count, too
}

// checkSizes finds types that hold so much state that any of their methods may touch anything.
func checkSizes(source tree) (problems []string) {
	sizes := typeSizes(source)
	for _, name := range slices.Sorted(maps.Keys(sizes)) {
		size := sizes[name]
		for _, inner := range size.embedded {
			size.fields, size.methods = size.fields+sizes[inner].fields, size.methods+sizes[inner].methods
		}
		if largeTypes[name] != "" {
			continue
		}
		if size.fields > maxFields {
			problems = append(problems, fmt.Sprintf("%s has %d private fields: move some into a part that owns them", name, size.fields))
		}
		if size.methods > maxMethods {
			problems = append(problems, fmt.Sprintf("%s has %d methods besides forwarders: move some into a part", name, size.methods))
		}
	}
	return problems
}

// typeSizes returns the sizes of the product's types, by directory and name.
func typeSizes(source tree) map[string]typeSize {
	sizes := map[string]typeSize{}
	for _, file := range source.goFiles {
		if file.isTest() || strings.HasPrefix(file.path, "test/") {
			continue
		}
		ast.Inspect(file.syntax, func(node ast.Node) bool {
			switch node := node.(type) {
			case *ast.FuncDecl:
				if node.Recv != nil && !isForwarder(node) {
					name := file.dir() + "." + typeName(node.Recv.List[0].Type)
					size := sizes[name]
					size.methods++
					sizes[name] = size
				}
				return false
			case *ast.TypeSpec:
				if fields, ok := node.Type.(*ast.StructType); ok {
					name := file.dir() + "." + node.Name.Name
					sizes[name] = sizes[name].withFields(file.dir(), fields)
				}
			}
			return true
		})
	}
	return sizes
}

func (s typeSize) withFields(dir string, of *ast.StructType) typeSize {
	for _, field := range of.Fields.List {
		if field.Names == nil {
			s.embedded = append(s.embedded, dir+"."+typeName(field.Type))
		}
		for _, name := range field.Names {
			if !name.IsExported() {
				s.fields++
			}
		}
	}
	return s
}

func isForwarder(f *ast.FuncDecl) bool {
	if len(f.Body.List) != 1 {
		return false
	}
	switch f.Body.List[0].(type) {
	case *ast.ReturnStmt, *ast.ExprStmt, *ast.AssignStmt:
		return true
	}
	return false
}

// typeName returns the name of a type of the same package without stars and type parameters, or "".
func typeName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.StarExpr:
		return typeName(e.X)
	case *ast.IndexExpr:
		return typeName(e.X)
	case *ast.IndexListExpr:
		return typeName(e.X)
	}
	return ""
}

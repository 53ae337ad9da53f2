package tidy

import (
	"fmt"
	"go/types"
	"path"
	"regexp"
	"slices"
	"strings"
)

const architecturePage = "docs/internals/architecture.md"

var (
	codeSpan = regexp.MustCompile("`([\\w./]+)`")
	// goName matches qualified names and names in mixed case. A single word may as well be a setting or a command.
	goName = regexp.MustCompile(`^(\w+\.)+\w*[a-z]\w*$|^\w*[a-z][A-Z]\w*$`)
)

// foreignName matches names in Lua and in the standard library.
var foreignName = regexp.MustCompile(`^(redis|context|io|net|os|sync|synctest|syscall|time)\.`)

// describing returns a small package and an architecture page with the given text.
func describing(text string) map[string]string {
	return map[string]string{
		architecturePage: text,
		"b/b.go":         "package b\ntype T struct{ size int }\nfunc (*T) New() {}\nfunc runAll() {}\n",
		"b/b_test.go":    "package b\nfunc TestNew() {}\n",
	}
}

var nameChecks = []check{{
	name: "names in the architecture",
	run:  checkNames,
	examples: []example{
		{
			reject: describing("`T.Old`"),
			reason: "names T.Old, which the source does not have",
			accept: describing("`T.New`, `b.T.size`, `FT.SEARCH`, `os.Exit`"),
		},
		{
			reject: describing("`runOne`"),
			reason: "names runOne",
			accept: describing("`runAll`, `b.runAll`, `TestNew`, `maxmemory`"),
		},
		{
			reject: describing("`b/c.go`"),
			reason: "names b/c.go",
			accept: describing("`b/b.go`, `b.go`, `log/ACKED`"),
		},
		{
			reject: describing("Only prose."),
			reason: "names nothing",
			accept: describing("`T.New`"),
		},
	},
}}

// checkNames finds declarations, files and directories that the architecture page names and the source lacks.
func checkNames(source tree) (problems []string) {
	declared := source.product().declaredNames()
	checked := 0
	for _, span := range codeSpan.FindAllStringSubmatch(source.texts[architecturePage], -1) {
		name := span[1]
		top, _, isPath := strings.Cut(name, "/")
		found := source.texts[name] != "" || hasDirectory(source, path.Clean(name))
		switch {
		case found, isPath && hasDirectory(source, top):
		case path.Ext(name) == ".go":
			found = slices.ContainsFunc(source.goFiles, func(f goFile) bool { return path.Base(f.path) == name })
		case strings.HasPrefix(name, "Test"):
			found = named(source, architecturePage, "func "+name+"(")
		case goName.MatchString(name) && !foreignName.MatchString(name):
			found = declared[name]
		default:
			continue
		}
		checked++
		if !found {
			problems = append(problems,
				fmt.Sprintf("%s names %s, which the source does not have", architecturePage, name))
		}
	}
	if checked == 0 {
		problems = append(problems, architecturePage+" names nothing in the source")
	}
	return problems
}

// declaredNames returns all identifiers, and the forms package.Name, Type.member and package.Type.member.
func (p *product) declaredNames() map[string]bool {
	names := map[string]bool{}
	for identifier, object := range p.info.Defs {
		names[identifier.Name] = true
		if object == nil || object.Pkg() == nil || object.Parent() != object.Pkg().Scope() {
			continue
		}
		qualified := object.Pkg().Name() + "." + object.Name()
		names[qualified] = true
		for _, member := range membersOf(object.Type()) {
			names[object.Name()+"."+member] = true
			names[qualified+"."+member] = true
		}
	}
	return names
}

// membersOf returns the names of a type's fields and methods.
func membersOf(t types.Type) (names []string) {
	if s, ok := t.Underlying().(*types.Struct); ok {
		for field := range s.Fields() {
			names = append(names, field.Name())
		}
	}
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		names = append(names, method.Obj().Name())
	}
	return names
}

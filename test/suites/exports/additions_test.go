package exports

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// internalName is the name of the types, fields and methods through which Redoubt's own packages get more than the API.
// Such a name is neither promised nor an addition, and neither are the members of such a type.
const internalName = "Internal"

// isMachinery reports whether a name, prefixed by its package's path, is in fsm or raftnode. Applications do not need
// these packages, so only the names of release 0.10.0 are promised there.
func isMachinery(name string) bool {
	return strings.HasPrefix(name, "./fsm") || strings.HasPrefix(name, "./raftnode")
}

// promised removes the machinery's additions from an api, given the api that was promised before.
func promised(api, before []string) []string {
	names := map[string]bool{}
	for _, line := range before {
		name, _, _ := strings.Cut(line, "\t")
		names[name] = true
	}
	return slices.DeleteFunc(api, func(line string) bool {
		name, _, _ := strings.Cut(line, "\t")
		return isMachinery(name) && !names[name]
	})
}

// surface returns the exported names of a module with their fields and methods, as in "server.Config.Listen". It leaves
// out the machinery and the packages below test.
func (m module) surface() map[string]types.Object {
	all := map[string]types.Object{}
	for key, o := range m.exported() {
		if isMachinery(key) || strings.HasPrefix(key, "./test/") {
			continue
		}
		name := o.Pkg().Name() + "." + o.Name()
		all[name] = o
		if _, isType := o.(*types.TypeName); !isType {
			continue
		}
		for _, member := range membersOf(o.Type(), map[types.Type]bool{}) {
			if member.Exported() && member.Name() != internalName {
				all[name+"."+member.Name()] = member
			}
		}
	}
	return all
}

// membersOf returns the fields and methods of a type, including the promoted ones.
func membersOf(t types.Type, seen map[types.Type]bool) (members []types.Object) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		t = pointer.Elem()
	}
	if seen[t] {
		return nil
	}
	seen[t] = true
	if fields, ok := t.Underlying().(*types.Struct); ok {
		for field := range fields.Fields() {
			members = append(members, field)
			if field.Embedded() {
				members = append(members, membersOf(field.Type(), seen)...)
			}
		}
	}
	for method := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		members = append(members, method.Obj())
	}
	return members
}

// codeSpan matches the name with which a piece of code in a page begins.
var codeSpan = regexp.MustCompile("`([\\w.]+)[`(]")

// unoffered returns the names that a module has gained and that a manual does not name in backquotes. The manual may
// leave out the name of the top package. It offers a new type with all its members, and a member under all its names.
func unoffered(before []string, now module, manual string) (names []string) {
	after := now.surface()
	offered := map[types.Object]bool{}
	for _, span := range codeSpan.FindAllStringSubmatch(manual, -1) {
		offered[after[span[1]]] = true
		offered[after["redoubt."+span[1]]] = true
	}
	for name, o := range after {
		outer := name[:strings.LastIndex(name, ".")]
		isOfNewType := after[outer] != nil && !slices.Contains(before, outer)
		if !slices.Contains(before, name) && !isOfNewType && !offered[o] {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// moduleOf returns a module whose only package, p, has the declarations.
func moduleOf(t *testing.T, declarations string) module {
	t.Helper()
	set := token.NewFileSet()
	file, err := parser.ParseFile(set, "p.go", "package p; "+declarations, 0)
	if err != nil {
		t.Fatal(err)
	}
	p, err := new(types.Config).Check("p", set, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return module{packages: map[string]*types.Package{"./p": p}}
}

func TestAdditions(t *testing.T) {
	const manual = "`p.Offered(ctx)` and `p.T.Offered`, but not p.F, `F`, `T.M` or `p.Fine`"
	old := []string{"p.T"}
	for declarations, want := range map[string]string{
		"type T struct{ a int }; func f() {}":             "",
		"type T struct{ Offered int }; func Offered() {}": "",
		"type T struct{}; type Internal struct{ A int }":  "",
		"type T struct{}; func F() {}; const C = 1":       "p.C p.F",
		"type T struct{ A int }; func (*T) M() {}":        "p.T.A p.T.M",
		"type T struct{ *e }; type e struct{ A int }":     "p.T.A",
		"type T = e; type e struct{}; func (e) M() {}":    "p.T.M",
		"type T struct{}; type U struct{ A int }":         "p.U",
	} {
		if got := strings.Join(unoffered(old, moduleOf(t, declarations), manual), " "); got != want {
			t.Errorf("%s: the additions are %q, want %q", declarations, got, want)
		}
	}
}

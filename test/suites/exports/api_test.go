package exports

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// module has the packages of a module that other modules can import, by their paths inside it.
type module struct {
	path     string
	packages map[string]*types.Package
}

// listed is what go list says of a package.
type listed struct {
	ImportPath, Name, Dir, Export string
	GoFiles                       []string
	DepOnly                       bool
	Module                        struct{ Path string }
}

// list returns packages, each after its imports if these are asked for.
func list(t *testing.T, dir string, args ...string) (all []listed) {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-json"}, args...)...)
	var complaint bytes.Buffer
	cmd.Dir, cmd.Stderr = dir, &complaint
	out, err := cmd.Output()
	for d := json.NewDecoder(bytes.NewReader(out)); err == nil && d.More(); {
		all = append(all, listed{})
		err = d.Decode(&all[len(all)-1])
	}
	if err != nil {
		t.Fatalf("list the packages in %s: %v: %s", dir, err, &complaint)
	}
	return all
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// loadModule reads the declarations of the module in a directory. It compiles only other modules, which the build cache
// has.
func loadModule(t *testing.T, dir string) module {
	t.Helper()
	own, others := []listed{}, []string{"-export", "unsafe"}
	for _, p := range list(t, dir, "-deps", "./...") {
		if p.DepOnly {
			others = append(others, p.ImportPath)
		} else if p.Name != "main" && len(p.GoFiles) > 0 {
			own = append(own, p)
		}
	}
	exports := map[string]string{}
	for _, p := range list(t, dir, others...) {
		exports[p.ImportPath] = p.Export
	}
	set, checked := token.NewFileSet(), map[string]*types.Package{}
	compiled := importer.ForCompiler(set, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	config := types.Config{IgnoreFuncBodies: true, Importer: importerFunc(func(path string) (*types.Package, error) {
		if p := checked[path]; p != nil {
			return p, nil
		}
		return compiled.Import(path)
	})}
	m := module{path: own[0].Module.Path, packages: map[string]*types.Package{}}
	for _, p := range own {
		var files []*ast.File
		for _, name := range p.GoFiles {
			file, err := parser.ParseFile(set, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			files = append(files, file)
		}
		var err error
		if checked[p.ImportPath], err = config.Check(p.ImportPath, set, files, nil); err != nil {
			t.Fatal(err)
		}
		if inside := "." +
			strings.TrimPrefix(p.ImportPath, m.path); !slices.Contains(strings.Split(inside, "/"), "internal") {
			m.packages[inside] = checked[p.ImportPath]
		}
	}
	return m
}

// exported returns the objects that the packages export, by package and name.
func (m module) exported() map[string]types.Object {
	all := map[string]types.Object{}
	for path, p := range m.packages {
		for _, name := range p.Scope().Names() {
			if token.IsExported(name) && name != internalName {
				all[path+" "+name] = p.Scope().Lookup(name)
			}
		}
	}
	return all
}

// api returns a sorted line for each thing that a program can rely on: its name, a tab, and its description.
func (m module) api() (lines []string) {
	for name, text := range describe(m, slices.Sorted(maps.Keys(m.exported()))) {
		lines = append(lines, name+"\t"+text)
	}
	slices.Sort(lines)
	return lines
}

// breaks returns a line for each part of an earlier api that is gone or different in a module.
func breaks(api []string, now module) (lines []string) {
	before := map[string]string{}
	for _, line := range api {
		name, text, _ := strings.Cut(line, "\t")
		before[name] = text
	}
	names := slices.Sorted(maps.Keys(before))
	after := describe(now, names)
	for _, name := range names {
		if is, ok := after[name]; !ok {
			lines = append(lines, fmt.Sprintf("%s is gone; it was %s", name, before[name]))
		} else if is != before[name] && !strings.HasSuffix(name, "."+internalName) {
			lines = append(lines, fmt.Sprintf("%s has changed from %s to %s", name, before[name], is))
		}
	}
	return lines
}

// description has a text for each exported name, field and method. The texts are equal if programs see no difference.
// So they have no names of parameters, and they call a type by the name under which it is exported, wherever it is
// declared.
type description struct {
	module module
	names  map[*types.TypeName]string
	texts  map[string]string
}

// describe describes those of the names that a module has.
func describe(m module, names []string) map[string]string {
	d := description{m, map[*types.TypeName]string{}, map[string]string{}}
	objects := m.exported()
	for _, name := range slices.Backward(names) { // the first of several names counts
		if o, ok := objects[name].(*types.TypeName); ok {
			if named, ok := types.Unalias(o.Type()).(*types.Named); ok && d.isOwn(named.Obj()) &&
				named.Origin() == named {
				d.names[named.Obj()] = name
			}
		}
	}
	for _, name := range names {
		switch o := objects[name].(type) {
		case *types.Const:
			d.texts[name] = "const " + d.text(o.Type())
		case *types.Var:
			d.texts[name] = "var " + d.text(o.Type())
		case *types.Func:
			d.texts[name] = d.text(o.Type())
		case *types.TypeName:
			d.addType(name, types.Unalias(o.Type()))
		}
	}
	return d.texts
}

func (d *description) isOwn(o types.Object) bool {
	return o.Pkg() != nil && strings.HasPrefix(o.Pkg().Path()+"/", d.module.path+"/")
}

// addType describes a type with its fields and methods. The text of an interface has all its methods, so that it can't
// grow.
func (d *description) addType(name string, t types.Type) {
	named, ok := t.(*types.Named)
	if !ok || d.names[named.Obj()] != name {
		d.texts[name] = "type = " + d.text(t)
		return
	}
	if _, ok := t.Underlying().(*types.Struct); ok {
		d.texts[name] = "type" + d.parameters(named.TypeParams()) + " struct"
		d.addFields(name, t, t, map[types.Type]bool{})
	} else {
		d.texts[name] = "type" + d.parameters(named.TypeParams()) + " " + d.text(t.Underlying())
	}
	if types.Comparable(t) {
		d.texts[name+" =="] = "comparable"
	}
	for prefix, receiver := range map[string]types.Type{name + ".": t, name + " (pointer).": types.NewPointer(t)} {
		for method := range types.NewMethodSet(receiver).Methods() {
			if method.Obj().Exported() && !types.IsInterface(t) {
				d.texts[prefix+method.Obj().Name()] = d.text(method.Type())
			}
		}
	}
}

// addFields describes the fields that outer has from inner, which is outer itself or a type that it embeds.
func (d *description) addFields(name string, outer, inner types.Type, seen map[types.Type]bool) {
	if pointer, ok := inner.Underlying().(*types.Pointer); ok {
		inner = pointer.Elem()
	}
	fields, ok := inner.Underlying().(*types.Struct)
	if !ok || seen[inner] {
		return
	}
	seen[inner] = true
	for f := range fields.Fields() {
		if found, _, _ := types.LookupFieldOrMethod(outer, true, nil, f.Name()); found == f && f.Exported() {
			d.texts[name+"."+f.Name()] = "field " + d.text(f.Type())
			if inner == outer { // a promoted field can't be named in a literal
				d.texts[name+"{"+f.Name()+":}"] = "a key of literals"
			}
		}
		if f.Embedded() {
			d.addFields(name, outer, f.Type(), seen)
		}
	}
}

func (d *description) text(t types.Type) string {
	var parts []string
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		for argument := range t.TypeArgs().Types() {
			parts = append(parts, "["+d.text(argument)+"]")
		}
		return d.name(t.Obj()) + strings.Join(parts, "")
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Pointer:
		return "*" + d.text(t.Elem())
	case *types.Slice:
		return "[]" + d.text(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), d.text(t.Elem()))
	case *types.Map:
		return fmt.Sprintf("map[%s]%s", d.text(t.Key()), d.text(t.Elem()))
	case *types.Chan:
		return map[types.ChanDir]string{
			types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan ",
		}[t.Dir()] + d.text(t.Elem())
	case *types.Signature:
		return fmt.Sprintf("func%s(%s%s) (%s)", d.parameters(t.TypeParams()), d.text(t.Params()),
			map[bool]string{true: "..."}[t.Variadic()], d.text(t.Results()))
	case *types.Tuple:
		for v := range t.Variables() {
			parts = append(parts, d.text(v.Type()))
		}
		return strings.Join(parts, ", ")
	case *types.Struct:
		for f := range t.Fields() {
			parts = append(parts, f.Name()+" "+d.text(f.Type()))
		}
		return "struct{" + strings.Join(parts, "; ") + "}"
	case *types.Interface:
		for method := range t.Methods() {
			parts = append(parts, method.Name()+" "+d.text(method.Type()))
		}
		slices.Sort(parts)
		for embedded := range t.EmbeddedTypes() {
			if !t.IsMethodSet() { // a constraint
				parts = append(parts, d.text(embedded))
			}
		}
		return "interface{" + strings.Join(parts, "; ") + "}"
	case *types.Union:
		for term := range t.Terms() {
			parts = append(parts, map[bool]string{true: "~"}[term.Tilde()]+d.text(term.Type()))
		}
		return strings.Join(parts, " | ")
	}
	panic(fmt.Sprintf("a type of the kind %T", t))
}

func (d *description) parameters(list *types.TypeParamList) (text string) {
	for p := range list.TypeParams() {
		text += "[" + d.text(p.Constraint()) + "]"
	}
	return text
}

// name returns the name of a declared type. One that programs can't name may move to any package.
func (d *description) name(o *types.TypeName) string {
	switch {
	case d.names[o] != "":
		return "<" + d.names[o] + ">"
	case d.isOwn(o):
		return "<internal " + o.Name() + ">"
	}
	return types.TypeString(o.Type(), nil)
}

// Package tidy enforces repository rules that the compiler cannot, such as import layering, valid links and the absence
// of unused files. Each check comes with examples that it must reject and accept.
package tidy

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// tree is the source that a check examines.
type tree struct {
	texts   map[string]string // content by slash-separated path
	goFiles []goFile          // in the order of their paths
	product func() *product   // resolves the types at the first call
}

type goFile struct {
	path   string
	set    *token.FileSet
	syntax *ast.File
}

func (f goFile) dir() string  { return path.Dir(f.path) }
func (f goFile) isTest() bool { return strings.HasSuffix(f.path, "_test.go") }

// place returns the file and line of a node, in the form that editors and terminals turn into a link.
func (f goFile) place(node ast.Node) string {
	return fmt.Sprintf("%s:%d", f.path, f.set.Position(node.Pos()).Line)
}

// check finds problems in a tree and returns one line for each.
type check struct {
	name     string
	run      func(tree) []string
	examples []example
}

// example has two small trees that show the purpose of a check.
type example struct {
	reject map[string]string // the check finds one problem here
	reason string            // part of that problem
	accept map[string]string // the check finds none here
}

// checks collects the checks of all files.
var checks = slices.Concat(importChecks, statementChecks, causeChecks, pathChecks, fileChecks,
	linkChecks, nameChecks, environmentChecks, versionChecks)

// notSource lists directories without source: the Git history, build output and data.
var notSource = []string{".git", "bin", "dist", "out", "redoubt-data", "vendor"}

func TestRepository(t *testing.T) {
	source, err := load(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	if len(source.goFiles) == 0 {
		t.Fatal("found no Go files")
	}
	for _, c := range checks {
		t.Run(c.name, func(t *testing.T) {
			for _, problem := range c.run(source) {
				t.Error(problem)
			}
		})
	}
}

func TestChecks(t *testing.T) {
	for _, c := range checks {
		if len(c.examples) == 0 {
			t.Errorf("%s has no example", c.name)
		}
		for _, e := range c.examples {
			t.Run(c.name, func(t *testing.T) {
				if got := c.run(loadFiles(t, e.accept)); len(got) != 0 {
					t.Errorf("the good example has problems: %q", got)
				}
				got := c.run(loadFiles(t, e.reject))
				if len(got) != 1 || !strings.Contains(got[0], e.reason) {
					t.Errorf("problems of the bad example: %q, want one with %q", got, e.reason)
				}
			})
		}
	}
}

func loadFiles(t *testing.T, files map[string]string) tree {
	t.Helper()
	system := fstest.MapFS{}
	for name, text := range files {
		system[name] = &fstest.MapFile{Data: []byte(text)}
	}
	source, err := load(system)
	if err != nil {
		t.Fatal(err)
	}
	return source
}

// load reads all files and parses the Go files.
func load(system fs.FS) (tree, error) {
	source := tree{texts: map[string]string{}}
	err := fs.WalkDir(system, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() {
			if slices.Contains(notSource, entry.Name()) {
				return fs.SkipDir
			}
			return nil
		}
		text, err := fs.ReadFile(system, name)
		source.texts[name] = string(text)
		return err
	})
	if err != nil {
		return tree{}, err
	}
	set := token.NewFileSet()
	for _, name := range slices.Sorted(maps.Keys(source.texts)) {
		if !strings.HasSuffix(name, ".go") || strings.Contains(name, "testdata/") {
			continue
		}
		syntax, err := parser.ParseFile(set, name, source.texts[name], parser.ParseComments)
		if err != nil {
			return tree{}, err
		}
		source.goFiles = append(source.goFiles, goFile{name, set, syntax})
	}
	source.product = sync.OnceValue(func() *product { return resolveTypes(set, source.goFiles) })
	return source, nil
}

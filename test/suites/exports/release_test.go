package exports

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"redoubt/test/nodetest"
)

// TestAPIOfLastRelease compares what the packages outside of internal export with what they did in release 0.10.0.
func TestAPIOfLastRelease(t *testing.T) {
	now := loadModule(t, nodetest.Root())
	for _, line := range breaks(readList(t, apiList), now) {
		t.Error(line)
	}
	manual := readReference(t, nodetest.Root(), "go-api")
	for _, name := range unoffered(readList(t, surfaceList), now, manual) {
		t.Errorf("%s would become permanent API: make it internal, or document it in docs/reference/go-api.md", name)
	}
}

// apiChange is a change of one package.
type apiChange struct {
	old, now string
	moved    string // what an internal package, imported as in, has afterwards
	breaks   string // a part of the complaint; "" if the change is allowed
}

var apiChanges = map[string]apiChange{
	"more names":   {old: "func A() {}", now: "func A() {}; func B() {}; type T int"},
	"more members": {old: "type T struct{ A int }", now: "type T struct{ A, B int }; func (T) M() {}"},
	"unexported names": {old: "func a() {}; type T struct{ a int }; func (T) m() {}",
		now: "type T struct{ b string }"},
	"internal field":      {old: "type T struct{ Internal int }", now: "type T struct{ Internal bool }"},
	"names of parameters": {old: "func F(a byte, f func(b any)) {}", now: "func F(b uint8, g func(interface{})) {}"},
	"value of a constant": {old: "const Max = 2", now: "const Max = 3"},
	"value receiver":      {old: "type T int; func (*T) M() {}", now: "type T int; func (T) M() {}"},
	"interface in parts": {old: "type I interface{ A(); B() }",
		now: "type J interface{ B() }; type I interface{ J; A() }"},
	"renamed behind an alias": {old: "type T struct{ A int }; func F(T) {}",
		now: "type New struct{ A int }; type T = New; func F(New) {}"},
	"moved behind an alias": {old: "type T struct{ Next *T }; func (T) M([]T) {}; func F(map[int]T) {}",
		now:   "type T = in.Other; func F(map[int]in.Other) {}",
		moved: "type Other struct{ Next *Other }; func (Other) M([]Other) {}"},

	"package":  {old: "func F() {}", breaks: "F is gone"},
	"function": {old: "func F() {}", now: "func G() {}", breaks: "F is gone"},
	"constant": {old: "const C = 1", now: "const D = 1", breaks: "C is gone"},
	"method":   {old: "type T int; func (*T) M() {}", now: "type T int", breaks: "M is gone"},
	"field":    {old: "type T struct{ A int }", now: "type T struct{ a int }", breaks: "T.A is gone"},
	"promoted": {old: "type e struct{ A int }; type T struct{ *e }",
		now: "type e struct{}; type T struct{ *e }", breaks: "T.A is gone"},
	"embedded now": {old: "type T struct{ A int }", now: "type e struct{ A int }; type T struct{ e }",
		breaks: "T{A:} is gone"},
	"parameter": {old: "func F(int) {}", now: "func F(int64) {}", breaks: "F has changed"},
	"variadic":  {old: "func F([]int) {}", now: "func F(...int) {}", breaks: "F has changed"},
	"result": {old: "type T int; func (T) M() {}", now: "type T int; func (T) M() error { return nil }",
		breaks: "M has changed"},
	"type of field": {old: "type T struct{ F func(int) }", now: "type T struct{ F func(uint) }",
		breaks: "T.F has changed"},
	"direction":  {old: "var C chan int", now: "var C <-chan int", breaks: "C has changed"},
	"underlying": {old: "type T int", now: "type T string", breaks: "T has changed"},
	"typed now":  {old: "const C = 1", now: "const C uint32 = 1", breaks: "C has changed"},
	"constraint": {old: "func F[T ~int | ~uint](T) {}", now: "func F[T ~int](T) {}", breaks: "F has changed"},
	"comparable": {old: "type T struct{}", now: "type T struct{ a []int }", breaks: "T == is gone"},
	"pointer now": {old: "type T int; func (T) M() {}", now: "type T int; func (*T) M() {}",
		breaks: "T.M is gone"},
	"interface grows":  {old: "type I interface{ A() }", now: "type I interface{ A(); B() }", breaks: "I has changed"},
	"interface closes": {old: "type I interface{ A() }", now: "type I interface{ A(); b() }", breaks: "I has changed"},
	"embedded interface grows": {old: "type j interface{ A() }; type I interface{ j }",
		now: "type j interface{ A(); B() }; type I interface{ j }", breaks: "I has changed"},
	"alias splits": {old: "type A int; type B = A", now: "type A int; type B int", breaks: "B has changed"},
	"moved without its method": {old: "type T int; func (T) M() {}", now: "type T = in.T", moved: "type T int",
		breaks: "T.M is gone"},
	"moved and grown": {old: "type I interface{ A() }", now: "type I = in.I",
		moved: "type I interface{ A(); B() }", breaks: "I has changed"},
	"moved without an alias": {old: "type T int; func F(T) {}", now: "type T int; func F(in.T) {}",
		moved: "type T int", breaks: "F has changed"},
}

// TestAPIChanges makes each change in a package of its own. The module gets another path, too, as when it is published.
func TestAPIChanges(t *testing.T) {
	old, now := t.TempDir(), t.TempDir()
	write := func(text string, path ...string) {
		file := filepath.Join(path...)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700),
			os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	write("module old\ngo 1.24\n", old, "go.mod")
	write("module example.com/now\ngo 1.24\n", now, "go.mod")
	write("package hidden; func F() {}", old, "internal", "hidden", "a.go")
	dir := func(name string) string { return strings.ReplaceAll(name, " ", "_") }
	for name, c := range apiChanges {
		write("package p; "+c.old, old, dir(name), "a.go")
		if c.moved != "" {
			write("package in; "+c.moved, now, "internal", dir(name), "a.go")
			c.now = fmt.Sprintf("import in %q; %s", "example.com/now/internal/"+dir(name), c.now)
		}
		if c.now != "" {
			write("package p; "+c.now, now, dir(name), "a.go")
		}
	}
	all := breaks(loadModule(t, old).api(), loadModule(t, now))
	for name, c := range apiChanges {
		var own []string
		all = slices.DeleteFunc(all, func(line string) bool {
			if strings.HasPrefix(line, "./"+dir(name)+" ") {
				own = append(own, line)
				return true
			}
			return false
		})
		if (c.breaks == "") != (own == nil) || !strings.Contains(strings.Join(own, "\n"), c.breaks) {
			t.Errorf("%s: the complaints are %q, want %q", name, own, c.breaks)
		}
	}
	if len(all) > 0 {
		t.Errorf("complaints about other packages: %q", all)
	}
}

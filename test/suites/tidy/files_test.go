package tidy

import (
	"maps"
	"path"
	"slices"
	"strings"
)

// known lists files that tools find by name, so no other file needs to mention them.
var known = []string{".dockerignore", ".gitignore", ".shellcheckrc", "Makefile", "go.mod", "go.sum"}

var fileChecks = []check{
	{"leftovers", checkLeftovers, []example{
		{
			reject: map[string]string{"a/a.go.orig": "package a\n"},
			reason: "a/a.go.orig is left over",
			accept: map[string]string{"a/a.go": "package a\n"},
		},
		{
			reject: map[string]string{"docs/empty.md": " \n"},
			reason: "docs/empty.md is empty",
			accept: map[string]string{"docs/full.md": "text\n"},
		},
		{
			reject: map[string]string{"a/a.go": "//go:build ignore\n\npackage a\n"},
			reason: "a/a.go is never built",
			accept: map[string]string{"a/a.go": "//go:build linux\n\npackage a\n"},
		},
	}},
	{"unreferenced files", checkReferences, []example{
		{
			reject: map[string]string{"test/old.sh": "echo # old.sh\n", "Makefile": "all:\n"},
			reason: "test/old.sh is named by no other file",
			accept: map[string]string{
				"test/new.sh": "echo\n", "Makefile": "all:\n\ttest/new.sh\n",
				"a/testdata/x.txt": "x\n",
			},
		},
	}},
}

func checkLeftovers(source tree) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(source.texts)) {
		switch path.Ext(name) {
		case ".orig", ".rej", ".bak", ".swp", ".tmp", ".log", ".test", ".prof":
			problems = append(problems, name+" is left over from a tool")
		}
		if strings.TrimSpace(source.texts[name]) == "" && !strings.Contains(name, "testdata/") {
			problems = append(problems, name+" is empty")
		}
		if strings.HasPrefix(source.texts[name], "//go:build ignore\n") {
			problems = append(problems, name+" is never built")
		}
	}
	return problems
}

// checkReferences finds files other than Go source that no other file mentions, so nothing runs them or links
// to them.
func checkReferences(source tree) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(source.texts)) {
		base := path.Base(name)
		ext := path.Ext(name)
		// By Go and Helm, which read whole directories.
		isFound := ext == ".go" || strings.HasPrefix(name, "deploy/helm/")
		if isFound || strings.Contains(name, "testdata/") || slices.Contains(known, name) {
			continue
		}
		if base == "run" || base == "go.mod" || base == "go.sum" {
			base = path.Join(path.Base(path.Dir(name)), base) // the base name alone is ambiguous
		}
		if strings.HasSuffix(base, "/go.mod") || strings.HasSuffix(base, "/go.sum") {
			base = path.Dir(base)
		}
		if !named(source, name, base) {
			problems = append(problems, name+" is named by no other file")
		}
	}
	return problems
}

func named(source tree, self, base string) bool {
	for name, text := range source.texts {
		if name != self && strings.Contains(text, base) {
			return true
		}
	}
	return false
}

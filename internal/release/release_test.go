package main

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/test/tier"
)

// TestNotices checks that THIRD-PARTY.txt is current, and that every module has a known licence that goes
// with Apache 2.0.
func TestNotices(t *testing.T) {
	want, err := notices("../..")
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join("..", "..", noticesFile))
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("%s is out of date: go run ./internal/release -notices", noticesFile)
	}
	modules, err := linked("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range modules {
		ids := strings.Join(m.ids(), " ")
		if ids == "" || strings.Contains(ids, "GPL") {
			t.Errorf("%s has the licence %q: may its code be published under Apache 2.0?", m.title(), ids)
		}
	}
}

func TestLicenceIDs(t *testing.T) {
	for text, want := range map[string]string{
		"Redistributions in binary form must\nreproduce":                                                      "BSD-2-Clause",
		"Redistributions in binary form must reproduce. The names of contributors may not be used to endorse": "BSD-3-Clause",
		"GNU GENERAL PUBLIC LICENSE":                                                                          "GPL",
		"anything":                                                                                            "",
	} {
		if got := strings.Join((licensed{texts: map[string]string{"LICENSE": text}}).ids(), " "); got != want {
			t.Errorf("%q has the id %q, want %q", text, got, want)
		}
	}
}

// TestArchive makes an archive twice, at different times and places, and compares the bytes.
func TestArchive(t *testing.T) {
	date := time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)
	var made [2][]byte
	for i := range made {
		name := filepath.Join(t.TempDir(), "x.tar.gz")
		err := writeArchive(name, "x-1", date, []file{
			{name: "a", data: []byte("1")}, {name: "b", data: []byte("2"), mode: 0o755},
		})
		if err != nil {
			t.Fatal(err)
		}
		if made[i], err = os.ReadFile(name); err != nil {
			t.Fatal(err)
		}
	}
	if len(made[0]) == 0 || !bytes.Equal(made[0], made[1]) {
		t.Errorf("two archives of the same files differ: %x, %x", made[0], made[1])
	}
}

// TestReadme follows the links of the README in an archive.
func TestReadme(t *testing.T) {
	tier.E2E(t) // git lists the files
	files, err := contents("../..", os.Args[0], nil)
	if err != nil {
		t.Fatal(err)
	}
	find := func(name string) (int, bool) {
		return slices.BinarySearchFunc(files, name, func(f file, name string) int { return cmp.Compare(f.name, name) })
	}
	i, ok := find("README.md")
	if !ok {
		t.Fatal("there is no README")
	}
	links := regexp.MustCompile(`\]\(([^)#]+)`).FindAllSubmatch(files[i].data, -1)
	if len(links) == 0 {
		t.Error("the README has no links")
	}
	for _, link := range links {
		if _, ok := find(string(link[1])); !ok {
			t.Errorf("the README links to %s, which the archive does not have", link[1])
		}
	}
}

func TestMovePaths(t *testing.T) {
	directory := func(name string) bool { return name == "server" || name == "cmd" }
	for from, want := range map[string]string{
		"module cache\n\ngo 1.26\n":           "module git.example/x\n\ngo 1.26\n",
		"require (\n\tcache v0.0.0\n)\n":      "require (\n\tgit.example/x v0.0.0\n)\n",
		"replace cache => ../..\n":            "replace git.example/x => ../..\n",
		"module cache/server\n":               "module git.example/x/server\n",
		"import (\n\t\"cache\"\n\t\"fmt\"\n)": "import (\n\t\"git.example/x\"\n\t\"fmt\"\n)",
		"\t_ \"cache/server\"\n":              "\t_ \"git.example/x/server\"\n",
		"import r \"cache\"\n":                "import r \"git.example/x\"\n",
		`"go", "build", "cache/cmd/cache")`:   `"go", "build", "git.example/x/cmd/cache")`,
		`return "cache"`:                      `return "cache"`,
		`filepath.Join(dir, "cache")`:         `filepath.Join(dir, "cache")`,
		"/usr/share/cache/server":             "/usr/share/cache/server",
		"cache/1.0":                           "cache/1.0",
	} {
		if got := movePaths(from, "cache", "git.example/x", directory); got != want {
			t.Errorf("%q becomes %q, want %q", from, got, want)
		}
	}
}

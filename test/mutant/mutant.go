// Package mutant implements mutation testing: it injects bugs to verify that a test detects them. All mutants are
// compiled from edited copies of the source into one test binary, and an environment variable enables one at a time.
package mutant

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const variable = "REDOUBT_TEST_MUTANT"

var packageClause = regexp.MustCompile(`(?m)^package \w+$`)

// Mutant is the product with one bug.
type Mutant struct {
	Name  string
	Rule  string // what the bug violates
	edits []Edit
}

// New returns the mutant that the edits make.
func New(name, rule string, edits ...Edit) Mutant {
	return Mutant{Name: name, Rule: rule, edits: edits}
}

// Edit is a change to one source file.
type Edit struct{ file, old, replacement string }

// Replace replaces a text that occurs once in a file, whose path begins at the module root. In the replacement, OLD
// stands for that text, and MUTANT for an expression that is true while the mutant is switched on.
func Replace(file, old, replacement string) Edit {
	return Edit{file: file, old: old, replacement: replacement}
}

// Check fails the test if the sources have changed under a mutant. It compiles nothing.
func Check(t testing.TB, mutants []Mutant) { editSources(t, mutants) }

// Binary is the path of a test binary with mutants.
type Binary string

// Build compiles the tests of the package in the working directory.
func Build(t testing.TB, mutants []Mutant) Binary {
	dir := t.TempDir()
	write := func(name string, content []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	copies := map[string]string{}
	for path, source := range editSources(t, mutants) {
		copies[path] = write(fmt.Sprint(len(copies), ".go"), []byte(source))
	}
	overlay, _ := json.Marshal(map[string]map[string]string{"Replace": copies}) // cannot fail for strings
	binary := filepath.Join(dir, "mutants.test")
	cmd := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-w", "-overlay", write("overlay.json", overlay),
		"-o", binary, ".")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return Binary(binary)
}

// Command returns a command that runs the tests with one mutant, or with none if name is empty. The files that they
// leave behind are removed with the binary.
func (b Binary) Command(name string, flags ...string) *exec.Cmd {
	cmd := exec.Command(string(b), flags...)
	cmd.Dir = filepath.Dir(string(b))
	cmd.Env = append(os.Environ(), variable+"="+name, "TMPDIR="+cmd.Dir, "GOGC=400")
	return cmd
}

// editSources returns the edited files by their absolute paths. The import that it adds shifts no line.
func editSources(t testing.TB, mutants []Mutant) map[string]string {
	root := moduleRoot(t)
	sources := map[string]string{}
	for _, m := range mutants {
		on := fmt.Sprintf("(mutantOS.Getenv(%q) == %q)", variable, m.Name)
		for _, e := range m.edits {
			path := filepath.Join(root, e.file)
			if sources[path] == "" {
				source, err := os.ReadFile(path)
				if err != nil {
					t.Fatal(err)
				}
				sources[path] = packageClause.ReplaceAllString(string(source), `$0; import mutantOS "os"`)
			}
			if count := strings.Count(sources[path], e.old); count != 1 {
				t.Fatalf("mutant %s: %s has %q %d times, and must have it once", m.Name, e.file, e.old, count)
			}
			sources[path] = strings.Replace(sources[path], e.old,
				strings.NewReplacer("OLD", e.old, "MUTANT", on).Replace(e.replacement), 1)
		}
	}
	return sources
}

func moduleRoot(t testing.TB) string {
	goMod, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	return filepath.Dir(string(goMod))
}

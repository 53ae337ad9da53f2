package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/format"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// moduleLine is the first line of a go.mod.
var moduleLine = regexp.MustCompile(`(?m)^module (\S+)$`)

// moveModule changes the path of the module in the working directory, for publishing under another address. It rewrites
// go.mod files, imports, scripts and documentation in all files tracked by git.
func moveModule(to string) error {
	mod, err := os.ReadFile("go.mod")
	if err != nil {
		return err
	}
	line := moduleLine.FindSubmatch(mod)
	if line == nil {
		return errors.New("go.mod has no line with the path of the module")
	}
	list, err := run(nil, "git", "ls-files", "*.go", "*go.mod", "*.md", "*.sh", "*/run", "Makefile")
	if err != nil {
		return err
	}
	for name := range strings.FieldsSeq(list) {
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		moved := []byte(movePaths(string(text), string(line[1]), to, isDirectory))
		if bytes.Equal(moved, text) {
			continue
		}
		if filepath.Ext(name) == ".go" { // imports are sorted
			if moved, err = format.Source(moved); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		if err := os.WriteFile(name, moved, 0o644); err != nil { // an existing file keeps its mode
			return err
		}
	}
	fmt.Printf("the module is %s now: go build ./... checks it, git diff shows what has changed\n", to)
	return nil
}

func isDirectory(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.IsDir()
}

// movePaths replaces the module path where it is imported, declared, required or followed by one of the module's
// directories. Other occurrences are the binary's name and are left alone.
func movePaths(text, from, to string, isDirectory func(name string) bool) string {
	whole := regexp.MustCompile(`(?m)^(module |\s*(?:import (?:\w+ )?|_ )?")` + regexp.QuoteMeta(from) + `("?)$`)
	text = whole.ReplaceAllString(text, "${1}"+to+"${2}")
	required := regexp.MustCompile(`(?m)^(\t|require |replace )` + regexp.QuoteMeta(from) + `( v\d\S*| => \S+)$`)
	text = required.ReplaceAllString(text, "${1}"+to+"${2}")
	below := regexp.MustCompile(`(^|[^\w./-])` + regexp.QuoteMeta(from) + `/(\w+)`)
	return below.ReplaceAllStringFunc(text, func(found string) string {
		parts := below.FindStringSubmatch(found)
		if !isDirectory(parts[2]) {
			return found
		}
		return parts[1] + to + "/" + parts[2]
	})
}

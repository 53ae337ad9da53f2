package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// noticesFile holds the licences of all modules that are linked into the binary on any platform.
const noticesFile = "THIRD-PARTY.txt"

// licensed is a linked module with its licences.
type licensed struct {
	path, version string // "" for the standard library, whose text is the same in all versions
	texts         map[string]string
}

// licenceName matches the names of files with licences.
var licenceName = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)([-._].*)?$`)

// linked lists the modules that are linked on any platform, sorted by path. It looks for licences in package
// directories as well as in module roots.
func linked(root string) ([]licensed, error) {
	found := make(map[string]*licensed)
	goroot, err := run(nil, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	std := &licensed{path: "std", texts: make(map[string]string)}
	if err := std.read(goroot, ""); err != nil {
		return nil, err
	}
	found[""] = std
	for platform := range strings.FieldsSeq(platforms) {
		system, arch, _ := strings.Cut(platform, "/")
		list, err := run([]string{"GOOS=" + system, "GOARCH=" + arch, "CGO_ENABLED=0"}, "go", "list", "-C",
			root, "-deps", "-f",
			"{{with .Module}}{{if not .Main}}{{.Path}}\t{{.Version}}\t{{.Dir}}\t{{$.Dir}}{{end}}{{end}}",
			"./cmd/redoubt")
		if err != nil {
			return nil, err
		}
		for line := range strings.Lines(list) {
			parts := strings.Split(strings.TrimSpace(line), "\t")
			if len(parts) != 4 {
				continue
			}
			m := found[parts[0]]
			if m == nil {
				m = &licensed{path: parts[0], version: parts[1], texts: make(map[string]string)}
				found[parts[0]] = m
			}
			for dir := parts[3]; err == nil && strings.HasPrefix(dir, parts[2]); dir = filepath.Dir(dir) {
				err = m.read(dir, strings.TrimPrefix(strings.TrimPrefix(dir, parts[2]), "/"))
			}
			if err != nil {
				return nil, err
			}
		}
	}
	all := make([]licensed, 0, len(found))
	for _, path := range slices.Sorted(maps.Keys(found)) {
		if len(found[path].texts) == 0 {
			err = errors.Join(err, fmt.Errorf("%s has no licence", path))
		}
		all = append(all, *found[path])
	}
	return all, err
}

// read adds the licence files in dir. Their names are prefixed with at, the directory's path within the module.
func (m *licensed) read(dir, at string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if entry.IsDir() || !licenceName.MatchString(entry.Name()) || filepath.Ext(entry.Name()) == ".go" {
			continue
		}
		data, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err != nil {
			return err
		}
		m.texts[filepath.ToSlash(filepath.Join(at, entry.Name()))] = strings.ReplaceAll(string(data), "\r\n", "\n")
	}
	return nil
}

// ids returns the licences' SPDX ids, which it detects by characteristic phrases.
func (m licensed) ids() (ids []string) {
	for _, known := range []struct{ id, words string }{
		{"Apache-2.0", "Apache License"},
		{"MIT", "Permission is hereby granted, free of charge"},
		{"BSD-3-Clause", "names? of .{1,60} may be used to endorse|may not be used to endorse"},
		{"BSD-2-Clause", "Redistributions in binary form must reproduce"},
		{"MPL-2.0", "Mozilla Public License Version 2.0"},
		{"ISC", "Permission to use, copy, modify, and/or distribute"},
		{"Unlicense", "released into the public domain"},
		{"GPL", "GNU (AFFERO |LESSER )?GENERAL PUBLIC LICENSE"},
	} {
		words := regexp.MustCompile(known.words)
		for name, text := range m.texts {
			text = strings.Join(strings.Fields(text), " ")
			bsd3 := known.id == "BSD-2-Clause" && slices.Contains(ids, "BSD-3-Clause")
			if licence := strings.ToLower(filepath.Base(name)); !strings.HasPrefix(licence, "notice") && !bsd3 &&
				words.MatchString(text) && !slices.Contains(ids, known.id) {
				ids = append(ids, known.id)
			}
		}
	}
	return ids
}

// notices returns the content of noticesFile.
func notices(root string) (string, error) {
	modules, err := linked(root)
	if err != nil {
		return "", err
	}
	var b strings.Builder
	b.WriteString("Redoubt contains software of others, under these licences.\nWritten by: " +
		"go run ./internal/release -notices\n\n")
	for _, m := range modules {
		fmt.Fprintf(&b, "  %-60s %s\n", m.title(), cmp.Or(strings.Join(m.ids(), ", "), "see below"))
	}
	var texts []string
	holders := make(map[string]string) // modules by text: many have the same
	for _, m := range modules {
		for _, name := range slices.Sorted(maps.Keys(m.texts)) {
			text := strings.TrimSpace(m.texts[name])
			if holders[text] == "" {
				texts = append(texts, text)
			}
			holders[text] += m.title() + ": " + name + "\n"
		}
	}
	for _, text := range texts {
		fmt.Fprintf(&b, "\n%s\n%s\n%s\n", strings.Repeat("=", 80), holders[text], text)
	}
	return b.String(), nil
}

func (m licensed) title() string {
	if m.version == "" {
		return "The Go standard library"
	}
	return m.path + " " + m.version
}

func writeNotices(root string) error {
	text, err := notices(root)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, noticesFile), []byte(text), 0o644)
}

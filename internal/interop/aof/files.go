// Package aof reads Redis and Valkey persistence files: an RDB dump, an append-only file with an optional RDB preamble,
// or a multi-part AOF directory with its manifest. Replay executes the commands in these files to reconstruct the final
// keyspace.
package aof

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/internal/redis/words"
)

const manifestSuffix = ".manifest"

// Files returns the files to read for path, in order. path may name a single file, a manifest or a directory containing
// one manifest.
func Files(path string) ([]string, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case info.IsDir():
		if path, err = manifestIn(path); err != nil {
			return nil, err
		}
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s can't be read twice: save it as a file first", path)
	case !strings.HasSuffix(path, manifestSuffix):
		return []string{path}, nil
	}
	return listedIn(path)
}

func manifestIn(dir string) (string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	var found []string
	for _, e := range entries {
		// Skip Redis's temporary manifests (temp-*) and the dot files in which macOS stores attributes.
		if name := e.Name(); strings.HasSuffix(name, manifestSuffix) && !strings.HasPrefix(name, "temp-") &&
			name[0] != '.' {
			found = append(found, name)
		}
	}
	switch len(found) {
	case 0:
		return "", fmt.Errorf("%s has no manifest: name a file, such as dump.rdb, or the directory appendonlydir", dir)
	case 1:
		return filepath.Join(dir, found[0]), nil
	}
	return "", fmt.Errorf("%s has several manifests: name one of %s", dir, strings.Join(found, ", "))
}

// listedIn returns a manifest's base file and incremental files. History files are skipped, since the base supersedes
// them.
func listedIn(manifest string) ([]string, error) {
	text, err := os.ReadFile(manifest)
	if err != nil {
		return nil, err
	}
	var base, additions []string
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}
		name, kind := manifestLine(line)
		path := filepath.Join(filepath.Dir(manifest), name)
		switch {
		case name != filepath.Base(name), !slices.Contains([]string{"b", "i", "h"}, kind), kind == "b" && base != nil:
			return nil, fmt.Errorf("%s: line %d is damaged", manifest, i+1)
		case kind == "b":
			base = []string{path}
		case kind == "i":
			additions = append(additions, path)
		}
	}
	if base == nil && additions == nil {
		return nil, fmt.Errorf("%s names no files", manifest)
	}
	return append(base, additions...), nil
}

// manifestLine returns the file name and type from a manifest line, or "" for either if absent. A line consists of
// key-value pairs, and later Redis versions may add keys.
func manifestLine(line string) (name, kind string) {
	pairs, _ := words.Split([]byte(line))
	for ; len(pairs) >= 2; pairs = pairs[2:] {
		switch strings.ToLower(string(pairs[0])) {
		case "file":
			name = string(pairs[1])
		case "type":
			kind = string(pairs[1])
		}
	}
	return name, kind
}

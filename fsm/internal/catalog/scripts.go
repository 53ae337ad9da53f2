package catalog

import (
	"bytes"
	"crypto/sha1"
	"encoding/binary"
	"slices"
	"strings"

	"redoubt/fsm/internal/keyspace"
)

// The rows of scripts:
//
//	sha1, 20 bytes       -> 1 if it was loaded, 0 if it was only run | text
//	'e' | slot, 2 bytes  -> sha1 of a script that was only run
//	'n'                  -> number of scripts that EVAL has added so far | number of scripts
//
// The rows of libraries, whose names consist of letters, digits and _:
//
//	'f' | function in lower case -> name of its library
//	'l' | library                -> names of its functions, each with a line feed | 0 | text
//	'n'                          -> names of all libraries in order, each with a line feed
const (
	ranScript    = 0
	loadedScript = 1

	scriptSHABytes = 20
)

// RanScriptsMax limits the number of scripts cached by EVAL without an explicit load. Beyond the limit, each new script
// replaces the oldest.
const RanScriptsMax = 500

var countKey = []byte{'n'}

// Script returns the text of the script with the given SHA-1. The text must not be changed.
func Script(r Rows, sha []byte) (text []byte, ok bool) {
	if len(sha) != scriptSHABytes {
		return nil, false
	}
	value := scripts(r).get(sha)
	if len(value) == 0 {
		return nil, false
	}
	return value[1:], true
}

// AddScript stores a script. A loaded script stays until SCRIPT FLUSH. Others are replaced: see
// RanScriptsMax.
func AddScript(r Rows, sha, text []byte, loaded bool) {
	before := scripts(r).get(sha)
	if len(before) > 0 && (!loaded || before[0] == loadedScript) {
		return
	}
	ran, count := scriptCounts(r)
	kind := byte(loadedScript)
	if !loaded {
		kind = ranScript
		place := binary.BigEndian.AppendUint16([]byte{'e'}, uint16(ran%RanScriptsMax))
		if old := scripts(r).get(place); old != nil {
			if value := scripts(r).get(old); len(value) > 0 && value[0] == ranScript {
				scripts(r).delete(old)
				count--
			}
		}
		scripts(r).put(place, append([]byte(nil), sha...))
		ran++
	}
	if before == nil {
		count++
	}
	scripts(r).put(sha, append([]byte{kind}, text...))
	scripts(r).put(countKey, binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, ran), count))
}

// scriptCounts returns how many scripts EVAL has added so far, and how many there are.
func scriptCounts(r Rows) (ran, count uint64) {
	b := scripts(r).get(countKey)
	if len(b) != 16 {
		return 0, 0
	}
	return binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
}

// Library returns the text of a library, which must not be changed, and the names of its functions.
func Library(r Rows, name string) (text []byte, functions []string, ok bool) {
	value := libraries(r).get([]byte("l" + name))
	names, text, ok := bytes.Cut(value, []byte{0})
	if !ok {
		return nil, nil, false
	}
	return text, lines(names), true
}

// lines splits a list of names that each end with a line feed.
func lines(names []byte) []string {
	if len(names) == 0 {
		return nil
	}
	return strings.Split(strings.TrimSuffix(string(names), "\n"), "\n")
}

func appendLines(dst []byte, names []string) []byte {
	for _, name := range names {
		dst = append(append(dst, name...), '\n')
	}
	return dst
}

// functionKey returns the key of a function. The case of the name does not matter.
func functionKey(name string) []byte { return []byte("f" + strings.ToLower(name)) }

// LibraryOf returns the name of the library that defines the function, or "" if there is none.
func LibraryOf(r Rows, function []byte) string {
	return string(libraries(r).get(functionKey(string(function))))
}

// Libraries returns the names of all libraries in order.
func Libraries(r Rows) []string { return lines(libraries(r).get(countKey)) }

// SetLibrary stores a library and its functions. Neither may exist.
func SetLibrary(r Rows, name string, text []byte, functions []string) {
	all := append(Libraries(r), name)
	slices.Sort(all)
	libraries(r).put(countKey, appendLines(nil, all))
	value := append(appendLines(nil, functions), 0)
	libraries(r).put([]byte("l"+name), append(value, text...))
	for _, f := range functions {
		libraries(r).put(functionKey(f), []byte(name))
	}
}

// DropLibrary deletes a library and its functions, and reports whether it existed.
func DropLibrary(r Rows, name string) bool {
	_, functions, ok := Library(r, name)
	if !ok {
		return false
	}
	libraries(r).delete([]byte("l" + name))
	for _, f := range functions {
		libraries(r).delete(functionKey(f))
	}
	if all := slices.DeleteFunc(Libraries(r), func(n string) bool { return n == name }); len(all) > 0 {
		libraries(r).put(countKey, appendLines(nil, all))
	} else {
		libraries(r).delete(countKey)
	}
	return true
}

// IsScript reports whether a key in keyspace.ScriptsDB identifies a script.
func IsScript(key []byte) bool { return len(key) == scriptSHABytes }

// IsLibrary reports whether a key in keyspace.LibrariesDB identifies a library.
func IsLibrary(key []byte) bool { return len(key) > 1 && key[0] == 'l' }

// MergeScript adds the row of a script from another shard, and reports whether the row is valid.
func MergeScript(r Rows, sha, value []byte) (valid bool) {
	if len(value) == 0 || !IsScript(sha) || sha1.Sum(value[1:]) != [scriptSHABytes]byte(sha) {
		return false
	}
	AddScript(r, sha, value[1:], value[0] == loadedScript)
	return true
}

// MergeLibrary adds a library row from another shard, unless the library name or any of its function names is taken. It
// reports whether the row is valid.
func MergeLibrary(r Rows, key, value []byte) (valid bool) {
	names, text, found := bytes.Cut(value, []byte{0})
	if !found || !IsLibrary(key) || bytes.ContainsAny(key, "\n") {
		return false
	}
	name, functions := string(key[1:]), lines(names)
	_, _, exists := Library(r, name)
	if !exists && !slices.ContainsFunc(functions, func(f string) bool { return LibraryOf(r, []byte(f)) != "" }) {
		SetLibrary(r, name, text, functions)
	}
	return true
}

func scripts(r Rows) table   { return table{r, keyspace.ScriptsDB} }
func libraries(r Rows) table { return table{r, keyspace.LibrariesDB} }

// Programs holds the numbers of scripts and libraries.
type Programs struct {
	Scripts, Libraries, Functions int64
	ScriptBytes, LibraryBytes     int64 // their part of the data set
}

// CountPrograms returns the numbers of scripts and libraries. It takes copies of their databases, because a lookup may
// release the state's lock.
func CountPrograms(r Rows, scripts, libraries keyspace.Database) Programs {
	_, count := scriptCounts(r)
	p := Programs{
		Scripts:      int64(count),
		Libraries:    int64(len(Libraries(r))),
		ScriptBytes:  scripts.Bytes,
		LibraryBytes: libraries.Bytes,
	}
	if p.Libraries > 0 {
		p.Functions = libraries.Keys - p.Libraries - 1
	}
	return p
}

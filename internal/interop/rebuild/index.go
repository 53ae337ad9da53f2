package rebuild

import (
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Index is a search index definition. It keeps all of the source's options, even those a target may not support, so
// that the target reports them instead of losing them silently.
type Index struct {
	Name string
	// Definition holds the FT.CREATE arguments after the index name, or nil if the index could not be read.
	Definition []string
	Aliases    []string
	Synonyms   map[string][]string // the terms of each group
	// Lost names the index and describes any part of it that the commands cannot recreate. It is normally empty.
	Lost string
}

func (x *Index) addSynonym(term string, groups []string) {
	if x.Synonyms == nil {
		x.Synonyms = map[string][]string{}
	}
	for _, group := range groups {
		x.Synonyms[group] = append(x.Synonyms[group], term)
	}
}

// synonymsPerCall keeps the calls for a large group small.
const synonymsPerCall = 1000

// Commands returns FT.CREATE and the calls for aliases and synonyms, or nothing if the index could not be read.
func (x *Index) Commands() (all [][][]byte) {
	if x.Definition == nil {
		return nil
	}
	add := func(words ...string) {
		args := make([][]byte, len(words))
		for i, word := range words {
			args[i] = []byte(word)
		}
		all = append(all, args)
	}
	add(append([]string{"FT.CREATE", x.Name}, x.Definition...)...)
	for _, alias := range x.Aliases {
		add("FT.ALIASADD", alias, x.Name)
	}
	for _, group := range slices.Sorted(maps.Keys(x.Synonyms)) {
		for terms := range slices.Chunk(x.Synonyms[group], synonymsPerCall) {
			call := words{"FT.SYNUPDATE", x.Name, group}
			call.addIf(strings.EqualFold(terms[0], "SKIPINITIALSCAN"), terms[0]) // one copy is read as the option
			add(append(call, terms...)...)
		}
	}
	return all
}

// words collects the arguments of FT.CREATE.
type words []string

func (w *words) add(more ...string) { *w = append(*w, more...) }

// addIf adds an option if a condition holds.
func (w *words) addIf(holds bool, option ...string) {
	if holds {
		w.add(option...)
	}
}

// addList adds an option, followed by the value count and the values.
func (w *words) addList(option string, values []string) {
	w.add(option, strconv.Itoa(len(values)))
	w.add(values...)
}

// addSource adds an option that names a field of the documents, unless the name is empty. RediSearch 2.0 filled in
// names of its own for the language and the payload, which are omitted, because documents hardly ever have such fields.
func (w *words) addSource(option, name string) {
	w.addIf(name != "" && name != "__language" && name != "__payload", option, name)
}

// addPlace starts a field definition with its identifier and, if different, its name.
func (w *words) addPlace(identifier, name string) {
	w.add(identifier)
	w.addIf(name != identifier, "AS", name)
}

// flagOrder holds the options of fields that have no value, in an order that Redis accepts.
var flagOrder = []string{
	"NOSTEM", "CASESENSITIVE", "WITHSUFFIXTRIE", "INDEXEMPTY", "INDEXMISSING", "SORTABLE", "UNF", "NOINDEX",
}

// addFlags adds the options of a field for which has returns true.
func (w *words) addFlags(has func(flag string) bool) {
	for _, flag := range flagOrder {
		w.addIf(has(flag) && (flag != "UNF" || has("SORTABLE")), flag)
	}
}

package following

import (
	"bytes"
	"slices"
	"strings"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// searchForm describes a search index command in the form that Redis sends to replicas and writes to its files.
type searchForm struct {
	public string
	// exists is a lower-case substring that identifies the resp.CauseExists error.
	exists string
}

// anyError marks the forms that remove something if it exists. They succeed whatever the public command replies.
const anyError = ""

const updateSynonyms = "FT.SYNUPDATE"

var searchForms = map[string]searchForm{
	"FT.CREATE":        {"FT.CREATE", "already exists"},
	"FT._CREATEIFNX":   {"FT.CREATE", "already exists"},
	"FT.ALTER":         {"FT.ALTER", "duplicate field"},
	"FT._ALTERIFNX":    {"FT.ALTER", "duplicate field"},
	"FT.ALIASADD":      {"FT.ALIASADD", "already exists"},
	"FT._ALIASADDIFNX": {"FT.ALIASADD", "already exists"},
	"FT.ALIASUPDATE":   {"FT.ALIASUPDATE", "already exists"},
	updateSynonyms:     {updateSynonyms, "already exists"},
	"FT.ALIASDEL":      {"FT.ALIASDEL", anyError},
	"FT._ALIASDELIFX":  {"FT.ALIASDEL", anyError},
	"FT.DROPINDEX":     {"FT.DROPINDEX", anyError},
	"FT._DROPINDEXIFX": {"FT.DROPINDEX", anyError},
	"FT.DROP":          {"FT.DROPINDEX", anyError},
	"FT._DROPIFX":      {"FT.DROPINDEX", anyError},
}

// searchFormOf finds the form of a call. Redis 8 puts an underscore before the names that are meant for one shard.
func searchFormOf(args [][]byte) (name string, form searchForm, ok bool) {
	bare := bytes.TrimPrefix(args[0], []byte("_"))
	if len(bare) < 3 || !isOption(bare[:3], "FT.") {
		return "", form, false
	}
	for name, form := range searchForms { // at most one matches, so the order does not matter
		if isOption(bare, name) {
			return name, form, true
		}
	}
	return "", form, false
}

// ChangesIndexes reports whether a call that Redis has replicated changes search indexes, their aliases or synonyms.
func ChangesIndexes(args [][]byte) bool {
	_, _, ok := searchFormOf(args)
	return ok
}

// PublicForm translates a replicated command into the equivalent client command. Most commands are returned unchanged.
func PublicForm(args [][]byte) [][]byte {
	name, form, ok := searchFormOf(args)
	if !ok {
		return args
	}
	public := slices.Concat([][]byte{[]byte(form.public)}, args[1:])
	switch {
	case form.public != "FT.DROPINDEX":
	case len(args) == 3 && (isOption(args[2], "_FORCEKEEPDOCS") || isOption(args[2], "KEEPDOCS")):
		return public[:2]
	case len(args) == 2 && !strings.Contains(name, "DROPINDEX"): // the older command deletes the documents by default
		return append(public, []byte("DD"))
	}
	return public
}

// publicFormAt is like PublicForm, but translates only the commands enabled at the given cluster version.
func publicFormAt(version uint32, args [][]byte) [][]byte {
	name, _, ok := searchFormOf(args)
	if !ok || version < gate.Documents || name == updateSynonyms && version < gate.SearchLanguage {
		return args
	}
	return PublicForm(args)
}

// IsHarmless reports whether a failure of a replicated command's PublicForm merely means that there was nothing to do.
func IsHarmless(args [][]byte, failure resp.Reply) bool {
	_, form, ok := searchFormOf(args)
	return ok && (form.exists == anyError || failure.Cause == resp.CauseExists)
}

// DecodeSearchError returns the reply for IsHarmless if only the text of the error is known.
func DecodeSearchError(args [][]byte, text string) resp.Reply {
	_, form, _ := searchFormOf(args)
	if form.exists != anyError && strings.Contains(strings.ToLower(text), form.exists) {
		return resp.NewFailure(resp.CauseExists, text)
	}
	return resp.NewError(text)
}

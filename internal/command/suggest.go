package command

import (
	"math"
	"unicode/utf8"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/suggesttype"
	"redoubt/internal/redis/resp"
)

var suggestCommands = []Spec{
	withDictionary(oneKey(KeyRW|KeyAccess|KeyUpdate), searchSpec("FT.SUGADD", -4, Write|DenyOOM,
		"key string score:double [INCR] [PAYLOAD payload]", "O(log(N)), N suggestions",
		"Adds a suggestion to a dictionary, and returns the size of the dictionary.", cmdAddSuggestion)),
	withDictionary(oneKey(KeyRO|KeyAccess), searchSpec("FT.SUGGET", -3, ReadOnly,
		"key prefix [FUZZY] [WITHSCORES] [WITHPAYLOADS] [TRIM] [MAX max:integer]", "O(N) at most, N matches",
		"Returns the best suggestions that begin with a prefix.", cmdGetSuggestions)),
	withDictionary(oneKey(KeyRW|KeyAccess|KeyUpdate), searchSpec("FT.SUGDEL", 3, Write, "key string",
		"O(log(N)), N suggestions", "Deletes a suggestion.", cmdDeleteSuggestion)),
	withDictionary(oneKey(KeyRO|KeyAccess), searchSpec("FT.SUGLEN", 2, ReadOnly, "key", "O(1)",
		"Returns the number of suggestions in a dictionary.", cmdCountSuggestions)),
}

func withDictionary(key Keys, s Spec) Spec {
	s.Keys = key
	s.Version = gate.SearchLanguage
	return s
}

// lookupDictionary returns the dictionary at a key, or nil if the key has another type.
func lookupDictionary(tx *fsm.Txn, key []byte) *suggesttype.Dictionary {
	row := tx.LookupHeader(key)
	if row != nil && row.Kind != suggesttype.Kind {
		return nil
	}
	return suggesttype.Open(fsm.StoreOf(tx), key, row)
}

func cmdAddSuggestion(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 7 {
		return wrongArity("ft.sugadd")
	}
	weight, isNumber := parseDouble(args[3])
	s := suggesttype.Suggestion{Text: suggesttype.TextOf(args[2]), Weight: float32(weight)}
	increment := false
	for rest := args[4:]; len(rest) > 0; rest = rest[1:] {
		switch {
		case isOption(rest[0], "INCR"):
			increment = true
		case !isOption(rest[0], "PAYLOAD"):
			return resp.NewError("Unknown argument `" + string(clip(rest[0], quotedMax)) + "`")
		case len(rest) == 1:
			return resp.NewError("Invalid payload: Expected an argument, but none provided")
		default:
			s.Payload, rest = rest[1], rest[1:]
		}
	}
	d := lookupDictionary(tx, args[1])
	if d == nil {
		return errWrongType
	}
	// Redis ignores such a text, so a server that the cluster follows may send one.
	if suggesttype.IsTooLong(args[2]) && tx.Version() >= gate.NamedLimits && !tx.Replays() {
		return resp.NewError(suggesttype.ErrTooLong.Error())
	}
	if !isNumber || !d.Add(s, increment) {
		return errorf("invalid score")
	}
	d.Save()
	return resp.NewInt(d.Len())
}

func cmdDeleteSuggestion(tx *fsm.Txn, args [][]byte) resp.Reply {
	d := lookupDictionary(tx, args[1])
	if d == nil {
		return errWrongType
	}
	deleted := int64(0)
	if d.Delete(suggesttype.TextOf(args[2])) {
		deleted = 1
		d.Save()
	}
	if d.Len() == 0 {
		tx.Delete(args[1])
	}
	return resp.NewInt(deleted)
}

func cmdCountSuggestions(tx *fsm.Txn, args [][]byte) resp.Reply {
	if d := lookupDictionary(tx, args[1]); d != nil {
		return resp.NewInt(d.Len())
	}
	return errWrongType
}

// The constants of FT.SUGGET, as in Redis.
const (
	suggestedByDefault    = 5
	suggestPrefixBytesMax = 199
	suggestPrefixRunesMax = 99
	suggestTrimRatio      = 10 // TRIM drops the scores that the best one exceeds by more than this factor
)

type suggestOptions struct {
	fuzzy, withScores, withPayloads, trim bool
	count                                 int64
}

func parseSuggestOptions(rest [][]byte) (o suggestOptions, bad resp.Reply) {
	for o.count = suggestedByDefault; len(rest) > 0; rest = rest[1:] {
		switch option := rest[0]; {
		case isOption(option, "FUZZY"):
			o.fuzzy = true
		case isOption(option, "WITHSCORES"):
			o.withScores = true
		case isOption(option, "WITHPAYLOADS"):
			o.withPayloads = true
		case isOption(option, "TRIM"):
			o.trim = true
		case isOption(option, "OPTIMIZE"): // it has no effect in Redis either
		case !isOption(option, "MAX"):
			return o, resp.NewError("Unrecognized argument: " + string(clip(option, quotedMax)))
		case len(rest) == 1:
			return o, resp.NewError("MAX: Expected an argument, but none provided")
		default:
			n, ok := parseDouble(rest[1])
			if !ok {
				return o, resp.NewError("MAX: Could not convert argument to expected type")
			}
			if n < 1 || n > math.MaxUint32 {
				return o, resp.NewError("MAX: Value is outside acceptable bounds")
			}
			o.count, rest = int64(n), rest[1:]
		}
	}
	return o, resp.Reply{}
}

func cmdGetSuggestions(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 10 {
		return wrongArity("ft.sugget")
	}
	o, bad := parseSuggestOptions(args[3:])
	d := lookupDictionary(tx, args[1])
	switch {
	case len(args[2]) > suggestPrefixBytesMax:
		return withLimit(tx, resp.NewError("Invalid query length"), "at most %d bytes", suggestPrefixBytesMax)
	case bad.IsError():
		return bad
	case d == nil:
		return errWrongType
	case utf8.RuneCount(args[2]) > suggestPrefixRunesMax:
		return withLimit(tx, resp.NewError("Invalid query"), "at most %d characters", suggestPrefixRunesMax)
	}
	list := tx.NewList()
	found := d.Complete(suggesttype.TextOf(args[2]), o.fuzzy, o.count)
	for _, c := range found {
		if best := found[0].Score; o.trim && best > 0 && c.Score < best/suggestTrimRatio {
			break
		}
		list.Add(resp.NewBulkString(c.Text))
		if o.withScores {
			list.Add(resp.NewDouble(float64(c.Score)))
		}
		if o.withPayloads && len(c.Payload) > 0 {
			list.Add(resp.NewBulk(c.Payload))
		} else if o.withPayloads {
			list.Add(resp.Nil)
		}
	}
	return list.Reply(resp.Array)
}

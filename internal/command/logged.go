package command

import (
	"bytes"
	"iter"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command/following"
)

// This file interprets logged calls for the tools that search a log.

// ClientCalls yields the client-level calls in a logged call: the call itself, the call it wraps, or the commands
// received from a followed server. A key from a full sync is yielded as a RESTORE without a value.
func (t *Table) ClientCalls(logged fsm.Call) iter.Seq[fsm.Call] {
	return func(yield func(fsm.Call) bool) {
		spec := t.Find(logged.Args)
		switch {
		case len(logged.Args) == 0:
		case spec == nil || !spec.arityFits(len(logged.Args)):
			yield(logged)
		case spec.Name == "LINEUP": // it does not execute the call that it wraps
		case spec.Name == following.StepsCommand:
			for s, rest, ok := following.NextStep(logged.Args[4:]); ok; s, rest, ok = following.NextStep(rest) {
				if s.Kind == following.StepKey || s.Kind == following.StepNewKey {
					s.Kind, s.Args = following.StepCommand, [][]byte{[]byte("RESTORE"), s.Args[0]}
				}
				if s.Kind == following.StepCommand && !yield(fsm.Call{DB: s.DB, Args: s.Args}) {
					return
				}
			}
		case spec.Wrapped != nil && len(logged.Args) > spec.wrappedAt:
			yield(fsm.Call{DB: logged.DB, Args: logged.Args[spec.wrappedAt:]})
		default:
			yield(logged)
		}
	}
}

// MayChange reports whether a call names a key, or replaces whole databases. All arguments of an unknown command count
// as keys.
func (t *Table) MayChange(args [][]byte, key []byte) bool {
	isKey := func(arg []byte) bool { return bytes.Equal(arg, key) }
	spec := t.Find(args)
	if spec == nil || !spec.arityFits(len(args)) {
		return slices.ContainsFunc(args[1:], isKey)
	}
	switch spec.Name {
	case "FLUSHALL", "FLUSHDB", "SWAPDB":
		return true
	case "COMMITDRAFT":
		return slices.ContainsFunc(fsm.DraftKeys(args[2]), isKey)
	case "EVICT", "MIGRATEDEL": // each key is followed by its version
		for pair := range slices.Chunk(args[1:], 2) {
			if isKey(pair[0]) {
				return true
			}
		}
	}
	return slices.ContainsFunc(args[1:], isKey) &&
		slices.ContainsFunc(spec.CallKeys(args), func(k Key) bool { return isKey(args[k.Index]) })
}

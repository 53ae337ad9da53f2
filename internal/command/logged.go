package command

import (
	"bytes"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command/following"
)

// This file interprets logged calls for the tools that search a log.

// EachClientCall calls fn for the client-level calls in a proposal: each logged call itself, the call that it wraps, or
// the commands received from a followed server. A key from a full sync appears as a RESTORE without a value. An error
// from fn ends the iteration.
func (t *Table) EachClientCall(payload []byte, fn func(fsm.Call) error) error {
	return fsm.EachCall(payload, func(logged fsm.Call) error {
		spec := t.Find(logged.Args)
		switch {
		case len(logged.Args) == 0:
			return nil
		case spec == nil || !spec.arityFits(len(logged.Args)):
			return fn(logged)
		case spec.Name == "LINEUP": // it does not execute the call that it wraps
			return nil
		case spec.Name == following.StepsCommand:
			return eachFollowedCall(logged.Args[4:], fn)
		case spec.Wrapped != nil && len(logged.Args) > spec.wrappedAt:
			return fn(fsm.Call{DB: logged.DB, Args: logged.Args[spec.wrappedAt:]})
		}
		return fn(logged)
	})
}

func eachFollowedCall(steps [][]byte, fn func(fsm.Call) error) (err error) {
	for s, rest, ok := following.NextStep(steps); ok && err == nil; s, rest, ok = following.NextStep(rest) {
		switch s.Kind {
		case following.StepKey, following.StepNewKey:
			err = fn(fsm.Call{DB: s.DB, Args: [][]byte{[]byte("RESTORE"), s.Args[0]}})
		case following.StepCommand:
			err = fn(fsm.Call{DB: s.DB, Args: s.Args})
		}
	}
	return err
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

package command

import (
	"bytes"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/script"
)

// With --cluster-face, a node enforces Redis Cluster's restrictions (see fsm.Request.Clustered). The server checks that
// a call's keys share a slot. This file implements the restrictions that depend on scripts or options, which can only
// be checked during execution.

var (
	errScriptNoCluster = resp.NewError("ERR Can not run script on cluster, 'no-cluster' flag is set.")
	errScriptSlots     = resp.NewError("ERR Script attempted to access keys that do not hash to the same slot")
)

// ErrOneDatabase is the error for a database other than 0.
var ErrOneDatabase = NotInCluster("SELECT is").WithCause(resp.CauseOneDatabase)

// NotInCluster returns the error for something that a Redis Cluster does not do, such as "MOVE is".
func NotInCluster(subject string) resp.Reply {
	return errorf("%s not allowed in cluster mode", subject)
}

// scriptSlot is the slot to which a script is confined: that of its declared keys, or else of the first key that it
// uses.
type scriptSlot struct {
	slot  uint16
	known bool
}

func slotOfKeys(keys [][]byte) scriptSlot {
	if len(keys) == 0 {
		return scriptSlot{}
	}
	return scriptSlot{fsm.Slot(keys[0]), true}
}

// checkSlot returns an error if a command called by a script spans slots or leaves the script's slot.
func (c *scriptCall) checkSlot(spec *Spec, args [][]byte) resp.Reply {
	slot, keyed, same := spec.CallSlot(args)
	switch {
	case !same:
		return errorf("Command '%s' in script attempted to access keys that don't hash to the same slot", spec.fullName)
	case !keyed || c.flags&(script.Compat|script.AllowCrossSlotKeys) != 0:
	case !c.slot.known:
		c.slot = scriptSlot{slot, true}
	case c.slot.slot != slot:
		return errScriptSlots
	}
	return resp.Reply{}
}

// checkPattern returns an error if a BY or GET pattern could produce keys outside the sorted key's place (its slot, or
// the home shard).
func (l sortLimits) checkPattern(option string, pattern, key []byte) resp.Reply {
	own := slots.Home
	if l.placement.Spreads(l.db, key) {
		own = fsm.Slot(key)
	}
	if place, ok := patternPlace(l.placement, l.db, pattern); ok && place == own {
		return resp.Reply{}
	}
	return errorf("%s option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots.",
		option)
}

// wildcards are the glob metacharacters.
const wildcards = `*?[\`

// slotPart returns the prefix of a pattern that determines its keys' slot: everything through the hash tag, or the
// whole pattern if there is none. ok is false if the prefix contains a wildcard.
func slotPart(pattern []byte) (fixed []byte, ok bool) {
	fixed = pattern
	if open := bytes.IndexByte(pattern, '{'); open >= 0 {
		if length := bytes.IndexByte(pattern[open:], '}'); length > 1 {
			fixed = pattern[:open+length+1]
		}
	}
	return fixed, !bytes.ContainsAny(fixed, wildcards)
}

package command

import (
	"bytes"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
)

// Under a SHARD SPREAD rule, each call from a standalone client must stay within one place: a single slot, or the home
// keys. The check depends only on the rule and not on the current slot assignment, so an application that works with
// one shard also works with many.

var (
	errScriptPlace = resp.NewError("ERR Script attempted to access a non local key in a cluster node: " +
		"a script may use either home keys, or spread keys in the slot of its declared keys")
	errScriptTrial = resp.NewError("ERR Script attempted to access a non local key in a cluster node: " +
		"the key is not in the slot of the declared keys")
	errScriptWalks = resp.NewError("CROSSSLOT A script cannot walk, count or flush keys that are spread over shards")
	errScriptHome  = resp.NewError("ERR The script of a Cluster client cannot use keys that stay at the home")
	errSwapSpread  = resp.NewError("ERR a database with spread keys cannot be swapped: see SHARD SPREAD")
	errIndexSpread = resp.NewError("ERR an index cannot cover spread keys: give it a PREFIX that stays at the home")
	errScanHome    = resp.NewError("ERR CLUSTERSCAN would miss the keys that stay at the home: use SCAN")
)

// needsHome reports whether a call that declares no keys must run on the home shard.
func (s *Spec) needsHome(tx *fsm.Txn) bool {
	if tx.Placement() == nil {
		return false
	}
	usesIndexes := s.Category == CategorySearch && len(s.Keys) == 0
	return usesIndexes || (s.Flags&RunsScript != 0 || s.Name == "SWAPDB") && !tx.Clustered()
}

// changesPlace reports whether the key from, in the current database, and the key to, in db, belong to different
// places.
func changesPlace(tx *fsm.Txn, from []byte, db int, to []byte) bool {
	return tx.Placement() != nil && tx.Place(tx.DB(), from) != tx.Place(db, to)
}

// patternPlace returns the place shared by all keys that match a pattern. ok is false if they may span places.
func patternPlace(p *slots.Placement, db int, pattern []byte) (place uint16, ok bool) {
	prefix := pattern
	if i := bytes.IndexAny(pattern, wildcards); i >= 0 {
		prefix = pattern[:i]
	}
	if !p.Overlaps(db, prefix) {
		return slots.Home, true
	}
	fixed, ok := slotPart(pattern)
	return fsm.Slot(fixed), ok && p.Spreads(db, prefix)
}

var matchAll = []byte("*")

// WalkPlace is like CallPlace, for commands such as KEYS and FLUSHDB that access keys without naming them.
func (s *Spec) WalkPlace(p *slots.Placement, db int, args [][]byte) (place uint16, walks, same bool) {
	pattern := matchAll
	switch s.Name {
	case "DBSIZE", "RANDOMKEY", "FLUSHDB":
	case "FLUSHALL":
		db = p.Database()
	case "KEYS":
		pattern = args[1]
	case "SCAN":
		for i := 2; i+1 < len(args); i += 2 {
			if isOption(args[i], "MATCH") {
				pattern = args[i+1]
			}
		}
	default:
		return 0, false, true
	}
	place, same = patternPlace(p, db, pattern)
	return place, true, same
}

// checkPlace reports whether a command stays within its script's place. Sharding must be enabled. The script can catch
// only errScriptPlace, which is independent of the slot assignment; any other rejection aborts it and rolls it back.
func (c *scriptCall) checkPlace(spec *Spec, args [][]byte) bool {
	spec, args = spec.Unwrap(args)
	if spec == nil || !spec.arityFits(len(args)) || c.tx.Version() < gate.Placement { // a wrapper reports bad calls
		return true
	}
	bad, catchable := c.placeError(spec, args)
	if bad.IsError() && (!catchable || c.tx.Version() < gate.CaughtRefusals) {
		c.calling = true // so that guarded passes the refusal on
		c.tx.Refuse(bad)
	}
	return !bad.IsError()
}

// decodeUncaught reports whether a script has ended with errScriptPlace. Lua passes errors on as text.
func decodeUncaught(reply *resp.Reply) bool {
	return reply.IsError() && strings.Contains(reply.Text, errScriptPlace.Text)
}

func (c *scriptCall) placeError(spec *Spec, args [][]byte) (bad resp.Reply, catchable bool) {
	tx := c.tx
	p := tx.Placement()
	place, walks, same := spec.WalkPlace(p, tx.DB(), args)
	if p == nil && c.failsTrial(spec, args) {
		return errScriptTrial, false
	}
	if p == nil { // without a rule, scripts may do whatever this shard answers correctly
		o := tx.Ownership()
		partial := walks && (o.Hides(place) || !same && !o.Served.Covers(slots.All))
		return unless(!partial || tx.SpeaksCluster(), errScriptWalks), false
	}
	keyed := true
	if spec.needsHome(tx) {
		place = slots.Home
	} else if !walks {
		place, keyed, same = spec.CallPlace(p, tx.DB(), args)
	}
	switch {
	case tx.Clustered(): // checkSlot has the rules of Redis Cluster, which knows no home keys
		mixed := !same && (p.HasHomeKeys(tx.DB()) || spec.Name == "FLUSHALL")
		return unless(place != slots.Home && !mixed, errScriptHome), false
	case walks && !same:
		return errScriptWalks, false
	}
	return unless(same && (!keyed || place == c.slot.slot), errScriptPlace), true
}

// failsTrial reports whether a standalone client's script leaves the slot of its declared keys while a single shard
// owns all slots. Operators test their applications in that configuration, so the script should fail then rather than
// after slots have moved.
func (c *scriptCall) failsTrial(spec *Spec, args [][]byte) bool {
	if !c.slot.known || c.tx.SpeaksCluster() {
		return false
	}
	slot, keyed, _ := spec.CallSlot(args)
	return keyed && slot != c.slot.slot && c.tx.Ownership().Served.Len() == slots.Count
}

// placeOfScript returns the place to which a rule confines a script with these declared keys.
func placeOfScript(tx *fsm.Txn, keys [][]byte) scriptSlot {
	if len(keys) == 0 {
		return scriptSlot{slots.Home, true}
	}
	return scriptSlot{tx.Place(tx.DB(), keys[0]), true}
}

package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/slots"
)

// Keys describes which arguments of a command are keys.
type Keys []KeySpec

// KeySpec describes a range of arguments that are keys, as Redis's key specifications do. The names of the
// fields are part of Table.Fingerprint, which nodes compare: they must not change.
type KeySpec struct {
	Flags KeyFlags
	// First is the index of the first key; the command's name has index 0.
	First int
	// Last is the index of the last key, counted from First or, if it is negative, from the end of the call:
	// -1 is the last argument.
	Last int
	Step int // distance from one key to the next
	// Limit, when Last is -1, restricts the keys to the first 1/Limit of the remaining arguments. 0 means no limit.
	Limit int
	// KeyNum is the index of the numkeys argument, which overrides Last, or 0 if there is none.
	KeyNum int
	// Keyword is an upper-case token that precedes the first key. The search for it starts at First, and runs backwards
	// if First is negative. A call without the keyword has no keys in this range.
	Keyword string
	// Unknown is set if key positions cannot be described to clients. Spec.KeysOf locates them instead.
	Unknown bool
	Notes   string
}

// KeyFlags say what a command does with a key.
type KeyFlags uint16

// Redis's flags: the first four say what happens to the value as a whole, the next four what happens to the
// user's data in it.
const (
	KeyRO     KeyFlags = 1 << iota // only read
	KeyRW                          // read and written
	KeyOW                          // overwritten, whatever it was
	KeyRM                          // removed
	KeyAccess                      // data is returned or copied
	KeyUpdate
	KeyInsert
	KeyDelete
	NotKey        // a channel or a cursor, which has a hash slot like a key
	KeyIncomplete // there may be further keys
	KeyVariable   // the flags depend on the arguments
)

var keyFlagNames = []string{
	"RO", "RW", "OW", "RM", "access", "update", "insert", "delete", "not_key",
	"incomplete", "variable_flags",
}

// Names returns Redis's names of the flags.
func (f KeyFlags) Names() []string { return names(uint32(f), keyFlagNames) }

// oneKey indicates that the first argument is the only key.
func oneKey(flags KeyFlags) Keys { return Keys{{Flags: flags, First: 1, Last: 0, Step: 1}} }

// allKeys indicates that all arguments are keys or, with step 2, every other one.
func allKeys(flags KeyFlags, step int) Keys {
	return Keys{{Flags: flags, First: 1, Last: -1, Step: step}}
}

// countedKeys indicates that the argument with the index numKeys is the number of keys, which follow it.
func countedKeys(numKeys int, flags KeyFlags) Keys {
	return Keys{{Flags: flags, First: numKeys + 1, Step: 1, KeyNum: numKeys}}
}

// twoKeys indicates that the first two arguments are keys, such as a source and a destination.
func twoKeys(from, to KeyFlags) Keys {
	return Keys{{Flags: from, First: 1, Step: 1}, {Flags: to, First: 2, Step: 1}}
}

// legacyRange describes the keys by one range, as old clients expect: first index, last index (a negative one
// counts from the end) and step. movable says that there are keys outside the range.
func (k Keys) legacyRange() (legacy [3]int64, movable bool) {
	single := len(k) == 1
	for _, spec := range k {
		first, last := int64(spec.First), int64(spec.Last)
		if last >= 0 {
			last += first
		}
		gap := legacy[0] != 0 && legacy[1] != first-1
		if spec.Unknown || spec.Keyword != "" || spec.KeyNum > 0 || !single && (spec.Step != 1 || gap) {
			movable = true
			continue
		}
		movable = movable || spec.Flags&KeyIncomplete != 0
		if legacy[0] == 0 {
			legacy[0] = first
		}
		legacy[1], legacy[2] = last, int64(spec.Step)
	}
	return legacy, movable
}

// validate finds contradictions inside a key spec.
func (k *KeySpec) validate() bool {
	if k.Unknown {
		return k.First == 0 && k.Step == 0
	}
	return k.Step > 0 && (k.First > 0 || k.Keyword != "" && k.First < 0) && k.KeyNum < max(k.First, 1)
}

// hidden reports whether KeysOf is needed to find all keys.
func (k *KeySpec) hidden() bool { return k.Unknown || k.Flags&KeyIncomplete != 0 }

// Key is the index of a key in a call, and what the call does with it.
type Key struct {
	Index int
	Flags KeyFlags
}

// bounds returns the indexes of the first and the last key of the range in a call. first > last means that there are
// none. ok is false for arguments that the command would reject.
func (k *KeySpec) bounds(args [][]byte) (first, last int, ok bool) {
	first = k.First
	if k.Keyword != "" {
		first = k.afterKeyword(args)
		if first == 0 {
			return 1, 0, true
		}
	}
	switch {
	case k.KeyNum == 0 && first >= len(args): // an optional argument of a custom command
		return 1, 0, true
	case k.KeyNum > 0:
		n, ok := parseInt(args[k.KeyNum])
		if !ok || n < 1 || n > math.MaxInt32 {
			return 0, 0, false
		}
		last = first + (int(n)-1)*k.Step
	case k.Limit > 0:
		last = first + (len(args)-first)/k.Limit - 1
	case k.Last < 0:
		last = len(args) + k.Last
	default:
		last = first + k.Last
	}
	return first, last, last < len(args) && last >= first
}

// afterKeyword returns the index after the keyword, or 0 if there is none. The last argument is never the
// keyword.
func (k *KeySpec) afterKeyword(args [][]byte) int {
	from := k.First
	to := len(args) - 1
	step := 1
	if from < 0 {
		from = len(args) + from
		to = 1
		step = -1
	}
	for i := from; i*step < to*step && i > 0; i += step {
		if isOption(args[i], k.Keyword) {
			return i + 1
		}
	}
	return 0
}

// CallKeys returns the keys of a call with valid arity. It returns none if the command would reject the arguments.
func (s *Spec) CallKeys(args [][]byte) []Key {
	if s.KeysOf != nil {
		return s.KeysOf(args)
	}
	return s.Keys.of(args)
}

// of returns the keys of a call, or none for arguments that the command would reject.
func (k Keys) of(args [][]byte) (keys []Key) {
	for i := range k {
		first, last, ok := k[i].bounds(args)
		if !ok {
			return nil
		}
		for at := first; at <= last; at += k[i].Step {
			keys = append(keys, Key{Index: at, Flags: k[i].Flags})
		}
	}
	return keys
}

// CallSlot returns the hash slot of the keys of a call. keyed is false if there are no keys, or if the command would
// reject the arguments. same is false if the keys are in several slots. It does not allocate, for most commands.
func (s *Spec) CallSlot(args [][]byte) (slot uint16, keyed, same bool) {
	return s.CallPlace(nil, 0, args)
}

// CallPlace is CallSlot for a call in a database, but returns slots.Home for keys that are not spread.
func (s *Spec) CallPlace(p *slots.Placement, db int, args [][]byte) (slot uint16, keyed, same bool) {
	if s.anySlot != nil && s.anySlot(args) {
		return 0, false, true
	}
	same = true
	add := func(key []byte) {
		own := slots.Home
		if s.Flags&PubSub != 0 || s.anySlot != nil || p.Spreads(db, key) { // channels and cursors are not keys
			own = fsm.Slot(key)
		}
		if !keyed {
			slot, keyed = own, true
		}
		same = same && own == slot
	}
	if s.KeysOf != nil && s.Flags&MovableKeys != 0 {
		for _, key := range s.KeysOf(args) {
			add(args[key.Index])
		}
		return slot, keyed, same
	}
	for i := range s.Keys {
		k := &s.Keys[i]
		first, last, ok := k.bounds(args)
		if !ok {
			return 0, false, true
		}
		for at := first; at <= last; at += k.Step {
			add(args[at])
		}
	}
	return slot, keyed, same
}

// keysOfVersion1 returns the KeysOf of cluster version 1. The calls of scripts are checked while the log is applied, so
// all nodes must find the same keys, even wrong ones, until the cluster has been upgraded.
func (s *Spec) keysOfVersion1() func(args [][]byte) []Key {
	switch s.Name {
	case "SORT":
		return sortKeysOfRedis
	case "GEORADIUS", "GEORADIUSBYMEMBER", "XREAD", "XREADGROUP":
		return nil
	}
	if s.KeysOf != nil || s.Keys == nil {
		return s.KeysOf
	}
	return func(args [][]byte) []Key {
		for _, k := range s.Keys {
			first := k.First
			if k.Keyword != "" {
				first = k.afterKeyword(args)
			}
			if first >= len(args) {
				return nil // an optional key that is missing hides the others
			}
		}
		return s.Keys.of(args)
	}
}

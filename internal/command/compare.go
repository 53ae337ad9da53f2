package command

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"

	"github.com/zeebo/xxh3"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var compareCommands = []Spec{
	{
		Name:       "DELEX",
		Arity:      -2,
		Syntax:     "key [condition: IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest]",
		Flags:      Write | Fast,
		Keys:       Keys{{Flags: KeyRW | KeyDelete | KeyVariable, First: 1, Step: 1}},
		Category:   CategoryString,
		Since:      "8.4.0",
		Complexity: "O(1) for IFEQ and IFNE, O(N) for IFDEQ and IFDNE, N bytes of the string",
		Summary: "Deletes a key, with a condition (IFEQ, IFNE) on the string at it or (IFDEQ, IFDNE) on the " +
			"digest of that.",
		Run:    cmdDelEx,
		KeysOf: keysOfDELEX,
		Origin: LaterRedis,
	},
	{
		Name:       "DELIFEQ",
		Arity:      3,
		Syntax:     "key value",
		Flags:      Write | Fast,
		Keys:       oneKey(KeyRM | KeyDelete),
		Category:   CategoryString,
		Since:      "9.0.0",
		Complexity: "O(1)",
		Summary:    "Deletes a key only when it has this string.",
		Run:        cmdDelIfEq,
		Origin:     OtherServer,
		Differs:    "From Valkey 9.0.",
	},
	{
		Name:       "DIGEST",
		Arity:      2,
		Syntax:     "key",
		Flags:      ReadOnly | Fast,
		Keys:       oneKey(KeyRO | KeyAccess),
		Category:   CategoryString,
		Since:      "8.4.0",
		Complexity: "O(N), N bytes of the string",
		Summary:    "Returns the XXH3 hash of the string at a key, as 16 hexadecimal digits.",
		Run:        onKey(anyString, cmdDigest),
		Origin:     LaterRedis,
	},
	{
		Name:          "VERSION",
		Arity:         -2,
		Syntax:        "key [IFEQ value]",
		Flags:         ReadOnly | Fast,
		Keys:          oneKey(KeyRO),
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "0.4.0",
		Complexity:    "O(1)",
		Summary: "Returns the key's version, which increases with every change and can serve as a fencing token. " +
			"Returns null if the key is missing or IFEQ does not match.",
		Run:    cmdVersion,
		Origin: RedoubtOnly,
	},
}

// condition is an option of SET or DELEX that compares the string at the key, such as IFEQ. The zero value
// always holds.
type condition struct {
	given, negated, digest bool
	operand                []byte
}

// takeCondition parses the condition at the start of args, if there is one.
func takeCondition(args [][]byte) (c condition, ok bool) {
	if len(args) < 2 {
		return c, false
	}
	switch {
	case isOption(args[0], "IFEQ"):
	case isOption(args[0], "IFNE"):
		c.negated = true
	case isOption(args[0], "IFDEQ"):
		c.digest = true
	case isOption(args[0], "IFDNE"):
		c.negated = true
		c.digest = true
	default:
		return c, false
	}
	c.given, c.operand = true, args[1]
	return c, true
}

// toCompare prepares a row for condition.holds and digestOf. From gate.ProportionalCost on, both accept a string in any
// representation and read only as much of it as they need.
func toCompare(tx *fsm.Txn, key []byte, row *fsm.Row) (*fsm.Row, resp.Reply) {
	if tx.Version() >= gate.ProportionalCost {
		return row, resp.Reply{}
	}
	return whole(tx, key, row)
}

func isString(row *fsm.Row) bool { return row.Kind == fsm.String || row.Kind == fsm.LongString }

// holds reports whether the condition holds for a row, which is nil if there is no such key. The reply is the error if
// the value cannot be compared, and the zero Reply otherwise.
func (c *condition) holds(tx *fsm.Txn, key []byte, row *fsm.Row) (bool, resp.Reply) {
	switch {
	case !c.given:
		return true, resp.Reply{}
	case row == nil: // not equal to any string
		return c.negated, resp.Reply{}
	case !isString(row):
		return false, errWrongType
	case !c.digest:
		return isEqual(tx.LongString(key, row), c.operand) != c.negated, resp.Reply{}
	case len(c.operand) != digestDigits:
		return false, errDigest
	}
	return bytes.EqualFold(digestOf(tx, key, row), c.operand) != c.negated, resp.Reply{}
}

// isEqual compares a string with a text.
func isEqual(s *fsm.LongStringValue, text []byte) bool {
	equal := s.Len() == int64(len(text))
	if equal {
		s.Each(0, s.Len(), func(part []byte) bool {
			text, equal = bytes.CutPrefix(text, part)
			return equal
		})
	}
	return equal
}

const digestDigits = 16

var (
	errDigest        = resp.NewError("ERR digest must be exactly 16 hexadecimal characters")
	errConditionType = resp.NewError("ERR Key should be of string type if conditions are specified")
	errConditionName = resp.NewError("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
)

// digestOf returns the XXH3 hash of the string in a row, in hexadecimal digits.
func digestOf(tx *fsm.Txn, key []byte, row *fsm.Row) []byte {
	if tx.Version() >= gate.ProportionalCost {
		tx.AddByteCost(stringLen(tx, row))
	}
	var sum uint64
	if row.Kind == fsm.String {
		sum = xxh3.Hash(row.Value)
	} else {
		s := tx.LongString(key, row)
		hash := xxh3.New()
		s.Each(0, s.Len(), func(part []byte) bool {
			_, _ = hash.Write(part) // never fails
			return true
		})
		sum = hash.Sum64()
	}
	return hex.AppendEncode(nil, binary.BigEndian.AppendUint64(nil, sum))
}

// keysOfDELEX returns the key of a DELEX call, which is read only with a condition.
func keysOfDELEX(args [][]byte) []Key {
	if len(args) == 2 {
		return []Key{{Index: 1, Flags: KeyRM | KeyDelete}}
	}
	return []Key{{Index: 1, Flags: KeyRW | KeyDelete}}
}

func cmdDelEx(tx *fsm.Txn, args [][]byte) resp.Reply {
	switch {
	case len(args) == 2:
		return cmdDel(tx, args)
	case len(args) != 4:
		return wrongArity("delex")
	}
	row := tx.Lookup(args[1])
	if row == nil {
		return resp.NewInt(0)
	}
	row, bad := toCompare(tx, args[1], row)
	switch {
	case bad.IsError():
		return bad
	case !isString(row):
		return errConditionType
	}
	c, ok := takeCondition(args[2:])
	if !ok {
		return errConditionName
	}
	return deleteIf(tx, args[1], row, &c)
}

func cmdDelIfEq(tx *fsm.Txn, args [][]byte) resp.Reply {
	row, bad := toCompare(tx, args[1], tx.LookupLazy(args[1]))
	switch {
	case bad.IsError():
		return bad
	case row == nil:
		return resp.NewInt(0)
	}
	return deleteIf(tx, args[1], row, &condition{given: true, operand: args[2]})
}

// deleteIf deletes an existing key if the condition holds.
func deleteIf(tx *fsm.Txn, key []byte, row *fsm.Row, c *condition) resp.Reply {
	holds, bad := c.holds(tx, key, row)
	switch {
	case bad.IsError():
		return bad
	case !holds:
		return resp.NewInt(0)
	}
	return cmdDel(tx, [][]byte{nil, key})
}

func cmdDigest(tx *fsm.Txn, args [][]byte, row *fsm.Row) resp.Reply {
	if row == nil {
		return resp.Nil
	}
	row, bad := toCompare(tx, args[1], row)
	if bad.IsError() {
		return bad
	}
	return resp.NewBulk(digestOf(tx, args[1], row))
}

func cmdVersion(tx *fsm.Txn, args [][]byte) resp.Reply {
	c, lookup := condition{}, tx.Peek
	if len(args) > 2 {
		if len(args) != 4 || !isOption(args[2], "IFEQ") {
			return errSyntax
		}
		c.given = true
		c.operand = args[3]
		lookup = tx.LookupLazy
	}
	row := lookup(args[1])
	holds, bad := row != nil, resp.Reply{}
	if holds && c.given {
		row, bad = toCompare(tx, args[1], row)
		if !bad.IsError() {
			holds, bad = c.holds(tx, args[1], row)
		}
	}
	switch {
	case bad.IsError():
		return bad
	case !holds:
		return resp.Nil
	}
	return resp.NewInt(int64(tx.VersionOf(row)))
}

package command

import (
	"bytes"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
)

var scanCommands = []Spec{
	{
		Name:          "KEYS",
		Arity:         2,
		Syntax:        "pattern",
		Flags:         ReadOnly | Scan,
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace | ACLDangerous,
		Since:         "1.0.0",
		Complexity:    "O(N), N keys of the database",
		Tips:          []string{"request_policy:all_shards", "nondeterministic_output_order"},
		Summary:       "Returns all keys that match a pattern.",
		Run:           cmdKeys,
	},
	{
		Name:          "SCAN",
		Arity:         -2,
		Syntax:        "cursor [MATCH pattern] [COUNT count] [TYPE type]",
		Flags:         ReadOnly | Scan,
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "2.8.0",
		Complexity:    "O(1) a call, O(N) for all, N keys of the database",
		Tips: []string{
			"nondeterministic_output", "request_policy:special",
			"response_policy:special",
		},
		Summary: "Returns some keys, and the cursor to get the next ones with.",
		Run:     cmdScan,
		Differs: "Cursors stay valid on all nodes, and no key is returned twice.",
	},
	clusterScanSpec,
	{
		Name:          "RANDOMKEY",
		Arity:         1,
		Flags:         ReadOnly,
		Category:      CategoryGeneric,
		ACLCategories: ACLKeyspace,
		Since:         "1.0.0",
		Complexity:    "O(1)",
		Tips: []string{
			"request_policy:all_shards", "response_policy:special",
			"nondeterministic_output",
		},
		Summary: "Returns a random key of the database.",
		Run:     cmdRandomKey,
	},
}

func cmdKeys(tx *fsm.Txn, args [][]byte) resp.Reply {
	keys := tx.NewList()
	tx.Scan(0, func(key []byte, _ *fsm.Row) bool {
		if glob.Match(args[1], key, false) {
			keys.Add(resp.NewBulk(listable(tx, key)))
		}
		return true
	})
	return keys.Reply(resp.Array)
}

// listable makes an iterator's key safe to add to one of tx's reply lists. It copies the key unless the list will
// encode it immediately.
func listable(tx *fsm.Txn, key []byte) []byte {
	if tx.Protocol() != 0 && (&resp.Reply{Bytes: key}).IsShort() {
		return key
	}
	return bytes.Clone(key)
}

// scanOptions are the options of SCAN. Without a pattern or a type all keys match.
type scanOptions struct {
	pattern, typeName []byte
	count             int64
	noValues          bool // of HSCAN
	noScores          bool // of ZSCAN
}

// takeFlag reports whether an argument is one of the options that came with cluster version 2. They have no argument.
func (o *scanOptions) takeFlag(tx *fsm.Txn, arg []byte) bool {
	switch {
	case tx.Version() < gate.Redis8:
		return false
	case isOption(arg, "NOVALUES"):
		o.noValues = true
	case isOption(arg, "NOSCORES"):
		o.noScores = true
	default:
		return false
	}
	return true
}

func parseScanOptions(tx *fsm.Txn, args [][]byte) (scanOptions, resp.Reply) {
	o := scanOptions{count: 10}
	for ; len(args) > 0; args = args[2:] {
		for o.takeFlag(tx, args[0]) {
			args = args[1:]
			if len(args) == 0 {
				return o, resp.Reply{}
			}
		}
		switch {
		case len(args) == 1:
			return o, errSyntax
		case isOption(args[0], "COUNT"):
			var ok bool
			o.count, ok = parseInt(args[1])
			if !ok {
				return o, errNotInteger
			}
			if o.count < 1 {
				return o, errSyntax
			}
		case isOption(args[0], "MATCH"):
			o.pattern = args[1]
		case isOption(args[0], "TYPE"):
			o.typeName = args[1]
		default:
			return o, errSyntax
		}
	}
	return o, resp.Reply{}
}

// parseElementScan parses the options of HSCAN, SSCAN and ZSCAN, which do not have TYPE.
func parseElementScan(tx *fsm.Txn, args [][]byte) (scanOptions, resp.Reply) {
	for i := 0; i < len(args); i++ {
		if isOption(args[i], "TYPE") {
			return scanOptions{}, errSyntax
		}
		if !new(scanOptions).takeFlag(tx, args[i]) {
			i++
		}
	}
	return parseScanOptions(tx, args)
}

// showElement adds an element to the reply of a scan, and returns false if there are enough. SSCAN ignores the value.
type showElement func(name, value []byte) bool

// elementScan executes HSCAN, SSCAN and ZSCAN. walk calls show for the elements from a cursor on, and returns
// the next cursor.
func elementScan[C sized](tx *fsm.Txn, args [][]byte, lookup lookupFunc[C],
	walk func(c C, from uint64, show showElement) uint64) resp.Reply {
	cursor, ok := parseCursor(cString(args[2]))
	if !ok {
		return errCursor
	}
	c, bad := lookup(tx, args[1])
	if bad.IsError() {
		return bad
	}
	if c.Len() == 0 {
		return resp.ArrayOf(resp.NewBulkString("0"), resp.ArrayOf())
	}
	o, bad := parseElementScan(tx, args[3:])
	switch {
	case bad.IsError():
		return bad
	case o.noValues && !isOption(args[0], "HSCAN"):
		return errNoValues
	case o.noScores && !isOption(args[0], "ZSCAN"):
		return errSyntax
	}
	elems := tx.NewList()
	withValues := !o.noValues && !o.noScores && !isOption(args[0], "SSCAN")
	var seen int64
	next := walk(c, cursor, func(name, value []byte) bool {
		switch {
		case o.pattern != nil && !glob.Match(o.pattern, name, false):
		case withValues:
			elems.Add(resp.NewBulk(name))
			elems.Add(resp.NewBulk(value))
		default:
			elems.Add(bulkWithout(name, value))
		}
		seen++
		return seen < o.count && !elems.HasEnough()
	})
	return resp.ArrayOf(resp.NewBulkString(strconv.FormatUint(next, 10)), elems.Reply(resp.Array))
}

func (o *scanOptions) match(key []byte, row *fsm.Row) bool {
	return (o.pattern == nil || glob.Match(o.pattern, key, false)) &&
		(o.typeName == nil || isType(o.typeName, row.Kind))
}

// isType reports whether this is the name of a type, ignoring case.
func isType(name []byte, kind fsm.Kind) bool {
	return strings.EqualFold(registry.Of(kind).Name, string(cString(name)))
}

func cmdScan(tx *fsm.Txn, args [][]byte) resp.Reply {
	cursor, ok := parseCursor(cString(args[1]))
	if !ok {
		return errCursor
	}
	o, bad := parseKeyScan(tx, args[2:])
	if bad.IsError() {
		return bad
	}
	keys, next := o.scanKeys(tx, cursor, fsm.Slots)
	return resp.ArrayOf(resp.NewBulkString(strconv.FormatUint(next, 10)), keys)
}

// parseKeyScan parses the options of SCAN.
func parseKeyScan(tx *fsm.Txn, args [][]byte) (scanOptions, resp.Reply) {
	o, bad := parseScanOptions(tx, args)
	switch {
	case bad.IsError():
		return o, bad
	case o.noValues:
		return o, errNoValues
	}
	return o, unless(!o.noScores, errSyntax)
}

// scanKeys returns some of the matching keys from a cursor on, in the slots before end, and the next cursor.
func (o *scanOptions) scanKeys(tx *fsm.Txn, cursor uint64, end int) (resp.Reply, uint64) {
	keys := tx.NewList()
	next := tx.ScanSome(cursor, o.count, func(key []byte, row *fsm.Row) bool {
		if end < fsm.Slots && int(fsm.Slot(key)) >= end {
			return false
		}
		if o.match(key, row) {
			keys.Add(resp.NewBulk(listable(tx, key)))
		}
		return !keys.HasEnough()
	})
	return keys.Reply(resp.Array), next
}

// parseCursor parses an unsigned integer as C's strtoul does: "-1" is the highest number. An empty text means 0.
func parseCursor(b []byte) (uint64, bool) {
	if len(b) == 0 {
		return 0, true
	}
	return strtoull(b)
}

func cmdRandomKey(tx *fsm.Txn, _ [][]byte) resp.Reply {
	key := tx.RandomKey(tx.Rand())
	if key == nil {
		return resp.Nil
	}
	return resp.NewBulk(key)
}

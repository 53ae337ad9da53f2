package command

import (
	"bytes"
	"encoding/binary"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/hyperloglog"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

var hyperLogLogCommands = []Spec{
	{
		Name:       "PFADD",
		Arity:      -2,
		Syntax:     "key [element...]",
		Flags:      Write | DenyOOM | Fast,
		Keys:       oneKey(KeyRW | KeyInsert),
		Category:   CategoryHLL,
		Since:      "2.8.9",
		Complexity: "O(N), N elements",
		Summary:    "Adds elements to a HyperLogLog and says whether its estimate may have changed.",
		Run:        onKey(lookupHLL, cmdPFAdd),
	},
	{
		Name:   "PFCOUNT",
		Arity:  -2,
		Syntax: "key...",
		Flags:  ReadOnly,
		Keys: Keys{{
			Flags: KeyRW | KeyAccess,
			First: 1,
			Last:  -1,
			Step:  1,
			Notes: "RW because it may change the internal representation of the key, and propagate to replicas",
		}},
		Category:   CategoryHLL,
		Since:      "2.8.9",
		Complexity: "O(N), N keys",
		Summary: "Estimates how many different elements were added to a HyperLogLog, " +
			"or to several of them together.",
		Run:     cmdPFCount,
		Differs: "Never modifies the key, whereas Redis caches the count in the string.",
	},
	{
		Name:   "PFMERGE",
		Arity:  -2,
		Syntax: "destkey [sourcekey...]",
		Flags:  Write | DenyOOM | KeyMisses,
		Keys: Keys{
			{Flags: KeyRW | KeyAccess | KeyInsert, First: 1, Step: 1},
			{Flags: KeyRO | KeyAccess, First: 2, Last: -1, Step: 1},
		},
		Category:   CategoryHLL,
		Since:      "2.8.9",
		Complexity: "O(N), N keys",
		Summary:    "Adds the elements of HyperLogLogs to another one.",
		Run:        cmdPFMerge,
	},
	{
		Name:       "PFDEBUG",
		Arity:      3,
		Syntax:     "subcommand key",
		Flags:      Write | DenyOOM | Admin,
		Keys:       Keys{{Flags: KeyRW | KeyAccess, First: 2, Step: 1}},
		Category:   CategoryHLL,
		Since:      "2.8.9",
		Complexity: "O(1)",
		Summary:    "Shows the registers of a HyperLogLog (GETREG, DECODE, ENCODING) or makes it dense (TODENSE).",
		Run:        cmdPFDebug,
	},
	{
		Name:       "PFSELFTEST",
		Arity:      1,
		Flags:      Admin,
		Category:   CategoryHLL,
		Since:      "2.8.9",
		Complexity: "O(1)",
		Summary:    "Checks the estimates of HyperLogLogs of up to 100000 elements.",
		Differs:    "Checks up to 100,000 elements. Redis checks up to ten million, which takes seconds.",
	},
}

var (
	errNotHLL     = resp.NewError("WRONGTYPE Key is not a valid HyperLogLog string value.")
	errHLLInvalid = resp.NewError("INVALIDOBJ Corrupted HLL object detected")
	errHLLMissing = resp.NewError("ERR The specified key does not exist")
	errHLLDense   = resp.NewError("ERR HLL encoding is not sparse")
)

// hllCost is what reading all registers costs a script: see fsm/cost.go.
const hllCost = 300

// lookupHLL returns the row of the HyperLogLog at a key, or nil if there is no such key.
func lookupHLL(tx *fsm.Txn, key []byte) (*fsm.Row, resp.Reply) {
	tx.AddCost(hllCost)
	row, bad := lookupString(tx, key)
	if row != nil && !hyperloglog.IsValid(row.Value) {
		return nil, errNotHLL
	}
	return row, bad
}

// hllOf returns the HyperLogLog in a row, or a new one if the row is nil.
func hllOf(row *fsm.Row) []byte {
	if row == nil {
		return hyperloglog.New()
	}
	return row.Value
}

// keepHLL stores a changed HyperLogLog. Like Redis it notifies of "pfadd" after PFMERGE, too.
func keepHLL(tx *fsm.Txn, key, value []byte, row *fsm.Row) {
	hyperloglog.MarkStale(value)
	putSharedString(tx, key, value, keepExpiry(row))
	tx.Notify(fsm.EventString, "pfadd", key)
}

func cmdPFAdd(tx *fsm.Txn, args [][]byte, row *fsm.Row) resp.Reply {
	value, updated := hllOf(row), row == nil
	shared := row != nil
	for _, element := range args[2:] {
		register, run := hyperloglog.Hash(element)
		if hyperloglog.IsDense(value) && hyperloglog.Register(value, register) >= run {
			continue // most elements change nothing, and need no copy
		}
		if shared {
			value, shared = bytes.Clone(value), false
		}
		next, changed, err := hyperloglog.Add(value, register, run, tx.Packing().SparseBytes)
		if err != nil {
			return errHLLInvalid
		}
		value, updated = next, updated || changed
	}
	if !updated {
		return resp.NewInt(0)
	}
	// Replicas receive a sparse value in full, because the point at which it becomes dense depends on their version and
	// settings.
	if row == nil || !hyperloglog.IsDense(row.Value) {
		keepHLL(tx, args[1], value, row)
	} else if tx.InStyle(replication.ByCall, func() { keepHLL(tx, args[1], value, row) }) {
		repeatAtReplicas(tx, tx.DB(), args)
	}
	return resp.NewInt(1)
}

// mergeHLLs adds the HyperLogLogs at the keys to a union. The reply is the error, or the zero Reply.
func mergeHLLs(tx *fsm.Txn, keys [][]byte, union *hyperloglog.Union) resp.Reply {
	for _, key := range keys {
		row, bad := lookupHLL(tx, key)
		if bad.IsError() {
			return bad
		}
		if row != nil && union.Merge(row.Value) != nil {
			return errHLLInvalid
		}
	}
	return resp.Reply{}
}

func cmdPFCount(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 2 {
		var union hyperloglog.Union
		if bad := mergeHLLs(tx, args[1:], &union); bad.IsError() {
			return bad
		}
		return resp.NewInt(int64(union.Count(tx.Version())))
	}
	row, bad := lookupHLL(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case row == nil:
		return resp.NewInt(0)
	}
	count, err := hyperloglog.Count(row.Value, tx.Version())
	if err != nil {
		return errHLLInvalid
	}
	return resp.NewInt(int64(count))
}

func cmdPFMerge(tx *fsm.Txn, args [][]byte) resp.Reply {
	var union hyperloglog.Union
	if bad := mergeHLLs(tx, args[1:], &union); bad.IsError() {
		return bad
	}
	tx.CountLookups(false, false)
	row := tx.Lookup(args[1]) // mergeHLLs has checked its type
	value, err := union.Raise(hllOf(row), tx.Packing().SparseBytes)
	if err != nil {
		return errHLLInvalid
	}
	keepHLL(tx, args[1], value, row)
	return resp.OK
}

func cmdPFDebug(tx *fsm.Txn, args [][]byte) resp.Reply {
	row, bad := lookupHLL(tx, args[2])
	switch {
	case bad.IsError():
		return bad
	case row == nil:
		return errHLLMissing
	}
	sparse := !hyperloglog.IsDense(row.Value)
	switch op := args[1]; {
	case isOption(op, "DECODE") && !sparse:
		return errHLLDense
	case isOption(op, "DECODE"):
		return resp.NewBulkString(hyperloglog.Text(row.Value))
	case isOption(op, "ENCODING") && sparse:
		return resp.NewSimple("sparse")
	case isOption(op, "ENCODING"):
		return resp.NewSimple("dense")
	case !isOption(op, "GETREG") && !isOption(op, "TODENSE"):
		return errorf("Unknown PFDEBUG subcommand '%s'", cString(op))
	}
	value, err := hyperloglog.ToDense(row.Value)
	if err != nil {
		return errHLLInvalid
	}
	if sparse {
		putSharedString(tx, args[2], value, row.ExpireAt)
	}
	if isOption(args[1], "GETREG") {
		registers := make([]resp.Reply, hyperloglog.Registers)
		for i := range registers {
			registers[i] = resp.NewInt(int64(hyperloglog.Register(value, i)))
		}
		return resp.NewArray(registers)
	}
	return boolReply(sparse)
}

// HLLSelfTest executes PFSELFTEST: it adds elements to a HyperLogLog, and returns an error if an estimate is
// off by more than 5 %.
func HLLSelfTest() resp.Reply {
	const elements = 100000
	value := hyperloglog.New()
	for n, check := uint64(1), uint64(1); n <= elements; n++ {
		register, run := hyperloglog.Hash(binary.LittleEndian.AppendUint64(nil, n))
		value, _, _ = hyperloglog.Add(value, register, run, fsm.DefaultPacking.SparseBytes)
		if n != check {
			continue
		}
		check *= 10
		hyperloglog.MarkStale(value)
		count, err := hyperloglog.Count(value, gate.SaturatedCount)
		if off := max(count, n) - min(count, n); err != nil || off > 1+n/20 {
			return resp.NewError("TESTFAILED Too big error. card:" + string(resp.Decimal(int64(n))) +
				" abserr:" + string(resp.Decimal(int64(off))))
		}
	}
	return resp.OK
}

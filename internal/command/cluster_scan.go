package command

import (
	"bytes"
	"fmt"
	"strconv"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype"
	"redoubt/internal/datatype/registry"
	"redoubt/internal/redis/resp"
)

// A CLUSTERSCAN cursor has the form "0-{tag}-cursor". The tag hashes to the slot where the scan resumes, so clients and
// nodes can route the cursor like a key. The last part is a SCAN cursor within that slot, or 0 for its start. Valkey
// uses the first part to identify a node's hash function; it is constant here because all nodes use the same one.

var clusterScanSpec = Spec{
	Name:          "CLUSTERSCAN",
	Arity:         -2,
	Syntax:        "cursor:string [MATCH match-pattern:pattern] [COUNT count] [TYPE type] [SLOT slot]",
	Flags:         ReadOnly | Scan,
	Keys:          oneKey(NotKey),
	anySlot:       startsClusterScan,
	Category:      CategoryCluster,
	ACLCategories: ACLKeyspace,
	Since:         "9.1.0",
	Version:       gate.Redis810,
	Complexity:    "O(1) a call, O(N) for all, N keys of the cluster",
	Tips:          []string{"nondeterministic_output", "request_policy:special", "response_policy:special"},
	Summary: "Iterates over the keys in all shards or in one slot. The cursor hashes to the slot where the scan " +
		"resumes.",
	Run:    cmdClusterScan,
	Origin: OtherServer,
	Differs: "From Valkey 9.1. Requires cluster-face or sharding. No key is returned twice, even across a failover " +
		"or slot move.",
}

var (
	// ErrNoCluster is the reply to a Redis Cluster command from a client that is not served in cluster mode.
	ErrNoCluster = resp.NewError("ERR This instance has cluster support disabled")
	// ErrSlotRange is the error for an invalid slot number.
	ErrSlotRange = resp.NewError("ERR Invalid or out of range slot")

	errSlotTwice         = resp.NewError("ERR SLOT option can only be specified once")
	errClusterCursor     = resp.NewError("ERR Invalid cursor")
	errClusterCursorSlot = resp.NewError("ERR Cursor slot mismatch with SLOT argument")
)

// A SCAN cursor encodes a position: a slot followed by a hash. See docs/internals/design/storage.md#key-layout.
const (
	hashBits     = 48
	positionBits = 14 + hashBits
)

// SlotOfCursor returns the slot that a SCAN cursor points into, or at least fsm.Slots if it is past the last slot.
func SlotOfCursor(cursor uint64) int {
	position, _ := datatype.CursorPosition(gate.ShortCursors, cursor, positionBits)
	return int(position >> hashBits)
}

// CursorOfSlot returns the SCAN cursor for the start of a slot, or 0 if slot is fsm.Slots.
func CursorOfSlot(slot int) uint64 {
	_, hidden := datatype.CursorPosition(gate.ShortCursors, 0, positionBits)
	return datatype.CursorOf(uint64(slot%fsm.Slots)<<hashBits, hidden)
}

// slotTags maps each slot to a shortest alphanumeric hash tag for it.
var slotTags = sync.OnceValue(func() *[fsm.Slots]string {
	const letters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	var tags [fsm.Slots]string
	var word [8]byte
	for n, missing := 1, len(tags); missing > 0; n++ {
		start := len(word)
		for rest := n; rest > 0; rest = (rest - 1) / len(letters) {
			start--
			word[start] = letters[(rest-1)%len(letters)]
		}
		if tag := &tags[fsm.Slot(word[start:])]; *tag == "" {
			*tag = string(word[start:])
			missing--
		}
	}
	return &tags
})

func startsClusterScan(args [][]byte) bool { return string(args[1]) == "0" }

// clusterScanReply returns keys together with the cursor for a position within slot. If slot is fsm.Slots, the cursor
// ends the scan.
func clusterScanReply(slot int, within uint64, keys resp.Reply) resp.Reply {
	if slot == fsm.Slots {
		return resp.ArrayOf(resp.NewBulkString("0"), keys)
	}
	return resp.ArrayOf(resp.NewBulkString(fmt.Sprintf("0-{%s}-%d", slotTags()[slot], within)), keys)
}

// parseClusterCursor returns a CLUSTERSCAN cursor's slot and the SCAN cursor at which to resume in that slot.
func parseClusterCursor(arg []byte) (slot int, from uint64, ok bool) {
	parts := bytes.SplitN(arg, []byte("-"), 3)
	if len(parts) < 3 {
		return 0, 0, false
	}
	from, err := strconv.ParseUint(string(parts[2]), 10, 64)
	slot = int(fsm.Slot(arg))
	if SlotOfCursor(from) != slot {
		from = CursorOfSlot(slot)
	}
	return slot, from, err == nil
}

// anySlot means that a scan is not confined to one slot.
const anySlot = -1

// parseClusterScan parses the CLUSTERSCAN options: SLOT plus the SCAN options.
func parseClusterScan(tx *fsm.Txn, args [][]byte) (o scanOptions, slot int, bad resp.Reply) {
	slot = anySlot
	var others [][]byte
	for ; len(args) > 1; args = args[2:] {
		switch n, ok := parseInt(args[1]); {
		case !isOption(args[0], "SLOT"):
			others = append(others, args[:2]...)
		case slot != anySlot:
			return o, slot, errSlotTwice
		case !ok || n < 0 || n >= fsm.Slots:
			return o, slot, ErrSlotRange
		default:
			slot = int(n)
		}
	}
	o, bad = parseKeyScan(tx, append(others, args...))
	if !bad.IsError() && o.typeName != nil && !isAnyType(o.typeName) {
		bad = errorf("unknown type name '%s'", clip(cString(o.typeName), quotedMax))
	}
	return o, slot, bad
}

func isAnyType(name []byte) bool {
	for kind := range 1 << 8 {
		if registry.Has(fsm.Kind(kind)) && isType(name, fsm.Kind(kind)) {
			return true
		}
	}
	return false
}

func cmdClusterScan(tx *fsm.Txn, args [][]byte) resp.Reply {
	switch {
	case tx.Clustered():
	case tx.Ownership() == nil:
		return ErrNoCluster
	case tx.Placement().HasHomeKeys(tx.DB()):
		return errScanHome
	}
	o, only, bad := parseClusterScan(tx, args[2:])
	if bad.IsError() {
		return bad
	}
	slot, from, ok := parseClusterCursor(args[1])
	switch {
	case startsClusterScan(args):
	case !ok:
		return errClusterCursor
	case only != anySlot && slot != only:
		return errClusterCursorSlot
	default:
		return o.scanSlots(tx, slot, from, only != anySlot)
	}
	if matched := o.slot(); only == anySlot {
		only = max(matched, 0)
	} else if matched != anySlot && matched != only {
		only = fsm.Slots
	}
	return clusterScanReply(only, 0, resp.ArrayOf())
}

// slot returns the slot of all keys that match the pattern, or anySlot.
func (o *scanOptions) slot() int {
	if fixed, ok := slotPart(o.pattern); ok && o.pattern != nil {
		return int(fsm.Slot(fixed))
	}
	return anySlot
}

// scanSlots performs one CLUSTERSCAN iteration. Unless confined is set, it may continue into the shard's following
// slots.
func (o *scanOptions) scanSlots(tx *fsm.Txn, slot int, from uint64, confined bool) resp.Reply {
	end, next := slot+1, fsm.Slots
	if !confined && o.slot() == anySlot {
		for owned := tx.Ownership(); end < fsm.Slots && !owned.Hides(uint16(end)); {
			end++
		}
		next = end
	}
	keys, cursor := o.scanKeys(tx, from, end)
	if cursor != 0 && SlotOfCursor(cursor) < end {
		return clusterScanReply(SlotOfCursor(cursor), cursor, keys)
	}
	return clusterScanReply(next, 0, keys)
}

package command

import (
	"iter"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// draftCommands are the commands with which a node logs a draft: a large value that it has built outside the log. See
// fsm.Draft.
var draftCommands = []Spec{
	{
		Name:     "ADDTODRAFT",
		Arity:    -3,
		Flags:    Write | Internal,
		Version:  gate.Drafts,
		Category: CategoryServer,
		Since:    "0.7.0",
		Summary:  "Adds a piece to a value that has no key yet.",
		Run:      cmdAddToDraft,
	},
	{
		Name:     "COMMITDRAFT",
		Arity:    -3,
		Flags:    Write | Internal,
		Version:  gate.Drafts,
		Category: CategoryServer,
		Since:    "0.7.0",
		Summary:  "Gives such a value its key, or deletes it.",
		Run:      cmdCommitDraft,
	},
	{
		Name:     "HOLDKEYS",
		Arity:    -2,
		Flags:    Write | Internal | WhileFollowing,
		Version:  gate.Drafts,
		Category: CategoryServer,
		Since:    "0.7.0",
		Summary:  "Has writes to keys, each after its database, wait for such a value, or lets them go on.",
		Run:      cmdHoldKeys,
	},
}

// errDraftLost is the reply to the last call of a draft if pieces are missing.
var errDraftLost = resp.NewError("ERR the value that was made is gone")

// DraftBytes is the input size at which a call that builds a value runs outside the log. A smaller call occupies every
// node for some ten milliseconds at most.
const DraftBytes = 4 << 20

// SourceKeys iterates over the keys from which a call builds a value.
func (s *Spec) SourceKeys(args [][]byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, key := range s.CallKeys(args) {
			if key.Flags&KeyOW == 0 && !yield(args[key.Index]) {
				return
			}
		}
	}
}

// DraftCalls returns the calls that copy the large value of a draft into the state, under a name that is not in use.
func DraftCalls(name []byte, d *fsm.Draft) iter.Seq[fsm.Call] {
	return func(yield func(fsm.Call) bool) {
		for piece := range d.Pieces() {
			if !yield(PieceCall(name, d.DB(), piece)) {
				return
			}
		}
	}
}

// PieceCall returns the call that stores one piece of a draft in the state.
func PieceCall(name []byte, db int, piece [][]byte) fsm.Call {
	return fsm.Call{DB: db, Args: append([][]byte{[]byte("ADDTODRAFT"), name}, piece...)}
}

// CommitDraftCall returns the call that applies the changes of a draft. The request with this call must watch the keys
// that the draft has read. For origin see Table.OriginOf.
func CommitDraftCall(name []byte, d *fsm.Draft, origin ...[]byte) fsm.Call {
	return fsm.Call{DB: d.DB(), Args: append([][]byte{[]byte("COMMITDRAFT"), name, d.Commit()}, origin...)}
}

// OriginOf returns a drafted call's database and arguments if Redis replicas can re-execute it instead of receiving the
// resulting value. Otherwise it returns nil.
func (t *Table) OriginOf(call fsm.Call, d *fsm.Draft, settings fsm.Settings) [][]byte {
	spec := t.Find(call.Args)
	if settings.Replication.Target == replication.None || !spec.effects.draftsByCall || d.Reply.IsError() ||
		spec.NeedsVersion(call.Args) > gate.First { // Redis 7.0 lacks the later options
		return nil
	}
	return append([][]byte{resp.Decimal(int64(call.DB))}, spec.effects.callFor(call.Args)...)
}

// DropDraftCall returns the call that deletes the pieces of a draft.
func DropDraftCall(name []byte, db int) fsm.Call {
	return fsm.Call{DB: db, Args: [][]byte{[]byte("COMMITDRAFT"), name, (&fsm.Draft{}).Commit()}}
}

// HoldKeysCall returns the call that blocks writes to some keys or, without keys, releases them all: see fsm.Txn.Hold.
// The reply is 0 if another node holds keys.
func HoldKeysCall(name []byte, keys []fsm.Watched) fsm.Call {
	args := [][]byte{[]byte("HOLDKEYS"), name}
	for i := range keys {
		args = append(args, resp.Decimal(int64(keys[i].DB)), keys[i].Key)
	}
	return fsm.Call{Args: args}
}

func cmdHoldKeys(tx *fsm.Txn, args [][]byte) resp.Reply {
	var keys []fsm.Watched
	for i := 2; i+1 < len(args); i += 2 {
		db, ok := parseInt(args[i])
		if !ok || db < 0 || db >= fsm.Databases {
			return errNotInteger
		}
		keys = append(keys, fsm.Watched{DB: int(db), Key: args[i+1]})
	}
	return boolReply(tx.Hold(args[1], keys))
}

func cmdAddToDraft(tx *fsm.Txn, args [][]byte) resp.Reply {
	tx.AddToDraft(args[1], args[2:])
	return resp.OK
}

func cmdCommitDraft(tx *fsm.Txn, args [][]byte) resp.Reply {
	style, origin := replication.ByRows, args[3:]
	var db int64
	if len(origin) > 1 {
		db, _ = parseInt(origin[0])
		if canRepeat(tx, int(db), origin[1:]) {
			style = replication.ByCall
		}
	}
	committed := false
	changed := tx.InStyle(style, func() { committed = tx.CommitDraft(args[1], args[2]) })
	if changed && style == replication.ByCall {
		repeatAtReplicas(tx, int(db), origin[1:])
	}
	if !committed {
		return errDraftLost
	}
	return resp.OK
}

// The functions below implement Spec.BytesNeeded. They assume that every element is of average size, and return 0 for a
// call that will fail.

type estimateFunc = func(tx *fsm.Txn, args [][]byte) int64

// partBytes estimates the bytes read to fetch part of a key's count elements, at no less than atLeast bytes each.
func partBytes(tx *fsm.Txn, key []byte, part, count, atLeast int64) int64 {
	row := tx.Peek(key)
	if row == nil || count == 0 {
		return 0
	}
	return min(row.PageBytes(), min(part, count)*max(row.PageBytes()/count+1, atLeast))
}

// combinedBytes is the estimate for an intersection or difference, which reads one page from every input for each
// member of the driving input.
func combinedBytes(tx *fsm.Txn, keys [][]byte, op setOperation) (bytes int64) {
	inputs := make([]weighted, len(keys))
	for i, key := range keys {
		var bad resp.Reply
		inputs[i].scoredSet, bad = lookupScoredSet(tx, key)
		if bad.IsError() {
			return 0
		}
	}
	driving := op.driving(inputs)
	for i, key := range keys {
		bytes += partBytes(tx, key, driving, inputs[i].Len(), btree.PageBytes)
	}
	return bytes
}

func setBytesNeeded(op setOperation) estimateFunc {
	return func(tx *fsm.Txn, args [][]byte) int64 { return combinedBytes(tx, args[2:], op) }
}

func zsetBytesNeeded(op setOperation) estimateFunc {
	return func(tx *fsm.Txn, args [][]byte) int64 {
		keys, _, problem := splitKeys(args[2:])
		if problem != numKeysOK {
			return 0
		}
		return combinedBytes(tx, keys, op)
	}
}

// popBytesNeeded is the estimate for SPOP, which builds a value only if it moves the remaining members to new pages.
func popBytesNeeded(tx *fsm.Txn, args [][]byte) int64 {
	count, _ := parseInt(args[2])
	s, bad := lookupSet(tx, args[1])
	if bad.IsError() || count <= s.Len()/popShare {
		return 0
	}
	return partBytes(tx, args[1], s.Len(), s.Len(), 0)
}

func rangeBytesNeeded(tx *fsm.Txn, args [][]byte) int64 {
	c := zrangeCall{auto: true, store: true}
	z, bad := lookupZSet(tx, args[2])
	if bad.IsError() || c.parse(args[3:]).IsError() {
		return 0
	}
	from, to := c.wanted(tx, z)
	return partBytes(tx, args[2], to-from, z.Len(), 0)
}

// geoBytesNeeded returns the estimator for a geo search whose source key is args[source].
func geoBytesNeeded(search func(*fsm.Txn, [][]byte, geoSearch) resp.Reply, source int) estimateFunc {
	return func(tx *fsm.Txn, args [][]byte) int64 {
		z, bad := lookupZSet(tx, args[source])
		if bad.IsError() {
			return 0
		}
		return partBytes(tx, args[source], search(tx, args, geoSearch{mayStore: true, estimates: true}).Int, z.Len(), 0)
	}
}

// sortBytesNeeded is the estimate for SORT with STORE. LIMIT saves work only when the elements keep their stored order.
func sortBytesNeeded(tx *fsm.Txn, args [][]byte) int64 {
	o, bad := parseSortOptions(args, true, sortLimits{})
	source, worse := lookupSortable(tx, args[1])
	if bad.IsError() || worse.IsError() {
		return 0
	}
	from, to := int64(0), source.count
	if o.unsorted && source.ordered {
		from, to = o.limit(source.count)
	}
	return partBytes(tx, args[1], to-from, source.count, int64(len(o.get))*btree.PageBytes)
}

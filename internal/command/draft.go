package command

import (
	"iter"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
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

// PieceCall returns the call that brings one piece of a draft into the state.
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
	if settings.Internal.Replication.Target == replication.None || !spec.effects.draftsByCall || d.Reply.IsError() ||
		spec.NeedsVersion(call.Args) > gate.First { // Redis 7.0 lacks the later options
		return nil
	}
	return append([][]byte{formatInt(int64(call.DB))}, spec.effects.callFor(call.Args)...)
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
		args = append(args, strconv.AppendInt(nil, int64(keys[i].DB), 10), keys[i].Key)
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
	if len(origin) > 1 {
		style = replication.ByCall
	}
	committed := false
	changed := tx.Internal().InStyle(style, func() { committed = tx.CommitDraft(args[1], args[2]) })
	if changed && style == replication.ByCall {
		db, _ := parseInt(origin[0])
		repeatAtReplicas(tx, int(db), origin[1:])
	}
	if !committed {
		return errDraftLost
	}
	return resp.OK
}

package command

import (
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
	"redoubt/internal/search/index"
)

// A cursor reads from a snapshot, but its index and its user's permissions are checked against the current state.

const checkCursorName = "NODE|CURSOR"

var errCursorDropped = resp.NewError("The index was dropped while the cursor was idle")

func (c indexCommands) checkCursorSpec() Spec {
	return Spec{
		Name:     checkCursorName,
		Arity:    4,
		Flags:    ReadOnly | Internal,
		Version:  gate.Documents,
		Category: CategorySearch,
		Since:    "0.9.0",
		Summary:  "Tells whether the user may continue a cursor.",
		Run:      c.cmdCheckCursor,
	}
}

// CheckCursorCall returns a call that fails if FT.CURSOR READ must close the cursor because its index was dropped or
// the user lost read access. named is the index name given by the client.
func CheckCursorCall(named []byte, c *search.Cursor) fsm.Call {
	collection := strconv.AppendUint(nil, c.Index.Collection, 10)
	return fsm.Call{Args: [][]byte{[]byte(checkCursorName), named, []byte(c.Index.Name), collection}, Read: true}
}

func (c indexCommands) cmdCheckCursor(tx *fsm.Txn, call [][]byte) resp.Reply {
	db := fsm.IndexesOf(tx)
	dropped := errCursorDropped
	if index.Find(db, string(call[1])) == nil {
		dropped = resp.NewError(string(clip(call[1], 128)) + ": no such index")
	}
	read := [][]byte{[]byte("FT.CURSOR"), []byte("READ"), call[1], []byte("0")}
	d, bad := c.findIndex(tx, read, call[2], acl.Reads, dropped)
	switch {
	case d == nil:
		return bad
	case strconv.FormatUint(index.Open(db, d).Identity().Collection, 10) != string(call[3]):
		return dropped
	}
	return resp.OK
}

package fsm

import (
	"bytes"
	"errors"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/resp"
)

// A read between the writes of a request runs while the log entry is applied. It cannot wait for memory, because that
// would block the log. Nor can the server dispatch it again, because the later writes will have changed the state by
// then. If the reply exceeds the quota of the request, the node therefore keeps a view of the state that the read has
// seen, and repeats the read on that view when the client is ready for the reply.

// overdraftMax limits the memory that the short and the deferred replies of a request take beyond its quota.
const overdraftMax = 1000 * resp.DeferredBytes

var errDeferred = errors.New("a read has come to another result on the same state")

// readSet has the unpublished changes that a read between writes has seen.
type readSet struct {
	rows []int32 // changes of keys, by their numbers
	open bool    // another run may see other rows: the read has walked over keys, or is a script
}

// add records a change that the read has seen. Pages are skipped, because a view copies all changed pages of a
// collection together with the collection's row.
func (s *readSet) add(c *changeset.Change) {
	if c.Dirty && c.Space&layout.PageBit == 0 && (len(s.rows) == 0 || s.rows[len(s.rows)-1] != c.Number) {
		s.rows = append(s.rows, c.Number)
	}
}

// deferredRead is a read that runs when its reply is written.
type deferredRead struct {
	view   *view
	args   [][]byte
	kind   resp.Kind
	length int64
	reply  *resp.Stream // nil: the read has not run
}

func (d *deferredRead) next() ([]resp.Reply, error) {
	if d.reply != nil {
		return d.reply.Next()
	}
	var reply resp.Reply
	err := d.view.read(func(tx *Txn) { reply = executor{tx: tx}.executeRead(d.args) })
	d.view.close()
	if s := reply.AsStream(); err == nil && s != nil && s.Kind == d.kind && s.Len == d.length {
		d.reply = s
		return s.Next()
	}
	reply.Drop()
	return nil, errors.Join(err, errDeferred)
}

func (d *deferredRead) close() {
	d.view.close()
	if d.reply != nil {
		d.reply.Close()
		d.reply = nil // the request keeps its replies until the last one is written
	}
}

// deferRead returns a substitute for a reply that exceeds the quota, and whether there is one. The transaction has
// just run the call.
func (x executor) deferRead(args [][]byte, reply resp.Reply) (_ resp.Reply, ok bool) {
	tx := x.tx
	size := reply.Memory()
	if tx.request.quota.overdraw(min(size, resp.DeferredBytes)) > tx.env.scaled(overdraftMax) {
		return reply, false
	}
	if size <= resp.DeferredBytes {
		return reply, true
	}
	first := reply.AsStream()
	if first == nil || tx.replies.seen.open || !tx.rows.EnsureWritten() {
		return reply, false
	}
	reply.Drop()
	v := tx.newView()
	tx.replies.views.end(false)
	var pending changeset.Pending
	for _, number := range tx.replies.seen.rows {
		pending.Add(tx.changes, tx.changes.At(number))
	}
	v.tx.rows.SetPending(pending)
	v.tx.request.caller = tx.request.caller
	v.tx.request.checked = tx.request.checked
	v.tx.request.clustered = tx.request.clustered
	d := &deferredRead{view: v, kind: first.Kind, length: first.Len}
	for _, arg := range args {
		d.args = append(d.args, bytes.Clone(arg))
	}
	return resp.NewStream(&resp.Stream{Kind: d.kind, Len: d.length, Next: d.next, Close: d.close, Deferred: true}), true
}

package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/keyspace"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/stringtype"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

// A view pins a point-in-time state until a streamed reply has been written.
type view struct {
	mu      await.Mutex
	tx      *Txn
	ks      keyspace.State
	closed  bool
	onClose func() // may be nil
}

// newView returns a view of what tx sees of the engine. EnsureWritten must have succeeded before.
func (tx *Txn) newView() *view {
	v := &view{ks: *tx.ks}
	v.tx = &Txn{env: tx.env, store: tx.store, rows: tx.rows.Fork(), ks: &v.ks, db: tx.db, clock: tx.clock}
	v.tx.clock.needsLogTime = false
	v.tx.watch.streamed = tx.watch.run
	v.tx.request.protocol = tx.Protocol()
	tx.workspace.leaveValues()
	tx.env.views.open.Store(v, nil)
	if tx.mode.writes() {
		tx.unit.views = append(tx.unit.views, v)
	} else {
		tx.replies.views = append(tx.replies.views, v)
	}
	return v
}

// stream returns an aggregate whose elements are read from the view while the reply is written.
func (v *view) stream(kind resp.Kind, ranks int64, each Elements) resp.Reply {
	return v.tx.env.streamOf(kind, ranks, v.tx.request.protocol, func(from int64, yield func(resp.Reply) bool) error {
		return v.read(func(tx *Txn) {
			tx.announce(ranks - from)
			each(tx, from, yield)
		})
	}, v.close)
}

// close releases the state. It may be called more than once.
func (v *view) close() {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.closed {
		v.closed = true
		if v.onClose != nil {
			v.onClose()
		}
		v.tx.rows.Close()
		v.tx.env.views.open.Delete(v)
	}
}

// openViews are the views of replies that are still being built. After a panic, nothing else refers to them.
type openViews []*view

// end forgets the views, and closes them if their replies are lost.
func (o *openViews) end(lost bool) {
	for _, v := range *o {
		if lost {
			v.close()
		}
	}
	*o = truncate(*o, 0)
}

// read runs fn on the state. It fails if the machine has been closed since, or if fn panics. The reply then ends
// early, and the node continues.
func (v *view) read(fn func(tx *Txn)) (err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	defer func() {
		cause := recover()
		v.tx.replies.views.end(cause != nil)
		if cause != nil {
			reply := v.tx.env.reportPanic(cause)
			err = cmp.Or(v.tx.rows.Err(), errors.New(reply.Text))
		}
	}()
	if v.closed {
		return ErrClosed
	}
	defer v.tx.rows.Idle() // the client may take the next part much later
	defer v.tx.releaseLargeRead()
	v.tx.timePart(fn)
	return v.tx.rows.Err()
}

// viewSet holds all open views of a machine.
type viewSet struct{ open sync.Map }

// closeAll ends all streamed replies. Their clients get a part of the reply and are disconnected.
func (s *viewSet) closeAll() {
	for found := true; found; { // reading a part of one reply may open further views meanwhile
		found = false
		for v := range s.open.Range {
			v.(*view).close()
			found = true
		}
	}
}

const (
	// replyWholeMax is roughly the largest reply that is created at once. Longer ones are streamed.
	replyWholeMax = 1 << 20
	// replyPartBytes is roughly the size of one part of a streamed reply.
	replyPartBytes = 64 << 10
)

// wholeReplyBytes returns the size from which a read outside the log streams its reply. It may differ between nodes.
func (env *environment) wholeReplyBytes() int64 {
	return cmp.Or(env.sizes.WholeReply, env.scaled(replyWholeMax))
}

// Elements calls yield with the elements of an aggregate as tx sees them, starting at rank from, until yield returns
// false. Each rank has one element, or two in a Map and in Pairs.
type Elements func(tx *Txn, from int64, yield func(resp.Reply) bool)

// LongReply replies with an aggregate that has the given number of ranks. If a read outside the log finds it too large
// for memory, the reply is streamed: each is called again for every part, on a transaction that sees the same state,
// and must look up its key itself. In the log, the elements are kept in a ReplyList: see LongReplyOf.
func (tx *Txn) LongReply(kind resp.Kind, ranks int64, each Elements) resp.Reply {
	counted := tx.lookups.suspend() // the lookup of the key was counted already
	tx.announce(ranks)
	if !tx.Streams() {
		tx.WillVisit(ranks)
	}
	if !tx.InLog() && tx.replies.inScript {
		// The script converts the elements before it continues, so the transaction itself can read them part by part.
		return tx.env.streamOf(kind, ranks, 0, func(from int64, yield func(resp.Reply) bool) error {
			if from < ranks {
				tx.announce(ranks - from)
				each(tx, from, yield)
			}
			return tx.rows.Err()
		}, func() {})
	}
	defer tx.lookups.resume(counted) // XREAD continues with the next key
	if !tx.Streams() {
		all := tx.newList(kind)
		each(tx, 0, func(r resp.Reply) bool {
			all.add(&r)
			return true
		})
		return all.Reply(kind)
	}
	tx.progress(ranks)
	p := newReplyPart(kind, ranks, tx.Protocol(), tx.env.wholeReplyBytes())
	tx.cost.setLimit(0) // the reply needs no lock from here on
	each(tx, 0, p.adder())
	if !p.isFull() || p.elems.Len() == ranks*p.width || !tx.rows.EnsureWritten() {
		return p.elems.Reply(kind)
	}
	p.elems.Drop()
	return tx.newView().stream(kind, ranks, each)
}

// widthOf returns how many elements each rank of an aggregate has.
func widthOf(kind resp.Kind) int64 {
	if kind == resp.Map || kind == resp.Pairs {
		return 2
	}
	return 1
}

// streamOf returns an aggregate whose elements are read while it is written. fill yields elements from a rank on.
func (env *environment) streamOf(
	kind resp.Kind, ranks int64, proto int, fill func(from int64, yield func(resp.Reply) bool) error, end func(),
) resp.Reply {
	var p *replyPart // nil while the reply waits for those before it, and after its end
	from := int64(0)
	next := func() ([]resp.Reply, error) {
		if p == nil {
			p = newReplyPart(kind, ranks, proto, cmp.Or(env.sizes.ReplyPart, replyPartBytes))
		}
		p.reset()
		err := fill(from, p.adder())
		from += p.elems.Len() / p.width
		part := p.elems.Part()
		if len(part) == 0 {
			p = nil
		}
		return part, err
	}
	return resp.NewStream(&resp.Stream{Kind: kind, Len: ranks * widthOf(kind), Next: next, Close: end})
}

// Streams reports whether LongReply can stream a reply.
func (tx *Txn) Streams() bool { return !tx.InLog() && !tx.replies.inScript }

// replyPart collects elements up to about limit bytes.
type replyPart struct {
	width, bytes, limit int64
	each                int64 // the size of an element without its text
	elems               resp.Builder
}

// These are about the sizes of an element without its text: as a resp.Reply, and at most when it is encoded.
const replyBytes, encodedReplyBytes = 128, 32

func newReplyPart(kind resp.Kind, ranks int64, proto int, limit int64) *replyPart {
	p := &replyPart{width: widthOf(kind), limit: limit, each: replyBytes, elems: resp.NewBuilder(kind, proto)}
	if proto != 0 {
		p.each = encodedReplyBytes
	}
	p.elems.Expect(int(min(ranks*p.width, limit/replyBytes)))
	return p
}

// adder returns the yield function for Elements. A method value would copy each element once more.
func (p *replyPart) adder() func(resp.Reply) bool {
	return func(r resp.Reply) bool {
		p.elems.Add(&r)
		p.bytes += sizeOfReply(&r, p.each)
		return !p.isFull()
	}
}

func (p *replyPart) isFull() bool { return p.bytes >= p.limit && p.elems.Len()%p.width == 0 }

func (p *replyPart) reset() {
	p.elems.Reset()
	p.bytes = 0
}

// LongReplyOf is LongReply for elements of the value at one key. each may look up that key and no other. Unlike
// LongReply, it also streams the replies of writes and of reads between writes. A reply shows the value as it is now,
// so a command that removes what it returns must make its reply first.
//
// All nodes gather the first elements, and so arrive at the same cost. If there are more elements, the node that
// answers reads all of them again while the client takes them.
func (tx *Txn) LongReplyOf(key []byte, kind resp.Kind, ranks int64, each Elements) resp.Reply {
	if !tx.InLog() {
		return tx.LongReply(kind, ranks, each)
	}
	defer tx.lookups.resume(tx.lookups.suspend()) // the lookup of the key was counted already
	list := tx.newList(kind)
	width := widthOf(kind)
	list.Expect(int(ranks * width))
	tx.announce(ranks)
	each(tx, 0, func(r resp.Reply) bool {
		list.add(&r)
		return !list.IsLong() || list.Len()%width != 0
	})
	if list.Len() == ranks*width || tx.failed() {
		return list.Reply(kind)
	}
	tx.result.streamsKey = true
	if v := tx.viewOfKey(key); v != nil {
		return v.stream(kind, ranks, each)
	}
	return unwantedReply(kind, ranks*width)
}

// viewOfKey returns a view from which a call in the log streams the value at a key as it is now. All nodes count its
// memory, but those that do not send the reply get nil.
func (tx *Txn) viewOfKey(key []byte) *view {
	tx.replies.ofCommand += tx.env.scaled(replyWholeMax)
	if tx.mode.writes() { // the view keeps pages that later calls may store anew
		tx.replies.pinPages(tx.changes.Charged())
	}
	if !tx.wantsElements() || !tx.rows.EnsureWritten() {
		return nil
	}
	var pending changeset.Pending
	if size := pending.Add(tx.changes, tx.changes.Find(tx.space(), layout.KeyHash(key), key)); !tx.mode.writes() {
		tx.BoundReply(tx.replies.charge(size, false))
	}
	v := tx.newView()
	v.tx.rows.SetPending(pending)
	return v
}

// LongStringValue is the string at a key, in any of its forms. The first Write moves it into chunks, and Save has to
// follow. Package stringtype reads and changes the string. This type adds replies that are streamed from a snapshot.
type LongStringValue struct {
	stringValue
	tx  *Txn
	key []byte
}

// stringValue gives the embedded field an unexported name.
type stringValue = stringtype.Value

// LongString returns the string at a key. row is its row, of Kind String or LongString, or nil.
func (tx *Txn) LongString(key []byte, row *Row) *LongStringValue {
	return &LongStringValue{stringtype.Open(StoreOf(tx), key, row), tx, key}
}

// Streams reports whether Reply can read the string while the reply is written. In a logged call, a string stored in
// one piece is already in memory.
func (s *LongStringValue) Streams() bool {
	tx := s.tx
	return !tx.replies.inScript && (s.InParts() || !tx.InLog() || s.InChunks() && tx.Version() >= gate.ProportionalCost)
}

// Reply answers with the bytes from to to-1, where to is at most Len.
func (s *LongStringValue) Reply(from, to int64) resp.Reply { return s.tx.replyWithString(s, from, to) }

// replyWithString decides whether a part of a string is streamed from a view or kept in memory.
func (tx *Txn) replyWithString(s *LongStringValue, from, to int64) resp.Reply {
	long := to-from > layout.PartBytes
	switch {
	case !s.InChunks() && !s.InParts():
		return resp.NewBulk(s.Row().Value[from:to])
	case long && s.Streams() && (s.InParts() || !tx.InLog()):
		if !tx.rows.Validate(tx.space(), layout.KeyHash(s.key), s.key) || !s.InParts() && !tx.rows.EnsureWritten() {
			return resp.Reply{} // the read will run again
		}
		if !tx.mode.writes() {
			tx.cost.setLimit(0) // the reply needs no lock from here on
		}
		return s.stream(tx.newView(), from, to)
	case long && s.Streams() && to-from > tx.env.scaled(loggedWholeMax):
		tx.AddByteCost(tx.env.scaled(loggedWholeMax)) // as for a collection, which limits the views of an entry
		if v := tx.viewOfKey(s.key); v != nil {
			return s.stream(v, from, to)
		}
		return unwantedReply(resp.Bulk, to-from)
	case long:
		if refusal := s.chargeText(to - from); refusal.IsError() {
			return refusal
		}
	}
	return resp.NewBulk(s.Read(from, to))
}

func (s *LongStringValue) stream(v *view, from, to int64) resp.Reply {
	key := bytes.Clone(s.key)
	row := s.Row()
	if s.InChunks() {
		row.Value = bytes.Clone(row.Value) // the end of the entry updates the sum of the pages in place
	}
	var text []byte
	next := func() (part []resp.Reply, _ error) {
		text = slices.Grow(text[:0], layout.PartBytes)
		err := v.read(func(tx *Txn) { text = tx.LongString(key, &row).AppendPart(text, from, to) })
		from += int64(len(text))
		if len(text) > 0 {
			part = []resp.Reply{resp.NewBulk(text)}
		}
		return part, err
	}
	return resp.NewStream(&resp.Stream{Kind: resp.Bulk, Len: to - from, Next: next, Close: v.close})
}

// chargeText limits the strings that replies keep in memory until their log entry is applied. The limit of a unit that
// writes is the same on all nodes. Scripts have other limits. Their reads must not count here, because only a node
// that has not cached the string calls chargeText for it.
func (s *LongStringValue) chargeText(bytes int64) (refusal resp.Reply) {
	tx := s.tx
	if tx.replies.inScript {
		return resp.Reply{}
	}
	if tx.mode.writes() && tx.Version() >= gate.BoundedCalls {
		tx.BoundReply(bytes)
		return resp.Reply{}
	}
	limit := tx.UnitBytes()
	if tx.replies.charge(bytes, tx.mode.writes()) <= limit || limit == 0 {
		return resp.Reply{}
	}
	refusal = resp.NewError(fmt.Sprintf("ERR the strings that are returned with these writes take more than %d MB: "+
		"read them in another transaction or pipeline", limit>>20))
	if tx.mode.writes() {
		tx.CutOff(refusal)
	}
	return refusal
}

// LongText streams a text reply that write generates from the current state, however slowly the client consumes it. The
// length is unknown, so the caller must read the Stream's parts itself. Only reads outside the log can call LongText.
//
// write gets a transaction whose time is fixed at the current log time. It must not call out from within Scan or
// LongStringValue.Each, because the engine may be closed before out returns. It uses Rows and Parts instead. out panics
// if the transaction has failed or the reply was dropped.
func (tx *Txn) LongText(write func(tx *Txn, out func(part []byte))) resp.Reply {
	if !tx.rows.EnsureWritten() {
		return resp.Reply{} // the read will run again
	}
	tx.cost.setLimit(0) // the reply needs no lock from here on
	v := tx.newView()
	v.tx.clock.now = v.tx.clock.logTime
	pull, stop := iter.Pull(func(yield func([]byte) bool) {
		defer func() {
			if cause := recover(); cause != nil && cause != (cutOff{}) {
				v.tx.Fail(errors.New(v.tx.env.reportPanic(cause).Text))
			}
		}()
		write(v.tx, func(part []byte) {
			if v.tx.failed() || !yield(part) {
				panic(cutOff{})
			}
		})
	})
	next := func() (part []resp.Reply, _ error) {
		err := v.read(func(*Txn) {
			if text, more := pull(); more {
				part = []resp.Reply{resp.NewBulk(text)}
			}
		})
		return part, err
	}
	end := func() {
		stop()
		v.close()
	}
	return resp.NewStream(&resp.Stream{Kind: resp.Bulk, Len: -1, Next: next, Close: end})
}

// A read that is pipelined between writes runs while the log entry is being applied. If its reply exceeds the request's
// quota, it cannot wait for memory without blocking the log, and it cannot be retried later because the following
// writes will have changed the state. The node therefore keeps a view of the state that the read saw, and reruns the
// read on that view when the client is ready for the reply.

// overdraftMax limits the memory that the short and the deferred replies of a request take beyond its quota.
const overdraftMax = 1000 * resp.DeferredBytes

var errDeferred = errors.New("a read has come to another result on the same state")

// readSet holds the unpublished changes that a read between writes has seen.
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

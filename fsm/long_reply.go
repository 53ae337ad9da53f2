package fsm

import (
	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/redis/resp"
)

const (
	// replyWholeMax is about the largest reply that is created at once. Longer ones are streamed.
	replyWholeMax = 1 << 20
	// replyPartBytes is about the size of one part of a streamed reply.
	replyPartBytes = 64 << 10
)

// Elements calls yield with the elements of an aggregate as tx sees them, from a rank on, until yield
// returns false. Each rank has one element, or two in a Map and in Pairs.
type Elements func(tx *Txn, from int64, yield func(resp.Reply) bool)

// LongReply replies with an aggregate that has the given number of ranks. If a read outside of the log finds it too
// large for memory, the reply is streamed: each is called again for every part, on a transaction that sees the same
// state, and must look up its key itself. In the log, the elements are kept in a ReplyList: see LongReplyOf.
func (tx *Txn) LongReply(kind resp.Kind, ranks int64, each Elements) resp.Reply {
	counted := tx.lookups.suspend() // the lookup of the key was counted already
	if !tx.Streams() {
		tx.WillVisit(ranks)
	}
	if !tx.InLog() && tx.replies.inScript {
		// The script converts the elements before it continues, so the transaction itself can read them part by part.
		return streamOf(kind, ranks, 0, func(from int64, yield func(resp.Reply) bool) error {
			if from < ranks {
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
	p := newReplyPart(kind, ranks, tx.Internal().Protocol(), tx.env.scaled(replyWholeMax))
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
func streamOf(
	kind resp.Kind, ranks int64, proto int, fill func(from int64, yield func(resp.Reply) bool) error, end func(),
) resp.Reply {
	var p *replyPart // nil while the reply waits for those before it, and after its end
	from := int64(0)
	next := func() ([]resp.Reply, error) {
		if p == nil {
			p = newReplyPart(kind, ranks, proto, replyPartBytes)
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
	list, width := tx.newList(kind), widthOf(kind)
	list.Expect(int(ranks * width))
	each(tx, 0, func(r resp.Reply) bool {
		list.add(&r)
		return !list.IsLong() || list.Len()%width != 0
	})
	if list.Len() == ranks*width || tx.failed() {
		return list.Reply(kind)
	}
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

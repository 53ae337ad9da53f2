package fsm

import (
	"bytes"
	"errors"
	"fmt"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// A reply in memory counts against the limits of its unit and of its entry. The count is the same on all nodes,
// although only the node that answers keeps a long reply. Commands gather elements in a ReplyList, which counts while
// it grows. Elements that can be read again later are streamed by LongReplyOf, and do not count.

const (
	// The first listWideBytes of a ReplyList are ordinary replies. Further elements are packed, and take
	// packedReplyBytes each besides their text.
	listWideBytes, packedReplyBytes = 1 << 20, 16
	// listSharedMax is how many short elements of a ReplyList may refer to their pages. Further ones are copied,
	// because each element may keep a whole page in memory.
	listSharedMax = 1000
	// loggedWholeMax is about the largest reply that a call in the log builds in memory if it could stream. It is
	// higher than replyWholeMax, because the log has to wait for the write buffers before a reply can be streamed.
	loggedWholeMax = 4 << 20
	// loggedReadsMax is how much the reads between writes build in memory during one Apply. After that, every reply of
	// at least loggedReadMin bytes is streamed, which is the memory that streaming itself takes. The
	// replies of earlier calls of Apply are with their clients by then, and Request.Room bounds their sum.
	loggedReadsMax, loggedReadMin = 16 << 20, resp.PartBytes
	// batchBytes is the size at which a call stops if its client will ask for more: see ReplyList.HasEnough.
	batchBytes = 8 << 20
)

// replyBudget counts the memory of the replies that a transaction builds.
type replyBudget struct {
	ofCommand int64 // bytes of the complete lists of the current command
	ofUnit    int64 // bytes of the replies to the earlier calls of the unit
	ofReads   int64 // bytes that the reads of a request with writes keep in memory, besides lists
	ofBatch   int64 // bytes of the lists of all reads between writes, since Apply was called
	stored    int64 // bytes of the pages that the unit has stored since its last streamed reply

	unwanted  bool // another node answers the request
	inScript  bool // the replies go to a script
	wantsTurn bool // the call was abandoned, and runs again when it has the turn
	hasTurn   bool // see Txn.awaitTurn

	// Of the current read.
	views   openViews
	seen    readSet
	refusal resp.Reply // see Txn.refuse
}

func (b *replyBudget) beginCommand() { b.ofCommand = 0 }

func (b *replyBudget) beginUnit() {
	b.ofUnit = 0
	b.stored = 0
}

func (b *replyBudget) setInScript(inScript bool) {
	b.inScript = inScript
	b.ofCommand = 0
}

// used returns the bytes that count against the limit of the current call.
func (b *replyBudget) used(write bool) int64 {
	if write {
		return b.ofCommand + b.ofUnit
	}
	return b.ofCommand
}

// listReply counts the reply of a call that has written. If the call has made lists, they count instead, because only
// the node that answers has their elements.
func (b *replyBudget) listReply(reply *resp.Reply) {
	if b.ofCommand == 0 {
		b.ofCommand = sizeOfReply(reply, replyBytes)
	}
}

// endWrite adds the reply of a call that has written to the replies of its unit.
func (b *replyBudget) endWrite() { b.ofUnit += b.ofCommand }

// charge counts bytes that stay in memory until the entry is applied, and returns the total that they belong to.
func (b *replyBudget) charge(bytes int64, write bool) (total int64) {
	if write {
		b.ofUnit += bytes
		return b.ofUnit
	}
	b.ofReads += bytes
	return b.ofReads
}

// pinPages counts the pages that the view of a write's streamed reply keeps, although later calls may replace them.
// changed is what the unit has changed.
func (b *replyBudget) pinPages(changed int64) {
	b.ofCommand = b.ofCommand + min(b.stored, changed)
	b.stored = 0
}

func errReplyBytes(limit int64) resp.Reply {
	return resp.NewError(fmt.Sprintf("ERR this would hold more than %d MB of replies in memory, and was not executed: "+
		"ask for fewer elements at a time, or give all nodes larger caches (cache-bytes)", limit>>20))
}

// BoundReply ends a call with an error if the given number of further bytes for its reply would exceed the limit of
// UnitBytes. Before gate.BoundedCalls, calls that write have no such limit.
func (tx *Txn) BoundReply(bytes int64) {
	bytes += tx.replies.used(tx.mode.writes())
	limit := tx.UnitBytes()
	if limit > 0 && bytes > limit && (!tx.mode.writes() || tx.Version() >= gate.BoundedCalls) {
		tx.refuse(errReplyBytes(limit))
	}
	if limit > 0 {
		tx.awaitTurn(bytes, limit)
	}
}

// refuse ends a call with an error. A write is undone with its unit. A read ends without affecting the unit, since it
// runs on one node only.
func (tx *Txn) refuse(reply resp.Reply) {
	if tx.mode.writes() {
		tx.CutOff(reply)
	}
	tx.replies.refusal = reply
	panic(cutOff{})
}

// Whole returns a reply with all its elements in memory, within the bound of BoundReply.
func (tx *Txn) Whole(reply resp.Reply) (resp.Reply, error) {
	tx.replies.beginCommand() // a list shrinks while it is read
	if s := reply.Stream; s != nil && s.Kind != resp.Bulk {
		bytes, next := s.Len*replyBytes, s.Next
		tx.BoundReply(bytes)
		s.Next = func() ([]resp.Reply, error) {
			part, err := next()
			for i := range part {
				bytes += sizeOfReply(&part[i], replyBytes) - replyBytes
			}
			tx.BoundReply(bytes)
			return part, err
		}
	}
	return reply.Whole()
}

// sizeOfReply returns the bytes of all texts in a reply, plus an overhead of each bytes for every nested reply. A
// long string counts even if it is streamed, because streaming differs between nodes.
func sizeOfReply(r *resp.Reply, each int64) int64 {
	size := each + int64(len(r.Bytes)+len(r.Text))
	if r.Stream != nil && r.Kind == resp.Bulk {
		size += r.Stream.Len
	} else if r.Stream != nil {
		size += r.Stream.Held
	}
	for i := range r.Elems {
		size += sizeOfReply(&r.Elems[i], each)
	}
	return size
}

// ReplyList gathers the elements of a reply, within the bound of BoundReply.
type ReplyList struct {
	tx           *Txn
	kept         resp.List
	count, bytes int64
	unchecked    int64 // up to this size of all replies, BoundReply has no effect
}

// NewList returns an empty list, for any aggregate but Pairs and PairMap.
func (tx *Txn) NewList() ReplyList { return tx.newList(resp.Array) }

func (tx *Txn) newList(kind resp.Kind) ReplyList {
	return ReplyList{
		tx:        tx,
		kept:      resp.NewList(kind, tx.Internal().Protocol()),
		unchecked: tx.UnitBytes() / turnShare,
	}
}

// Protocol returns the version of RESP in which the current command may encode its elements, or 0: see resp.Builder.
// Scripts and custom commands need values. So do writes, whose replies are counted and stored by all nodes alike.
func (in Internal) Protocol() int {
	if tx := in.tx; !tx.mode.intendsWrite() && !tx.replies.inScript {
		return tx.request.protocol
	}
	return 0
}

// Expect announces that about n elements will be added.
func (l *ReplyList) Expect(n int) { l.kept.Expect(n) }

// Add appends an element.
func (l *ReplyList) Add(r resp.Reply) { l.add(&r) }

func (l *ReplyList) add(r *resp.Reply) {
	each, kept := int64(replyBytes), true
	if l.bytes >= listWideBytes { // from here on the reply is a resp.Stream on all nodes, which no command inspects
		each, kept = packedReplyBytes, l.tx.wantsElements()
	}
	if each == replyBytes && l.count >= listSharedMax && len(r.Bytes) < btree.PageBytes && !l.kept.Copies(r) {
		r.Bytes = bytes.Clone(r.Bytes)
	}
	l.count, l.bytes = l.count+1, l.bytes+sizeOfReply(r, each)
	if l.bytes+l.tx.replies.used(true) > l.unchecked {
		l.tx.BoundReply(l.bytes)
	}
	if kept {
		l.kept.Add(r)
	}
}

// wantsElements reports whether the elements of a long reply will be used on this node.
func (tx *Txn) wantsElements() bool {
	return tx.replies.inScript || !tx.replies.unwanted && tx.mode != modeReplay
}

// Len returns the number of elements.
func (l *ReplyList) Len() int64 { return l.count }

// HasEnough reports whether a command should stop here, if it may return fewer elements than its client has asked
// for.
func (l *ReplyList) HasEnough() bool {
	tx := l.tx
	return l.count > 0 && tx.replies.ofCommand+l.bytes >= tx.env.scaled(batchBytes) &&
		(!tx.mode.writes() || tx.Version() >= gate.BoundedCalls)
}

// IsLong reports whether the command should abandon the list and answer with LongReplyOf.
func (l *ReplyList) IsLong() bool {
	switch tx := l.tx; {
	case tx.replies.inScript || tx.mode.writes() && tx.Version() < gate.BoundedCalls:
		return false
	case !tx.InLog():
		return l.bytes >= tx.env.scaled(replyWholeMax)
	case !tx.mode.writes() && tx.replies.ofBatch >= tx.env.scaled(loggedReadsMax):
		return l.bytes >= loggedReadMin
	default:
		return l.bytes >= tx.env.scaled(loggedWholeMax)
	}
}

// Reply returns the elements as an aggregate. The list must not be used again.
func (l *ReplyList) Reply(kind resp.Kind) resp.Reply {
	tx := l.tx
	tx.replies.ofCommand += l.bytes
	if tx.mode == modeBetween {
		tx.replies.ofBatch += l.bytes
	}
	if l.kept.Len() < l.count {
		return unwantedReply(kind, l.count)
	}
	return l.kept.Reply(kind)
}

var errUnwanted = errors.New("the elements of this reply were not kept")

// unwantedReply stands for a long reply on a node that does not send it.
func unwantedReply(kind resp.Kind, count int64) resp.Reply {
	return resp.NewStream(&resp.Stream{
		Kind:  kind,
		Len:   count,
		Next:  func() ([]resp.Reply, error) { return nil, errUnwanted },
		Close: func() {},
	})
}

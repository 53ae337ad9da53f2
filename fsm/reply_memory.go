package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/datatype/btree"
	"redoubt/internal/redis/resp"
)

// Replies held in memory count towards the unit and entry limits. Only the client's node keeps a long reply, but for
// determinism every node accounts for it. Commands collect elements in a ReplyList, which checks the limit as it grows.
// Elements that can be reread later are streamed by LongReplyOf instead, and do not count.

const (
	// The first listWideBytes of a ReplyList are ordinary replies. Further elements are packed, and take
	// packedReplyBytes each besides their text.
	listWideBytes, packedReplyBytes = 1 << 20, 16
	// sharedElementsMax is how many short elements in the replies to a request may refer to their pages. Further ones
	// are copied, because each element may keep a whole page in memory.
	sharedElementsMax = 1000
	// loggedWholeMax is roughly the largest reply that a call in the log builds in memory if it could stream. It is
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

	unwanted bool // another node answers the request
	inScript bool // the replies go to a script

	seat        readSeat // that the call holds, or nil: see largeReadSeats
	awaitedSeat readSeat // the call was aborted, and runs again once it holds this seat
	usesDisk    bool     // see Txn.noteDiskUse
	checkedMB   int64    // see Txn.refuseIfExhausted

	// State of the current read.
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

// listReply charges for a write's reply. If the call built any ReplyLists, their size is used instead, because only the
// replying node holds their elements.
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

// pinPages charges for the pages that a write's streamed reply pins through its view, even if later calls replace them.
// changed is the number of bytes that the unit has changed.
func (b *replyBudget) pinPages(changed int64) {
	b.ofCommand += min(b.stored, changed)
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
		tx.throttleLargeRead(bytes, limit)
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
		kept:      resp.NewList(kind, tx.Protocol()),
		unchecked: tx.UnitBytes() / largeReadShare,
	}
}

// Protocol returns the version of RESP in which the current command may encode its elements, or 0: see resp.Builder.
// Scripts and custom commands need values. So do writes, whose replies are counted and stored by all nodes alike.
func (tx *Txn) Protocol() int {
	if tx := tx; !tx.mode.intendsWrite() && !tx.replies.inScript {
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
	if each == replyBytes && r.Bytes != nil && len(r.Bytes) < btree.PageBytes && !l.kept.Copies(r) {
		l.tx.request.sharedElements++
		if l.tx.request.sharedElements > sharedElementsMax {
			r.Bytes = bytes.Clone(r.Bytes)
		}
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
		return l.bytes >= tx.env.wholeReplyBytes()
	case tx.request.pop != nil:
		return l.bytes >= tx.env.scaled(popReplyMax)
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

// Read replies are built on a single node and stay in memory until the client consumes them, so the server sets their
// quota: see Request.Room. The quota never affects writes or the state.

// RepliesFree is how many bytes the replies to the reads of a request may take before Request.Room is asked.
const RepliesFree = 64 << 10

// errNoRoom returns the error reply for an exceeded reply quota. LackedRoom recovers bytes from it.
func errNoRoom(bytes int64) resp.Reply {
	reply := resp.NewFailure(resp.CauseReplyQuota,
		"OOM the replies of this request have no room in maxmemory-clients: read less at once, or try again later")
	reply.Int = bytes
	return reply
}

// LackedRoom returns 0 unless Request.Room has rejected this reply. In that case the call counts as not executed, and
// the result is how many bytes the replies of the request would have taken up to this one.
func LackedRoom(reply *resp.Reply) int64 {
	if reply.Cause != resp.CauseReplyQuota {
		return 0
	}
	return reply.Int
}

// LeaveRest cuts a postponed request short, and reports whether it did. This applies to a request that has yielded to
// blocked clients, to a Resumable one with a redirect, and to one with a Room whose replies are already large, whose
// last reply exceeded the quota, or that is Outdated. The remaining calls get the error that LackedRoom recognizes,
// which makes the server flush the finished replies and then recheck and retry those calls.
func (r *Request) LeaveRest() bool {
	var bytes int64
	switch {
	case r.Yielded:
	case r.Resumable && FirstMoved(r.Replies) >= 0:
	case r.Room == nil || len(r.Replies) == 0:
		return false
	default:
		bytes = LackedRoom(&r.Replies[len(r.Replies)-1])
		if bytes == 0 {
			bytes = (&resp.Reply{Elems: r.Replies}).Memory()
			if bytes < loggedWholeMax && !r.Outdated {
				return false
			}
		}
	}
	if r.Trace != nil && len(r.Replies) < len(r.Calls) {
		r.Trace.Begin(len(r.Replies)) // forgets the commands of a unit that was rolled back
	}
	for range r.Calls[len(r.Replies):] {
		r.Replies = append(r.Replies, errNoRoom(max(bytes, 1)))
	}
	return true
}

// replyQuota counts the memory of the replies to the reads of a request.
type replyQuota struct {
	ask       func(before, after int64) bool // Request.Room; nil: no limit
	taken     int64
	overdraft int64 // taken without permission by short and deferred replies: see executor.deferRead
	lacked    int64 // what the replies would have taken at the first refusal, or 0
}

// allows reports whether a further reply of this size is permitted.
func (q *replyQuota) allows(bytes int64) bool {
	return q.ask == nil || q.taken+bytes <= RepliesFree || q.ask(q.taken, q.taken+bytes)
}

// take counts a reply if it is permitted, and reports whether it is.
func (q *replyQuota) take(bytes int64) bool {
	ok := q.allows(bytes)
	if ok {
		q.taken += bytes
	}
	return ok
}

// overdraw counts bytes that are not permitted, and returns the sum of all such bytes.
func (q *replyQuota) overdraw(bytes int64) int64 {
	q.overdraft += bytes
	return q.overdraft
}

// refuse returns the error for a reply of this size, or the earlier error if there was a refusal before.
func (q *replyQuota) refuse(bytes int64) resp.Reply {
	q.lacked = cmp.Or(q.lacked, q.taken+bytes)
	return errNoRoom(q.lacked)
}

// HasRoom reports whether the reply of the current call may take the given number of bytes. A read that can stream
// its reply asks before it gathers many elements.
func (tx *Txn) HasRoom(bytes int64) bool { return tx.request.quota.allows(bytes) }

// Gathered counts the memory of elements that a command needs all at once, for example to sort them. The count must be
// the same on all nodes, so a command adds lengths and constants, never capacities.
type Gathered struct {
	tx           *Txn
	bytes, limit int64
}

// Gather begins a count whose limit is UnitBytes.
func (tx *Txn) Gather() Gathered {
	if tx.mode.writes() && tx.Version() < gate.GatheredBytes {
		return Gathered{}
	}
	return Gathered{tx: tx, limit: tx.UnitBytes()}
}

// Add counts bytes that the command is about to keep. It ends the call with an error if the count exceeds the limit.
func (g *Gathered) Add(bytes int64) {
	g.bytes += bytes
	if g.bytes > g.limit && g.limit > 0 {
		g.tx.refuse(resp.NewError(fmt.Sprintf("ERR this would gather more than %d MB of elements in memory, and was "+
			"not executed: do it in several steps, or give all nodes larger caches (cache-bytes)", g.limit>>20)))
	}
	if g.limit > 0 {
		g.tx.throttleLargeRead(g.bytes, g.limit)
	}
}

// Holding adds the gathered bytes to the memory of a streamed reply, which retains the elements until it has been sent.
func (g *Gathered) Holding(reply resp.Reply) resp.Reply {
	if reply.Stream != nil {
		reply.Stream.Held += g.bytes
	}
	return reply
}

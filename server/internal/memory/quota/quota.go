// Package quota charges the memory that the engine uses on behalf of a client to that client's share of
// maxmemory-clients: the copies of its writes, and the replies that are built but not yet written.
package quota

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/socket/connection"
)

const (
	// logCopies is how many times a write is copied until it is applied: into the entry, the log and the state.
	logCopies = 3
	// freeWriteBytes is the size of the largest write that is not charged. Most writes are that small, and charging
	// takes a lock.
	freeWriteBytes = 4 << 10
	// pipelineReplyBytes is the size of the replies at which a pipeline of reads pauses until they are written.
	pipelineReplyBytes = 1 << 20
)

// Charge records the memory charged to a request in flight.
type Charge struct {
	copies        int64
	writes, whole bool
}

// Charge waits for memory for the copies of a request's writes, and lets the engine charge the replies. Unless it
// fails, Settle has to follow. whole is set if the request must be answered completely. Otherwise the reads at its end
// may be left unanswered: see AnsweredCalls.
//
// If Shortfall of the error of Charge or Settle is positive, nothing was executed because the replies need more memory.
func (r *Account) Charge(req *fsm.Request, whole bool) (Charge, error) {
	c, size := Charge{whole: whole}, 0
	for i := range req.Calls {
		if call := &req.Calls[i]; !call.Read {
			c.writes = true
			for _, arg := range call.Args {
				size += len(arg)
			}
		}
	}
	if c.writes && r.ExpectsReplies(req) {
		if bytes := min(r.expected.Swap(0), r.share.RepliesMax()); !r.cover(bytes, r.try) {
			return Charge{}, shortfall(bytes)
		}
	}
	c.copies = WriteCharge(size)
	if c.copies > 0 && !r.share.Take(connection.Copies, c.copies) {
		return Charge{}, ErrDisconnected
	}
	r.Offer(req, c.writes, whole)
	return c, nil
}

// Settle releases the charge for a completed request's copies, and returns its final error. err is the engine's error.
func (r *Account) Settle(c Charge, req *fsm.Request, err error) error {
	r.share.Give(connection.Copies, c.copies)
	if err != nil {
		return err
	}
	return r.check(req, c.writes, c.whole)
}

// ErrDisconnected is the error of a request whose client was disconnected while it waited for memory.
var ErrDisconnected = fmt.Errorf("%w", nodeinfo.ErrClosed)

// WriteCharge returns the memory that is charged for a write of the given size.
func WriteCharge(size int) int64 {
	if size <= freeWriteBytes {
		return 0
	}
	return logCopies * int64(size)
}

// shortfall is the error of a request that has to be repeated once this many bytes are reserved for its replies.
type shortfall int64

func (shortfall) Error() string { return "no memory for the replies" }

// Shortfall returns how many bytes have to be reserved by Await before the request that failed with err is
// repeated. It returns 0 for errors with other causes.
func Shortfall(err error) int64 {
	if err == nil {
		return 0
	}
	var bytes shortfall
	errors.As(err, &bytes)
	return int64(bytes)
}

// Account is the memory that one client has reserved for replies. Init must be called first.
type Account struct {
	share    *connection.Share
	reserved atomic.Int64 // after nodeinfo.ErrUncertain the engine may still add to it
	expected atomic.Int64 // the size of the replies to the reads in the last request with writes: see ExpectsReplies
	// The variants of fsm.Request.Room, created once to avoid an allocation per request.
	forPipeline, forTransaction, forWrites func(before, after int64) bool
}

// Init sets the share of the budget that the account is charged to.
func (r *Account) Init(share *connection.Share) {
	r.share = share
	r.forTransaction = func(_, after int64) bool { return r.cover(after, r.try) }
	r.forPipeline = func(before, after int64) bool { return before <= pipelineReplyBytes && r.cover(after, r.try) }
	r.forWrites = func(_, after int64) bool {
		r.expected.Store(after)
		return r.cover(after, share.Borrow) // reads between writes can't be repeated
	}
}

// try takes n bytes if they are available without waiting.
func (r *Account) try(n int64) bool { return r.share.TryTake(connection.Replies, n) }

// ExpectsReplies reports whether a request with writes is likely to contain reads with large replies, as the
// previous one did. Their memory is then reserved before the request is proposed, because a read in the log can
// only be deferred, which is slow, or refused.
func (r *Account) ExpectsReplies(req *fsm.Request) bool {
	return r.expected.Load() > 0 && slices.ContainsFunc(req.Calls, func(c fsm.Call) bool { return c.Read })
}

// Offer lets the engine reserve memory for the replies of a request.
func (r *Account) Offer(req *fsm.Request, writes, whole bool) {
	switch {
	case writes:
		req.Room = r.forWrites
	case whole:
		req.Room = r.forTransaction
	default:
		req.Room = r.forPipeline
	}
}

// withEncoding adds to the size of replies the memory needed to write them: one part of a stream, and the buffer in
// which it is encoded, which may be twice as large. Short replies are encoded at once, and the buffer replaces
// them.
func withEncoding(bytes int64) int64 {
	if bytes < resp.PartBytes {
		return bytes
	}
	return bytes + 3*resp.PartBytes
}

// cover extends the reservation to replies of the given size. It takes a little more, since replies grow call by
// call.
func (r *Account) cover(bytes int64, take func(n int64) bool) bool {
	n := withEncoding(bytes) - r.reserved.Load()
	if n <= 0 {
		return true
	}
	n += fsm.RepliesFree
	if !take(n) {
		return false
	}
	r.reserved.Add(n)
	return true
}

// check returns a shortfall if the engine has answered no call of a pipeline, or not all calls of a read-only
// transaction. It rejects a transaction whose replies exceed the limit of one client.
func (r *Account) check(req *fsm.Request, writes, whole bool) error {
	answered, missing := AnsweredCalls(req)
	switch {
	case missing == 0, answered > 0 && (writes || !whole):
		return nil
	case !whole:
		return shortfall(missing)
	case r.reserved.Load() > r.share.RepliesMax() && answered > 0:
		return nodeinfo.Refusal{Reply: resp.NewError(req.Replies[answered].Text)}
	case answered == len(req.Calls)-1:
		return shortfall(missing)
	}
	return shortfall(max(missing, min(2*missing, r.share.RepliesMax()))) // the later calls have replies, too
}

// AnsweredCalls returns how many calls precede the trailing reads that got no memory for their replies. missing is
// the size of the replies up to and including the first of those reads.
func AnsweredCalls(req *fsm.Request) (n int, missing int64) {
	for n = len(req.Replies); n > 0; n-- {
		bytes := fsm.LackedRoom(&req.Replies[n-1])
		if bytes == 0 {
			break
		}
		missing = bytes
	}
	return n, missing
}

// Await waits until memory for replies of the given size is reserved. It returns false if the connection has ended.
func (r *Account) Await(bytes int64) bool {
	r.Release()
	return r.cover(bytes, r.take)
}

// Gather extends the reservation to replies of the given size that arrive from other nodes, and waits for the memory.
// It returns false if they exceed GatherMax, or the connection has ended.
func (r *Account) Gather(bytes, valueMax int64) bool {
	return bytes <= fsm.RepliesFree || bytes <= r.GatherMax(valueMax) && r.cover(bytes, r.take)
}

// GatherMax returns the limit of one client. It always has room for one value of valueMax bytes, since a client cannot
// ask for less than that.
func (r *Account) GatherMax(valueMax int64) int64 {
	return max(r.share.RepliesMax(), valueMax+fsm.RepliesFree)
}

func (r *Account) take(n int64) bool { return r.share.Take(connection.Replies, n) }

// Keep charges replies that were built without a reservation, such as those of writes and of commands about the
// node.
func (r *Account) Keep(replies ...resp.Reply) {
	r.KeepBytes((&resp.Reply{Elems: replies}).Memory())
}

// KeepBytes is Keep for replies of the given size.
func (r *Account) KeepBytes(bytes int64) {
	if bytes > fsm.RepliesFree {
		r.cover(min(bytes, r.share.RepliesMax()), func(n int64) bool { return r.share.Force(connection.Replies, n) })
	}
}

// Release returns the reserved memory to the budget.
func (r *Account) Release() {
	if r.reserved.Load() > 0 {
		r.share.Give(connection.Replies, r.reserved.Swap(0))
	}
}

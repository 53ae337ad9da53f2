package archiver

import "time"

const (
	// fullAfter is for how long writes must fail for lack of room before moments are given up.
	fullAfter = 3 * time.Second
	// quotaLife is the least time before an estimate is replaced. A store may take minutes to notice deletions.
	quotaLife = 10 * time.Minute
	// retriedAfter is when the nodes have repeated a refused segment, and have reported the outcome.
	retriedAfter = retryMax + 2*time.Second
)

// reductionDelays says for how long a store must stay full after a deletion before each further share is given up. Its quota
// may be far below its size, or it may not have noticed the deletion. The refusals are the same, so the newer half of
// the history goes slowly, and the last share stays.
var reductionDelays = [shares - 1]time.Duration{
	retriedAfter, retriedAfter, retriedAfter, quotaLife, quotaLife, quotaLife, time.Hour,
}

// quota estimates the bytes that a store grants to the line. It begins with the size at which the store was full, and
// cuts that by shares while the store remains full.
type quota struct {
	bytes      int64 // 0: the store was never full
	reductions int
	reached    bool
	size       int64         // of the line, when it was last observed
	roomAt     time.Duration // when the store last had room, or was first observed
	changedAt  time.Duration // when the estimate was learned or cut, or the full line has shrunk
}

func (q *quota) observe(now time.Duration, bytes int64, full bool) {
	if !full || q.roomAt == 0 {
		q.roomAt = now
	}
	reached := now-q.roomAt >= fullAfter
	switch {
	case reached && !q.reached && (q.bytes == 0 || now-q.changedAt >= quotaLife):
		q.bytes = bytes
		q.reductions = 0
		q.changedAt = now
	case !reached && q.bytes != 0 && bytes > q.bytes:
		q.bytes = bytes
		q.reductions = 0
	case reached && bytes < q.size:
		q.changedAt = now
	case q.reductions < len(reductionDelays) && now-max(q.roomAt, q.changedAt) >= reductionDelays[q.reductions]:
		q.bytes -= q.bytes / int64(shares-q.reductions)
		q.reductions++
		q.changedAt = now
	}
	q.reached = reached
	q.size = bytes
}

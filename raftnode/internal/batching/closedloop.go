package batching

import "time"

const (
	// closedCommits is the number of commits after which a constant number of writers counts as a closed loop.
	closedCommits = 16
	// closedWritersMax is the largest loop that is waited for. A third of more writers is worth a round.
	closedWritersMax = 16
	// backoffFactor is the ratio of the backoff to the wait that has caused it.
	backoffFactor = 32
)

// closedLoop recognizes a few writers that return as soon as they are answered. Their number stays close below its
// peak. If calls arrive at their own pace, that number varies more, and any wait for all writers makes it rise.
type closedLoop struct {
	peak         int
	commits      int           // since the writers were last above the peak, or below half of it
	backoffUntil time.Duration // the end of the backoff after a wait that took too long
}

func (c *closedLoop) isRecognized(now time.Duration) bool {
	return c.commits >= closedCommits && c.peak <= closedWritersMax && now >= c.backoffUntil
}

func (c *closedLoop) noteWriters(writers int) {
	if writers > c.peak {
		c.restart(writers)
	}
}

func (c *closedLoop) noteCommit(writers int) {
	c.commits++
	if writers > c.peak || 2*writers < c.peak {
		c.restart(writers)
	}
}

func (c *closedLoop) restart(writers int) {
	c.peak = writers
	c.commits = 0
}

// backOff bounds the share of time that is lost to writers that pause, or that depend on the queued proposals.
func (c *closedLoop) backOff(waited, now time.Duration) {
	c.backoffUntil = now + backoffFactor*min(waited, WaitMax)
}

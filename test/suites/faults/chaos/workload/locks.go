package workload

import (
	"fmt"
	"slices"
	"time"
)

// expirySlack allows for the delay of the messages by which the cluster's time passes to a new leader or shard.
const expirySlack = 50 * time.Millisecond

// locks follows the recipe for a lock with a fencing token in docs/guides/use-a-fenced-lock.md.
type locks struct {
	attempts journal[lockAttempt]
}

type lockAttempt struct {
	key            string
	ttl            time.Duration
	acquire        *call
	token, release *call // nil if not sent
}

func newLocks() *workload {
	l := &locks{}
	return &workload{
		record: record{name: "locks"},
		rate:   1,
		goals:  []string{"fencing token"},
		roles:  slices.Repeat([]role{{step: l.step}}, 3),
		finish: func(c *client) error {
			for _, attempts := range groupBy(l.attempts.all(), func(a lockAttempt) string { return a.key }) {
				c.record.report(checkLock(attempts, &c.env.conditions))
			}
			return nil
		},
	}
}

func (l *locks) step(c *client) {
	a := lockAttempt{key: fmt.Sprint(c.burstPrefix(), "lock:", c.env.Seed%100), ttl: pick(c.random, 2*Beat, 9*Beat)}
	owner := c.env.unique()
	a.acquire = c.do("SET", a.key, owner, "NX", "PX", fmt.Sprint(a.ttl.Milliseconds()))
	if a.granted() {
		a.token = c.do("VERSION", a.key, "IFEQ", owner)
		c.reach("fencing token", a.fence() > 0)
		if !c.oneIn(3) {
			c.pause(pick(c.random, jitter, a.ttl*3/2))
			a.release = c.do("DELEX", a.key, "IFEQ", owner)
		}
	}
	l.attempts.add(a)
}

func (a lockAttempt) granted() bool { return a.acquire.done() && !a.denied() }
func (a lockAttempt) denied() bool  { return a.acquire.reply.null() }

// fence returns the fencing token of a granted lock, or 0.
func (a lockAttempt) fence() int { return a.token.reply.number() }

// outlasts reports whether a granted lock can neither have expired nor been released before k ended.
func (a lockAttempt) outlasts(k *call) bool {
	released := a.release != nil && a.release != k && a.release.mayAffect(k)
	return !released && k.end.at.Sub(a.acquire.begin.at) < a.ttl-expirySlack
}

// mayHold reports whether k can have found the lock held. Only a calm cluster's time is certain to advance.
func (a lockAttempt) mayHold(k *call, c *conditions) bool {
	life := a.ttl + expirySlack
	expired := k.begin.at.Sub(a.acquire.end.at) > life && c.calmFor(life, k)
	released := a.release != nil && a.release.settledBefore(k)
	return !a.denied() && a.acquire.mayAffect(k) && !expired && !released
}

func checkLock(attempts []lockAttempt, c *conditions) error {
	holders := filter(attempts, lockAttempt.granted)
	for _, a := range holders {
		for _, k := range []*call{a.token, a.release} {
			switch {
			case k == nil || !k.done():
			case k.reply.number() == 0 && a.outlasts(k):
				return violation("a lock vanished before its expiry", a.acquire, k)
			case k.reply.number() != 0 && !a.mayHold(k, c):
				return violation("a lock outlived its expiry", a.acquire, k)
			}
		}
		for _, b := range holders {
			if a != b && a.outlasts(b.acquire) && b.outlasts(a.acquire) {
				return violation("a lock had two holders", a.acquire, a.release, b.acquire, b.release)
			}
			if a.acquire.precedes(b.acquire) && b.fence() != 0 && b.fence() <= a.fence() {
				return violation("the fencing token did not rise", a.acquire, a.token, b.acquire, b.token)
			}
		}
	}
	for _, loser := range filter(attempts, lockAttempt.denied) {
		if !slices.ContainsFunc(attempts, func(a lockAttempt) bool { return a.mayHold(loser.acquire, c) }) {
			return violation("a free lock was denied", loser.acquire)
		}
	}
	return nil
}

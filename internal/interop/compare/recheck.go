package compare

import (
	"context"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/system/await"
)

const (
	onlyHere  = "is only here"
	onlyThere = "is missing here"
	changed   = "has changed while it was read"
)

// suspect is a key that has differed in every check so far.
type suspect struct {
	key         string
	here, there seen
}

// seen records a key's summary on one side, and when that summary was first observed.
type seen struct {
	summary
	since time.Time
}

// Limits on the suspects that wait for another check.
const (
	suspectsMax     = 50_000
	suspectBytesMax = 16 << 20
)

// A difference counts once it has lasted for the settle time, which is Options.Settle plus the replication lag.
const (
	checksPerSettle = 4
	maxSettles      = 3           // settle times after which a key that keeps changing is reported
	lagMax          = time.Minute // bounds the wait for a cluster that is stuck
)

// check reads keys on both sides, and describes the difference of each key, or returns "" for an equal one.
func (c *comparison) check(keys []string) (here, there []summary, what []string, err error) {
	err = c.both(func(s *side) (err error) {
		if s == c.here {
			here, err = s.summarise(keys)
		} else {
			there, err = s.summarise(keys)
		}
		return err
	})
	what = make([]string, len(keys))
	for i := 0; i < len(keys) && err == nil; i++ {
		what[i] = c.difference(&here[i], &there[i])
		if what[i] == "" && here[i].parts[fieldTimes] != there[i].parts[fieldTimes] {
			what[i], err = c.fieldTimes(keys[i])
		}
	}
	return here, there, what, err
}

// firstCheck compares keys, and keeps those that differ as suspects.
func (c *comparison) firstCheck(ctx context.Context, keys []string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	now := time.Now()
	here, there, what, err := c.check(keys)
	if err != nil {
		return err
	}
	for i, key := range keys {
		if what[i] != "" {
			c.suspects = append(c.suspects, suspect{key, seen{here[i], now}, seen{there[i], now}})
			c.suspectBytes += len(key)
		} else if here[i].unread {
			c.Unread++
		}
	}
	if len(c.suspects) < suspectsMax && c.suspectBytes < suspectBytesMax {
		return nil
	}
	return c.settle(ctx)
}

// settle checks the suspects again until each is equal or reported.
func (c *comparison) settle(ctx context.Context) error {
	settleTime := c.Settle + min(max(c.here.lag(), c.there.lag()), lagMax)
	for checks := 1; len(c.suspects) > 0; checks++ {
		next := time.After(settleTime / checksPerSettle)
		var left []suspect
		for page := range slices.Chunk(c.suspects, pageKeys) {
			still, err := c.recheck(page, settleTime, checks > maxSettles*checksPerSettle)
			if err != nil {
				return err
			}
			left = append(left, still...)
		}
		c.suspects = left
		if left == nil {
			break
		}
		if !await.Receive(ctx, next) {
			return ctx.Err()
		}
	}
	c.suspectBytes = 0
	return nil
}

// recheck returns the suspects that are neither cleared nor reported.
func (c *comparison) recheck(suspects []suspect, settleTime time.Duration, isLast bool) (left []suspect, err error) {
	keys := make([]string, len(suspects))
	for i := range suspects {
		keys[i] = suspects[i].key
	}
	now := time.Now()
	here, there, what, err := c.check(keys)
	if err != nil {
		return nil, err
	}
	for i, s := range suspects {
		stable := max(c.stableFor(&s.here, &here[i], now), c.stableFor(&s.there, &there[i], now))
		settled := stable >= settleTime && !here[i].torn && !there[i].torn
		switch {
		case what[i] == "" && here[i].unread:
			c.Unread++
		case what[i] == "":
		case settled || isLast:
			c.Report(Difference{DB: c.db, Name: s.key, What: what[i], Changes: !settled})
		default:
			left = append(left, s)
		}
	}
	return left, nil
}

// stableFor records the current summary of a side, and returns for how long it has been unchanged.
func (c *comparison) stableFor(before *seen, has *summary, now time.Time) time.Duration {
	if c.difference(&before.summary, has) != "" || before.parts != has.parts {
		*before = seen{*has, now}
	}
	return now.Sub(before.since)
}

// difference describes how two keys differ, ignoring field expiry times.
func (c *comparison) difference(here, there *summary) string {
	switch {
	case here.torn || there.torn:
		return changed
	case here.kind == there.kind:
	case here.kind == "none":
		return fmt.Sprintf("%s (%s)", onlyThere, there.kind)
	case there.kind == "none":
		return fmt.Sprintf("%s (%s)", onlyHere, here.kind)
	default:
		return fmt.Sprintf("has the type %s here and %s there", here.kind, there.kind)
	}
	if here.length != there.length {
		return fmt.Sprintf("has the length %d here and %d there", here.length, there.length)
	}
	for p, name := range partNames {
		if here.parts[p] != there.parts[p] {
			return "has " + name
		}
	}
	return c.timeDifference(here.expireAt, there.expireAt)
}

// timeDifference describes how two expiry times differ. -1 is never.
func (c *comparison) timeDifference(here, there int64) string {
	if (here < 0) == (there < 0) && max(here, there)-min(here, there) <= c.Tolerance.Milliseconds() {
		return ""
	}
	text := func(at int64) string {
		if at < 0 {
			return "never"
		}
		return time.UnixMilli(at).UTC().Format("2006-01-02T15:04:05.000Z")
	}
	return fmt.Sprintf("expires %s here and %s there", text(here), text(there))
}

// fieldTimes compares the times of a hash's fields one by one: a digest has no tolerance.
func (c *comparison) fieldTimes(key string) (what string, err error) {
	if !c.here.hasFieldTimes || !c.there.hasFieldTimes {
		return "has fields that expire on one side only", nil
	}
	for cursor, p := "0", firstPage; ; {
		var items [][]byte
		var here, there []int64
		torn, err := c.here.ask(key, []any{"HSCAN", key, cursor, "COUNT", p.count}, func(reply any) (err error) {
			cursor, items, err = scanned(reply, 2)
			return err
		})
		if err == nil && !torn && len(items) > 0 {
			here, err = c.here.fieldTimes(key, items)
		}
		if err != nil {
			return "", c.here.named(err)
		}
		if here != nil {
			if there, err = c.there.fieldTimes(key, items); err != nil {
				return "", c.there.named(err)
			}
		}
		if torn || len(here) != len(items)/2 || len(there) != len(here) {
			return changed, nil
		}
		for i := range here {
			if what := c.timeDifference(here[i], there[i]); what != "" {
				return fmt.Sprintf("has the field %.100q, which %s", items[2*i], what), nil
			}
		}
		if cursor == "0" {
			return "", nil
		}
		p = p.next(bytesOf(items))
	}
}

package chaos

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// span is a closed interval of time.
type span struct{ from, to time.Time }

func (s span) overlaps(o span) bool { return !s.from.After(o.to) && !o.from.After(s.to) }

func (s span) String() string { return s.from.Format(timeOfDay) + "-" + s.to.Format(timeOfDay) }

// ledger has the acknowledged writes of one shard. Each adds a member to a set.
type ledger struct {
	key     string
	excused []span // the writes that the operator has given up, or that no copy proves

	mu    sync.Mutex
	acked map[string]span // from the call to its reply
}

// startWriters writes at each node until stop is called.
func (l *ledger) startWriters(nodes []*node, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for _, n := range nodes {
		writers.Go(func() {
			for ctx.Err() == nil {
				_ = l.write(n) // only acknowledged writes count
				time.Sleep(pause)
			}
		})
	}
	return func() {
		cancel()
		writers.Wait()
	}
}

func (l *ledger) write(n *node) error {
	conn, err := n.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	sent := time.Now().Truncate(time.Millisecond) // as in the messages
	member := fmt.Sprintf("%s(%v)", sent.Format(timeOfDay), n)
	if _, err := conn.Do("SADD", l.key, member); err != nil {
		return fmt.Errorf("write at %v: %w", n, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acked[member] = span{sent, time.Now()}
	return nil
}

// missing returns the writes that n lacks, among those acknowledged so far.
func (l *ledger) missing(n *node) (map[string]span, error) {
	l.mu.Lock()
	writes := maps.Clone(l.acked)
	l.mu.Unlock()
	reply, err := n.call("SMEMBERS", l.key)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(writes, func(member string, _ span) bool { return strings.Contains(reply, member) })
	return writes, nil
}

// checkExcused returns an error unless all of the writes that n lacks are excused.
func (l *ledger) checkExcused(n *node, missing map[string]span) error {
	var lost []string
	for member, call := range missing {
		if !slices.ContainsFunc(l.excused, call.overlaps) {
			lost = append(lost, member)
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%v has lost %d writes without consent, from %s to %s; excused are %v",
			n, len(lost), slices.Min(lost), slices.Max(lost), l.excused)
	}
	return nil
}

// audit returns an error if a node lacks a write without an excuse. It forgets the lost writes and uses up the excuses.
// The writers must have stopped.
func (l *ledger) audit(n *node) error {
	missing, err := l.missing(n)
	if err != nil {
		return err
	}
	for member := range missing {
		delete(l.acked, member)
	}
	err = l.checkExcused(n, missing)
	l.excused = nil
	return err
}

package archiver

import (
	"context"
	"maps"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/raftnode"
)

// A clone of a member's volume that runs with the same settings archives to the same timeline. Its writes would look
// like writes that the cluster has lost, and halt the original. But a clone first registers as a writer, under the
// incarnation of a member that is running here, and with a token that this member has never reported. A rollback of
// volumes cannot have that effect. The original therefore logs such a fork as foreign, and only stops archiving.
//
// A process knows nothing about the tokens that it finds at startup, so it has to notice a clone while it runs. It
// checks before shipping after a pause, since the clone of a busy cluster finds the archive ahead and halts instead,
// and at shutdown.

const (
	// clonePause is how long the archive must have been idle for a clone to have started on it.
	clonePause = 2 * segmentInterval
	// recordTimeout bounds the wait for the leader to log a foreign fork.
	recordTimeout = 2 * time.Second
)

// writerLog remembers which writers of the timeline are accounted for. It is guarded by tracker.mu.
type writerLog struct {
	hasListed bool
	known     map[uint64]bool           // tokens that members have reported, or that predate this process
	strangers map[archive.WriterID]bool // the other writers, unless a report has arrived since
}

func (l *writerLog) account(token uint64) {
	if l.known == nil {
		l.known = map[uint64]bool{}
		l.strangers = map[archive.WriterID]bool{}
	}
	l.known[token] = true
}

// noteToken accounts for a token that this node is about to write.
func (tr *tracker) noteToken(token uint64) uint64 {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.writers.account(token)
	return token
}

// noteWriters records a listing of the timeline's writers.
func (tr *tracker) noteWriters(writers []archive.WriterID) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	l := &tr.writers
	l.account(0)
	for _, w := range writers {
		l.known[w.Token] = l.known[w.Token] || !l.hasListed
		l.strangers[w] = true
	}
	l.hasListed = true
	maps.DeleteFunc(l.strangers, func(w archive.WriterID, _ bool) bool { return l.known[w.Token] })
}

// hasClone reports whether a second process has registered as a member that is running in this cluster.
func (tr *tracker) hasClone(s raftnode.Status) bool {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	for w := range tr.writers.strangers {
		isRunning := func(m raftnode.Member) bool {
			p := tr.peers[m.ID]
			return m.Incarnation == w.Incarnation && (m.ID == tr.self || p != nil && p.Token != 0 && tr.isFresh(p))
		}
		if !tr.writers.known[w.Token] && slices.ContainsFunc(s.Members, isRunning) {
			return true
		}
	}
	return false
}

// checkClone closes the archive if a clone has written to it.
func (o *opener) checkClone(ctx context.Context) error {
	writers, err := archive.ReadWriters(ctx, o.cfg.Store, o.line())
	if err != nil {
		return err
	}
	o.tracker.noteWriters(writers)
	return o.refuseClone(ctx)
}

// refuseClone is checkClone for a listing that the tracker has already.
func (o *opener) refuseClone(ctx context.Context) error {
	if !o.tracker.hasClone(o.cfg.Group.Status()) {
		return nil
	}
	err := o.readTimeline(ctx)
	o.refuseFork(o.cfg.Group.Timeline())
	return err
}

// disownClone logs that the archive's epochs beyond this cluster's history belong to a clone, if one has registered.
func (o *opener) disownClone(archived history.Timeline) error {
	own := o.cfg.Group.Timeline()
	isOurs := slices.ContainsFunc(own.Epochs, func(e history.Epoch) bool { return e.Nonce == archived.Current().Nonce })
	fork := history.ForkOf(own, archived)
	if fork == 0 || isOurs || !o.tracker.hasClone(o.cfg.Group.Status()) {
		return nil
	}
	return o.cfg.Group.Record(history.Event{Foreign: fork}, recordTimeout)
}

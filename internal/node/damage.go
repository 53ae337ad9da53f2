package node

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"

	"go.uber.org/zap"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/audit"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/storage/damage"
	"redoubt/internal/storage/engine"
	"redoubt/raftnode"
)

// errCorruptState stops a corrupt node whose healing the cluster would admit.
var errCorruptState = damage.Errorf("the state of this node is corrupt")

// damageMarker records damage or a removal in the directory of a self-healing node, so that the next start can act on it.
type damageMarker struct {
	dir      *datadir.Dir
	selfHeal bool

	mu     sync.Mutex
	mark   *datadir.Mark // the first that was stored
	closed bool
	report func() history.Report // nil until the Raft group runs
}

// attach lets marks describe the log.
func (m *damageMarker) attach(report func() history.Report) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.report = report
}

// heals reports whether the node may heal. A single node has nobody to get its data from.
func (m *damageMarker) heals() bool { return m.selfHeal && m.dir.Identity().Others }

// loadFailed records why the directory does not open. It returns err, as a *damage.Marked if it has left a mark.
func (m *damageMarker) loadFailed(err error) error { return m.record(err, true) }

// runFailed is loadFailed for the error that has stopped a running node.
func (m *damageMarker) runFailed(err error) error {
	if errors.Is(err, fs.ErrNotExist) { // only the files of the data directory are vital to a running node
		err = damage.Wrap(err)
	}
	return m.record(err, errors.Is(err, damage.ErrForgotten))
}

func (m *damageMarker) record(err error, unusable bool) error {
	if m.selfHeal && audit.IsUnreadable(m.dir.FS(), err) {
		// The disk may recover without any change of the files, so the node has to remain free to resume.
		err, unusable = damage.Wrap(err), false
	}
	// The next start finds out whether the node was added again.
	isRemoved := errors.As(err, new(*raftnode.RemovedError))
	if !errors.Is(err, damage.Err) && !isRemoved || !m.heals() {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mark != nil {
		return &damage.Marked{Err: err}
	}
	if m.closed { // the directory is no longer locked
		return err
	}
	mark := datadir.Mark{Why: oneline.Error(err).Error(), Corrupt: errors.Is(err, errCorruptState), Unusable: unusable}
	mark.Abandoned = errors.Is(err, damage.ErrAbandoned)
	if m.report != nil {
		mark.Timeline = m.report().Timeline
	}
	if isRemoved {
		mark = datadir.Mark{Why: "this node was removed from the cluster", Unusable: true}
	}
	if markErr := m.dir.MarkOpen(mark); markErr != nil {
		return errors.Join(err, markErr)
	}
	m.mark = &mark
	return &damage.Marked{Err: err}
}

// close ties the mark to the files, which must be closed.
func (m *damageMarker) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	if m.mark == nil {
		return nil
	}
	return m.dir.MarkClosed(*m.mark)
}

// pebbleLogger passes Pebble's messages to zap.
type pebbleLogger struct {
	*zap.SugaredLogger
	marker *damageMarker
}

func (l pebbleLogger) Infof(format string, args ...any) { l.Debugf(format, args...) }

// Fatalf is called when Pebble cannot continue, for example after a failed fsync. The process then ends, because
// nothing that was written before is certain to be on disk. A fatal hook of the logger finds the cause in a field.
func (l pebbleLogger) Fatalf(format string, args ...any) {
	var cause error
	for _, arg := range args {
		if err, ok := arg.(error); ok {
			cause = oneline.Error(l.marker.runFailed(engine.Classify(err)))
		}
	}
	l.Desugar().Fatal(fmt.Sprintf(format, args...), zap.Error(cause))
}

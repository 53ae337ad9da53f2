package archiver

import (
	"context"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/system/await"
)

// auditShare is the minimum ratio of the time between audits to an audit's duration. An audit may have to list a whole
// day of log.
const auditShare = 50

// auditor checks that the object store still holds everything needed to restore the latest state. It runs on the
// preferred shipper, but on the baseMaker's goroutine, so that a long listing does not delay shipping.
type auditor struct {
	cfg     *Config
	tracker *tracker

	audited         progress      // as of the last completed audit
	at, minInterval time.Duration // when that audit ended, and the minimum delay until the next
	retry           await.Backoff
}

func (a *auditor) step(ctx context.Context) {
	own, writer, problems := a.tracker.state()
	if writer == nil || problems.ship != "" || !a.isDue(own.progress) || !a.tracker.shipsFirst(a.cfg.Group.Status()) {
		return
	}
	began := a.cfg.Clock()
	err := a.auditBase(ctx, writer, own.Base)
	if err == nil {
		err = a.auditLog(ctx, writer, own.progress)
	}
	now := a.cfg.Clock()
	text := ""
	switch {
	case err == nil:
		a.audited = own.progress
		a.at = now
		a.minInterval = auditShare * (now - began)
		a.retry = await.Backoff{}
	case ctx.Err() == nil:
		text = "audit: " + err.Error()
		a.retry.Fail(now, baseRetryMin, baseRetryMax)
		a.cfg.Logger.Warn("failed to audit the archive: retrying", zap.Error(err))
	}
	a.tracker.update(func(_ *report, t *problemSet) { t.audit = text })
}

func (a *auditor) isDue(p progress) bool {
	now := a.cfg.Clock()
	switch {
	case p.Index == 0 || p.Base.Index == 0 || now < a.retry.RetryAt:
		return false
	case p.Base.compare(a.audited.Base) != 0: // a new snapshot may reuse a file that has since been lost
		return true
	case p.Index == a.audited.Index:
		return now-a.at >= max(a.minInterval, idleSurveyInterval)
	}
	return now-a.at >= max(a.minInterval, surveyInterval)
}

// auditBase checks the newest base snapshot, and marks it as flawed if it cannot be restored.
func (a *auditor) auditBase(ctx context.Context, w *archive.Writer, newest base) error {
	known := archive.Base{Index: newest.Index, Time: time.UnixMilli(newest.Time)}
	err := w.AuditBase(ctx, known)
	if archive.IsLoss(err) { // another node may have replaced and pruned the base snapshot meanwhile
		err = w.AuditBase(ctx, known)
	}
	if !archive.IsLoss(err) {
		return err
	}
	a.cfg.Logger.Error("the archive's newest base snapshot cannot be restored: a new one follows", zap.Error(err))
	a.tracker.markFlawed(newest, err.Error())
	return nil
}

// auditLog ships lost entries again. If that is impossible it declares a gap, which triggers a base snapshot.
func (a *auditor) auditLog(ctx context.Context, w *archive.Writer, p progress) error {
	from := max(p.Base.Index, p.Since)
	found, err := w.AuditLog(ctx, from, p.Index)
	if err != nil || found == (archive.LogAudit{}) {
		return err
	}
	// Check again: another node may have merged the segments, or pruned them after a snapshot it has not yet reported.
	bases, err := w.Bases(ctx)
	if err != nil || len(bases) > 0 && bases[0].Index > p.Index {
		return err
	}
	if len(bases) > 0 {
		from = max(from, bases[0].Index)
	}
	found, err = w.AuditLog(ctx, from, p.Index)
	if err != nil {
		return err
	}
	lost := found.LastUnreadable
	if found.LastMissing != 0 {
		shipped := a.reship(ctx, w, found.FirstMissing, found.LastMissing)
		if !shipped {
			lost = max(lost, found.LastMissing)
		}
	}
	if lost > from && ctx.Err() == nil {
		a.cfg.Logger.Error("the archive has a gap: segments are lost or in cold storage. Times from there to the "+
			"next base snapshot cannot be restored", zap.Uint64("last", lost))
		a.tracker.loseLog(lost)
	}
	return nil
}

// reship writes the entries from first to last as one segment, and reports whether that was possible.
func (a *auditor) reship(ctx context.Context, w *archive.Writer, first, last uint64) bool {
	if last > a.cfg.Group.Durable() {
		return false
	}
	entries, _, err := readLog(a.cfg.Log, first, last, a.cfg.segmentLimit())
	if err != nil || uint64(len(entries)) <= last-first {
		return false
	}
	_, err = w.Append(ctx, entries, nil)
	a.cfg.Logger.Warn("the archive has lost log entries: shipping them again", zap.Uint64("first", first),
		zap.Uint64("last", last), zap.Error(err))
	return err == nil
}

// loseLog records a gap that ends with an archived entry.
func (tr *tracker) loseLog(last uint64) {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.own.Since = max(tr.own.Since, last)
	tr.gaps++
}

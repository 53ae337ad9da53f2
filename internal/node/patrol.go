package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/healing"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/await"
)

const (
	damageCheckInterval = time.Second
	// healAgainAfter is how long a node keeps voting after an attempt to heal that has failed for no visible reason.
	healAgainAfter = time.Minute
	// loginBackoffMax bounds the growing delay after a failed login, which the other members record in ACL LOG.
	loginBackoffMax = 30 * time.Second
)

// healingTasks returns the tasks that look for damage which no request meets, and that lead a node into healing.
func (n *Node) healingTasks() []task {
	tasks := []task{every(damageCheckInterval, n.checkInPlace)}
	if n.cfg.SelfHeal {
		auditFiles := func(ctx context.Context) { n.auditor.run(ctx, n.group.Stats(), n.yieldToHealing) }
		tasks = append(tasks, n.markFailure, auditFiles, n.healWhenAdmissible, n.probeLogins)
	}
	return tasks
}

// checkInPlace stops a node whose files were removed, since it would acknowledge writes that no start can find.
func (n *Node) checkInPlace() {
	if err := n.dir.CheckInPlace(); errors.Is(err, damage.Err) {
		n.group.Fail(err)
	}
}

// markFailure leaves the mark even if the program never asks why the node has failed.
func (n *Node) markFailure(ctx context.Context) {
	select {
	case <-n.group.Failed():
	case <-ctx.Done():
	}
	_ = n.marker.runFailed(n.group.Err()) // Err returns the same
}

// yieldToHealing makes a leader corrupt whose damage keeps another member from healing, so that a sound node takes
// over. In all other cases a node with damaged files stays a healthy member: two corrupt nodes of three could not admit
// each other.
func (n *Node) yieldToHealing(finding error) {
	if finding != nil && n.Leading() && n.group.Ledger().Underway != 0 {
		n.group.MarkCorrupt(oneline.Error(finding).Error())
	}
}

// healWhenAdmissible stops a corrupt or damaged node once the cluster would admit its healing. Until then its log and
// its vote count.
func (n *Node) healWhenAdmissible(ctx context.Context) {
	notBefore := time.Now()
	if n.dir.HasPendingIncarnation() {
		notBefore = notBefore.Add(healAgainAfter)
	}
	var logged string
	var loginBackoff time.Duration
	for range await.Every(ctx, damageCheckInterval/4) {
		if n.defect() == nil {
			logged = ""
			continue
		}
		obstacle := n.obstacleToHealing(ctx)
		refusal, isRefusal := errors.AsType[*healing.Refusal](obstacle)
		if isRefusal && (refusal.Reason == healing.NoMajority || refusal.Reason == healing.Busy) {
			notBefore = time.Time{} // this explains the failure of the last attempt
		}
		if obstacle == nil && time.Now().Before(notBefore) {
			await.Sleep(ctx, time.Until(notBefore))
			continue
		}
		switch defect := n.defect(); {
		case defect == nil, ctx.Err() != nil:
		case obstacle == nil:
			n.group.Fail(defect)
			return
		case obstacle.Error() != logged:
			logged = obstacle.Error()
			n.cfg.Logger.Warn("this node has a defect, and keeps voting until it can heal",
				zap.NamedError("defect", oneline.Error(defect)), zap.Error(obstacle))
		}
		if !errors.Is(obstacle, errLoginFails) {
			loginBackoff = 0
			continue
		}
		loginBackoff = min(2*loginBackoff+damageCheckInterval, loginBackoffMax)
		await.Sleep(ctx, loginBackoff)
	}
}

// defect returns why the node should heal, or nil. After a comparison without a majority its state may be the only
// right one.
func (n *Node) defect() error {
	switch {
	case n.group.ProvenCorrupt():
		return fmt.Errorf("%w: %s", errCorruptState, n.group.Corrupt())
	case n.group.Corrupt() != "":
		return nil
	}
	return n.auditor.finding()
}

// obstacleToHealing asks the leader twice, because a member that has failed together with this node counts as active
// for an election timeout. A damaged directory may never open again, so stopping in vain could cost the majority for
// good.
func (n *Node) obstacleToHealing(ctx context.Context) error {
	if !n.marker.heals() {
		return errors.New("a single node cannot heal: make a backup while it runs")
	}
	if err := datadir.CheckRoom(n.dir.FS(), n.cfg.DataDir, uint64(max(n.cfg.MinFreeDisk, 0))); err != nil {
		return err
	}
	if err := n.probeLogin(ctx); err != nil && !errors.Is(err, errNobodyToAsk) {
		return err
	}
	for _, delay := range []time.Duration{0, n.cfg.ElectionTimeout * 3 / 2} {
		if !await.Sleep(ctx, delay) {
			return ctx.Err()
		}
		if refusal := n.group.CheckHealing(n.id.NodeID, n.cfg.RequestTimeout); refusal != nil {
			return refusal
		}
	}
	return nil
}

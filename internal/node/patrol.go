package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/await"
	"redoubt/internal/damage"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/oneline"
)

const (
	patrolInterval = time.Second
	// auditPause is the pause after an audit, as a multiple of its duration.
	auditPause = 20
	// healAgainAfter is how long a corrupt node keeps voting after an attempt to heal that has come to nothing.
	healAgainAfter = time.Minute
)

// patrol returns the tasks that look for damage which no request meets, and that lead a node into healing.
func (n *Node) patrol() []task {
	tasks := []task{every(patrolInterval, n.checkInPlace)}
	if n.cfg.SelfHeal {
		tasks = append(tasks, n.markFailure, n.auditAfterFailedSnapshots, n.healWhenCorrupt)
	}
	return tasks
}

// checkInPlace stops a node whose files were removed, since it would acknowledge writes that no start can find. A wrong
// checksum stops only a node that can heal: any other node can still make a backup as long as it runs.
func (n *Node) checkInPlace() {
	err := n.dir.CheckInPlace()
	if err == nil && n.marker.heals() {
		err = n.dir.CheckSmallFiles()
	}
	if errors.Is(err, damage.Err) {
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

// auditAfterFailedSnapshots checks the files of the state when snapshots fail. Caches can hide a damaged table from its
// own node, while every snapshot inherits it. Such a node turns corrupt rather than stops, because the receiver of the
// snapshot may be healing, and the cluster then needs this vote.
func (n *Node) auditAfterFailedSnapshots(ctx context.Context) {
	var audited uint64
	for range await.Every(ctx, patrolInterval) {
		stats := n.group.Stats()
		failures := stats.SnapshotsFailed.Load() + stats.SnapshotsUndelivered.Load()
		if failures == audited || !n.marker.heals() || n.group.Corrupt() != "" {
			continue
		}
		audited = failures
		start := time.Now()
		if err := n.audit(ctx); errors.Is(err, damage.Err) {
			n.group.MarkCorrupt(oneline.Error(err).Error())
		}
		await.Sleep(ctx, auditPause*time.Since(start))
	}
}

// audit verifies the tables of a new checkpoint.
func (n *Node) audit(ctx context.Context) (err error) {
	fs := n.dir.FS()
	dir := fs.PathJoin(n.dir.Path(datadir.BackupDir), "audit")
	defer func() { err = errors.Join(err, fs.RemoveAll(dir)) }()
	if _, err := n.state.Checkpoint(dir); err != nil {
		return err
	}
	names, err := fs.List(dir)
	for _, name := range names {
		if err != nil || ctx.Err() != nil {
			break
		}
		err = fsm.VerifyTable(fs, fs.PathJoin(dir, name))
	}
	return err
}

// healWhenCorrupt stops a corrupt node once the cluster would admit its healing. Until then its log and its vote count.
func (n *Node) healWhenCorrupt(ctx context.Context) {
	if n.dir.HasPendingIncarnation() {
		await.Sleep(ctx, healAgainAfter)
	}
	var logged string
	for range await.Every(ctx, patrolInterval) {
		if !n.group.ProvenCorrupt() || !n.marker.heals() {
			continue
		}
		obstacle := n.obstacleToHealing()
		if obstacle == nil {
			n.group.Fail(fmt.Errorf("%w: %s", errCorruptState, n.group.Corrupt()))
			return
		}
		if obstacle.Error() != logged {
			logged = obstacle.Error()
			n.cfg.Logger.Warn("this node is corrupt, and keeps voting until it can heal", zap.Error(obstacle))
		}
	}
}

func (n *Node) obstacleToHealing() error {
	if refusal := n.group.CheckHealing(n.id.NodeID, n.cfg.ElectionTimeout); refusal != nil {
		return refusal
	}
	return datadir.CheckRoom(n.dir.FS(), n.cfg.DataDir, uint64(max(n.cfg.MinFreeDisk, 0)))
}

package main

import (
	"context"

	"go.uber.org/zap"

	"redoubt/internal/await"
)

// awaitSpare delays a stop for up to --stop-wait. The command SHUTDOWN ends the wait.
func (r *running) awaitSpare() {
	if r.stopWait == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.stopWait)
	defer cancel()
	go func() {
		await.Receive(ctx, r.shutdown)
		cancel()
	}()
	if err := r.node.AwaitSpare(ctx); err != nil {
		r.logger.Warn("stopping although the cluster may need this node", zap.Error(err))
	}
}

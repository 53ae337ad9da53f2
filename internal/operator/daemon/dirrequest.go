package daemon

import (
	"context"
	"errors"

	"redoubt"
	"redoubt/internal/settings"
	"redoubt/internal/system/dirrequest"
)

// errLent restarts a node, which then waits until the tool has ended.
var errLent = errors.New("a command has asked for the data directory")

// watchDirRequests returns a channel that is closed when the node should release its data directory to a subcommand
// that has requested it. A node that can serve never releases it.
func watchDirRequests(ctx context.Context, s *settings.Node, node *redoubt.Node) <-chan struct{} {
	if !s.Config.SelfHeal {
		return nil
	}
	return dirrequest.Watch(ctx, s.Config.DataDir, func() bool {
		status := node.Status()
		return status.Leader == 0 || status.Corrupt != "" || status.Halt != ""
	}, dirrequest.Grace(s.Config.ElectionTimeout))
}

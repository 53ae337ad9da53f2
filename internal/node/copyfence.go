package node

import (
	"context"
	"fmt"

	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/shard/link"
	"redoubt/raftnode/transport"
)

// copyFence keeps a separate copy of a shard away from its original. Until SHARD REPAIR, the copy's map names the
// original's shards, and a repair would put the copy in the place of one of them.
type copyFence struct {
	link.Network
	asker        *inquiry.Agent
	dir          *datadir.Dir
	installation string
	isUp         func() bool
}

// Visit implements link.Network.
func (f copyFence) Visit(ctx context.Context, addr string) (*transport.Guest, error) {
	if err := f.dir.RecordInstallation(); err != nil { // so that a copy of this directory can tell that it is one
		return nil, err
	}
	if f.isUp() {
		switch a := f.asker.Ask(ctx, inquiry.Round{Raft: []string{addr}})[0]; {
		case a.Err != nil:
			return nil, a.Err
		case a.Installation != f.installation:
			return nil, fmt.Errorf("it belongs to the installation %q, and this is a separate copy", a.Installation)
		}
	}
	return f.Network.Visit(ctx, addr)
}

func (n *Node) isUnrepairedCopy() bool {
	if !n.id.Descent.Consent.Separate {
		return false
	}
	v := n.Shards().View()
	return v == nil || v.Suspended || v.Group != n.id.ClusterID
}

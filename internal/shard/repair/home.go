package repair

import (
	"context"
	"fmt"

	"redoubt/internal/shard"
)

// PendingRepair names the repair that the node waits for if it has taken the address of another cluster's home shard,
// and is otherwise empty. This state is not logged, so a cluster that merely inherited the address serves again once
// those shards stop.
func (r *Repairer) PendingRepair() string {
	o := r.node.Orphan()
	if o == nil || o.Cluster == r.left.Load() {
		return ""
	}
	return fmt.Sprintf("SHARD REPAIR HOME, because shard %d at %s expects its home shard here", o.Shard, o.Addr)
}

// adopt makes the node's cluster the restored home shard of other shards, if the request says so.
func (r *Repairer) adopt(ctx context.Context, req Request) error {
	v := r.node.View()
	orphan := r.node.Orphan()
	switch {
	case !req.Home && (orphan != nil || v == nil && len(req.Addrs) > 0):
		return refusef("this cluster knows no other shards. To make it their home shard, send SHARD REPAIR HOME, " +
			"which deletes its keys in their slots")
	case !req.Home:
		return nil
	case v != nil && v.Self != shard.Home:
		return refusef("shard %d cannot become the home shard: send SHARD REPAIR HOME to a new cluster", v.Self)
	case len(req.Addrs) > 0:
		return r.node.Adopt(ctx, req.Addrs[0])
	case orphan != nil:
		return r.node.Adopt(ctx, orphan.Addr)
	case v == nil || v.Solitary():
		return refusef("no shard expects its home shard here: add the Raft address of one")
	}
	return nil
}

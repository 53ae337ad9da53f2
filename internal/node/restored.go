package node

import (
	"cmp"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/quarantine"
	"redoubt/raftnode"
)

// reserveInitialMembers assigns the configured node ID to a restored directory, and reserves places in its membership
// for the other initial members. It ignores all other directories. c must not have defaults or the stored ID applied.
// For othersEmpty, see offline.Reservation.
func (c Config) reserveInitialMembers(othersEmpty bool) error {
	found, err := datadir.Inspect(c.env().FS, cmp.Or(c.DataDir, dataDirDefault))
	if err != nil || len(c.Cluster) == 0 || !found.Identity.Restored {
		return nil // opening the directory reports the error
	}
	r := offline.Reservation{Founders: c.Cluster, Self: cmp.Or(c.ID, c.initialMemberID()), OthersEmpty: othersEmpty}
	if r.Self == 0 && (len(c.Join) == 0 || othersEmpty) { // the configuration relies on the stored ID
		r.Self = found.Identity.NodeID
	}
	if !r.Concerns(found.Identity) {
		return nil
	}
	if c.Cluster[r.Self] == "" {
		c.Cluster = nil
	}
	c.ID = r.Self
	opts, err := c.RecoveryOptions()
	if err != nil {
		return err
	}
	err = offline.Reserve(opts, r)
	if err == nil && c.Logger != nil {
		c.Logger.Info("the restored directory begins a cluster, " +
			"which the other initial members join from empty directories")
	}
	return err
}

// adjustQuarantine updates a restored node's quarantine conditions from its configuration. Starting without an archive
// drops the wait for a base snapshot. A recovered cluster never waits for one: its source cannot be recovered twice,
// and the object store may have failed along with the majority.
func (c Config) adjustQuarantine(dir *datadir.Dir) error {
	id := dir.Identity()
	voters := c.podMajority()
	if id.Quarantine == nil && id.RestoredAlone() && voters > 1 {
		id.Quarantine = new(datadir.Quarantine)
	}
	if !id.Restored || id.Quarantine == nil {
		return nil
	}
	beginsLine := id.Quarantine.Base || c.ArchiveNewLine || c.SelfHeal
	if id.Descent.Consent.Choice != 0 { // its builder has decided
		beginsLine = id.Quarantine.Base
	}
	isRecovered := !dir.Missing(datadir.BeforeRecovery)
	return dir.RecordQuarantine(&datadir.Quarantine{
		Founders: id.Quarantine.Founders,
		Voters:   voters,
		Base:     c.Archive != "" && beginsLine && !isRecovered,
	})
}

// podMajority returns the value of datadir.Quarantine.Voters. Only the pods of the node's own StatefulSet count,
// because other seeds may be aliases.
func (c Config) podMajority() int {
	if !c.SelfHeal || len(c.Cluster) > 1 {
		return 0
	}
	pods := 1
	for _, seed := range c.Join {
		if inquiry.AreSiblings(seed, c.RaftAdvertise) {
			pods++
		}
	}
	return pods/2 + 1
}

// connectQuarantine creates the quarantine keeper and subscribes it to the Raft group's gossip.
func (n *Node) connectQuarantine(group *raftnode.Config) {
	n.quarantine = quarantine.NewKeeper(quarantine.Config{
		Quarantine: n.dir.Identity().Quarantine,
		MayBeCopy:  n.id.Restored && n.id.Parent.RestoredTo == 0,
		Record:     n.dir.RecordQuarantine,
		Members:    func() []raftnode.Member { return n.group.Members() },
		Gossip:     func(message []byte) { n.group.Gossip(message) },
		Archive:    func() nodeinfo.Archive { return n.archiver.Status() },
		Logger:     n.cfg.Logger,
	})
	hear := group.Gossip
	group.Gossip = func(from uint64, message []byte) {
		n.quarantine.Hear(message)
		hear(from, message)
	}
}

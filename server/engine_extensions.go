package server

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/execute"
)

// extensions lists the optional engine methods. Applications implement Engine, so adding a method there would break
// them. Add it here instead, with a fallback in noExtensions.
type extensions interface {
	settingsTaker
	joiner
	versionWaiter
	lateSyncer
	sharder
	deliverer
	placement
	peerSecurity
	internals
}

var (
	_ Engine     = redoubt.Engine{}
	_ extensions = redoubt.Engine{}
)

// An application that wraps redoubt.Engine may implement any subset of these interfaces.
type (
	settingsTaker interface {
		// OfferSettings gives the node the configured values of cluster-wide settings and users.
		OfferSettings(values map[string]string)
	}
	joiner interface {
		// IsGuest reports whether the node has joined a cluster of other nodes.
		IsGuest() bool
	}
	versionWaiter interface {
		// AwaitVersions waits for an imminent increase of the cluster version, as after bootstrap or at the end of an
		// upgrade. It returns only those errors of Engine.Do that mean nothing was executed.
		AwaitVersions(ctx context.Context) error
	}
	lateSyncer interface {
		// Synced returns a function that reports whether this node has persisted all writes that it acknowledged before
		// Synced was called. Engine.WaitReplicas also waits for that.
		Synced() func() bool
	}
	sharder interface {
		// Shards returns the link to the other shards. It may be used before Engine.Opened.
		Shards() link.Cluster
	}
	deliverer interface {
		// Deliveries confirms that the other nodes have received published messages.
		Deliveries() nodeinfo.Deliveries
	}
	placement interface {
		// ReplicaReadOnly returns the setting replica-read-only, and whether the node rejects writes because of it. It
		// must not block.
		ReplicaReadOnly() (set, refuses bool)
		SetReplicaReadOnly(on bool)
		SetLeaderPriority(priority uint32)
	}
	internals interface {
		Internal() redoubt.Internal
	}
	peerSecurity interface {
		PeerTLS() redoubt.PeerTLS
		SetPeerTLS(mode redoubt.PeerTLS)
	}
)

// extensionsOf returns an engine's extensions, with fallbacks for those that it does not implement.
func extensionsOf(engine Engine, substitutes noExtensions) extensions {
	if all, ok := engine.(extensions); ok {
		return all
	}
	return &someExtensions{
		settingsTaker: ownOr[settingsTaker](engine, substitutes),
		joiner:        ownOr[joiner](engine, substitutes),
		versionWaiter: ownOr[versionWaiter](engine, substitutes),
		lateSyncer:    ownOr[lateSyncer](engine, substitutes),
		sharder:       ownOr[sharder](engine, substitutes),
		deliverer:     ownOr[deliverer](engine, substitutes),
		placement:     ownOr[placement](engine, substitutes),
		internals:     ownOr[internals](engine, substitutes),
		peerSecurity:  ownOr[peerSecurity](engine, substitutes),
	}
}

func ownOr[Group any](engine Engine, substitute Group) Group {
	if own, ok := engine.(Group); ok {
		return own
	}
	return substitute
}

type someExtensions struct {
	settingsTaker
	joiner
	versionWaiter
	lateSyncer
	sharder
	deliverer
	placement
	peerSecurity
	internals
}

// noExtensions describes an engine that syncs each write before it answers, and has neither shards nor TLS.
type noExtensions struct {
	deliveries noReceipts
	status     func() nodeinfo.Status
	log        *zap.Logger
}

func (n noExtensions) OfferSettings(values map[string]string) {
	if slices.ContainsFunc(slices.Collect(maps.Keys(values)), startup.IsSetting) {
		n.log.Warn("cluster-wide parameters have no effect: " +
			"the engine lacks the method OfferSettings of redoubt.Engine")
	}
}

func (n noExtensions) Internal() redoubt.Internal          { return n }
func (n noExtensions) BriefStatus() nodeinfo.Status        { return n.status() }
func (noExtensions) Stalls(time.Duration) phase.Times      { return phase.Times{} }
func (noExtensions) OpeningStall() (uint64, time.Duration) { return 0, 0 }
func (noExtensions) RecentLoad() load.Report               { return load.Report{} }
func (noExtensions) Durable() uint64                       { return math.MaxUint64 }
func (noExtensions) Published() (index, version uint64)    { return 0, 0 }
func (noExtensions) LastWrite(uint64) uint64               { return math.MaxUint64 }
func (noExtensions) PaceBulk(int64)                        {}

func (noExtensions) IsGuest() bool                        { return false }
func (noExtensions) AwaitVersions(context.Context) error  { return nil }
func (noExtensions) Synced() func() bool                  { return func() bool { return true } }
func (noExtensions) Shards() link.Cluster                 { return link.Off{} }
func (n noExtensions) Deliveries() nodeinfo.Deliveries    { return n.deliveries }
func (noExtensions) ReplicaReadOnly() (set, refuses bool) { return false, false }
func (noExtensions) SetReplicaReadOnly(bool)              {}
func (noExtensions) SetLeaderPriority(uint32)             {}
func (noExtensions) PeerTLS() redoubt.PeerTLS             { return redoubt.TLSOff }
func (noExtensions) SetPeerTLS(redoubt.PeerTLS)           {}

// noReceipts is the fallback nodeinfo.Deliveries, which does not acknowledge messages. With it, any lost broadcast
// disconnects the subscribers.
type noReceipts struct {
	ctx    context.Context
	engine interface {
		View() nodeinfo.View
		WaitReplicas(ctx context.Context, n int) (int, error)
	}
	requests *execute.Engine
}

// Begin is part of nodeinfo.Deliveries.
func (n noReceipts) Begin() (finish func() error, err error) {
	if err := n.awaitLeader(); err != nil {
		return nil, err
	}
	return func() error { return nil }, nil
}

// Attend is part of nodeinfo.Deliveries.
func (n noReceipts) Attend() (stillReceiving func() bool, err error) {
	if err := n.awaitLeader(); err != nil {
		return nil, err
	}
	err = n.requests.Barrier(false)
	return func() bool { return true }, err
}

func (n noReceipts) awaitLeader() error {
	if n.engine.View().Leader != 0 {
		return nil
	}
	_, err := n.engine.WaitReplicas(n.ctx, 0) // waiting for 0 replicas still asks the leader
	if err == nil && n.engine.View().Leader == 0 {
		return nodeinfo.ErrNoLeader
	}
	return err
}

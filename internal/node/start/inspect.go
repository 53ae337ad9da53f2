package start

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/lineage"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/start/decide"
)

// Inspection is what a node learns before it listens for peers.
type Inspection struct {
	// MustRun is set if Run has to precede opening the directory. It is not set if the directory cannot be inspected,
	// so that opening it reports the error.
	MustRun bool
	// RenamedFrom is set if the token confirms a new name of the installation: see datadir.Options.
	RenamedFrom *string

	found          datadir.Findings
	recovery       *history.Step // nil unless the node takes part in the choice
	successorBegan int64         // see decide.Facts
	checkedCluster uint64        // the cluster to which successorBegan refers
}

// Recovers reports whether the node takes part in the choice of its token.
func (in *Inspection) Recovers() bool { return in.recovery != nil }

// HasPeers reports whether the directory or the token names other nodes.
func (in *Inspection) HasPeers() bool {
	return in.found.Identity.Others || in.Recovers() && len(in.recovery.Members)+len(in.recovery.Unseen) > 1
}

// Inspect reads the directory, the token and the archive. It returns an error if the node must not start.
func Inspect(ctx context.Context, cfg Config) (Inspection, error) {
	s := &starter{cfg: cfg}
	var err error
	s.found, err = datadir.Inspect(cfg.Env.FS, cfg.DataDir)
	if cfg.OnlyJoins && s.found.Identity.RestoredAlone() {
		// Only warn: all pods of a StatefulSet share the same flags, including the pod that was restored.
		cfg.Logger.Warn("this node joins no cluster: it was restored, and is the only member of a cluster "+
			"of its own. Restore only one node, and start the others on empty directories",
			zap.Strings("join", cfg.Join))
	}
	s.adoptChoice()
	if err != nil {
		return s.Inspection, nil
	}
	s.checkForSuccessor(ctx)
	dir := s.directory()
	dir.Requested = s.isDirRequested()
	s.MustRun = s.Recovers() || s.successorBegan != 0 || decide.NeedsAnswers(dir, cfg.settings())
	if s.MustRun {
		return s.Inspection, nil
	}
	return s.Inspection, s.checkSeeds(ctx)
}

// checkForSuccessor looks once for each cluster, since the operator may exchange the directory of a waiting node.
func (s *starter) checkForSuccessor(ctx context.Context) {
	if cluster := s.found.Identity.ClusterID; cluster != s.checkedCluster && !s.Recovers() {
		s.checkedCluster = cluster
		s.successorBegan = s.findSuccessor(ctx)
	}
}

// findSuccessor returns the value of decide.Facts.SuccessorBegan. An outage of the archive must not stop a restart, so
// it only leaves a warning. The archiver then raises an alarm if it finds a successor.
func (s *starter) findSuccessor(ctx context.Context) int64 {
	cluster := archive.ClusterID(s.found.Identity.ClusterID)
	if s.cfg.Sources.Archive == nil || cluster == 0 || s.directory().Foreign {
		return 0
	}
	next, err := lineage.FindSuccessor(ctx, s.cfg.Sources.Archive, s.cfg.Installation, cluster)
	if err != nil {
		s.cfg.Logger.Warn("starting without checking the archive for a successor", zap.Error(oneline.Error(err)))
	}
	if next == nil {
		return 0
	}
	return next.Created.UnixMilli()
}

// checkSeeds rejects a restored directory if the node is configured to join a cluster that is already serving, because
// both clusters would accept writes. Leaderless seeds are ignored: all pods of a StatefulSet share the same flags, so
// they may be waiting to join this node.
func (s *starter) checkSeeds(ctx context.Context) error {
	id := s.found.Identity
	if !s.cfg.OnlyJoins || !id.RestoredAlone() {
		return nil
	}
	agent := inquiry.NewClientAsker(s.cfg.Env.Network)
	for _, a := range agent.Ask(ctx, inquiry.Round{Clients: s.cfg.Join, Client: s.cfg.Client}) {
		if a.State == inquiry.Member && a.Leader != 0 && a.ClusterID != id.ClusterID {
			return fmt.Errorf("the data directory was restored as a cluster of its own, but cluster %s serves at %s. "+
				"To join that cluster, use an empty directory. To run the restored one, "+
				"stop that cluster or leave Config.Join out", archive.ClusterID(a.ClusterID), a.Addr)
		}
	}
	return nil
}

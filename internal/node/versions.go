package node

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node/datadir"
	"redoubt/internal/node/maintenance"
	"redoubt/internal/node/request"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// versions raises the cluster version and the version of the application's custom commands, each as soon as all members
// support a higher one.
//
// A cluster with several initial members starts at version 1, because one of them may be running the first release. Its
// first writes wait until the versions have been raised, or they would execute under old rules (for example, with
// expiry based on the leader's wall clock). A command that would be rejected as too new also waits, both then and at
// the end of an upgrade, when the leader is about to raise the version.
type versions struct {
	id    datadir.Identity
	limit uint32 // Config.MaxClusterVersion
	table *command.Table
	group interface {
		Members() []raftnode.Member
		Version() uint32
		View() raftnode.View
		Status() raftnode.Status
		Err() error
	}
	state interface {
		Version() uint32
		Settings() fsm.Settings
	}
	proposer           *maintenance.Proposer
	leading            func() bool
	waits              request.Waits
	clock              func() time.Duration
	closing            context.Context
	heartbeat, timeout time.Duration
	logger             *zap.Logger

	bootstrapping atomic.Bool // the first writes of a new cluster have to wait

	loggedCappedBy string // owned by logCap
	loggedPast     bool
}

// raise is the task that raises the versions while this node is the leader. It returns once both have reached the
// maximum that this build supports.
func (v *versions) raise(ctx context.Context) {
	for range await.Every(ctx, v.heartbeat/4) {
		if v.state.Version() >= raftnode.VersionMax && !v.lacksCommands() {
			return
		}
		if !v.leading() {
			continue
		}
		if version := v.group.Version(); version > v.state.Version() {
			calls := []fsm.Call{command.SetVersionCall(version)}
			if v.id.Restored && version >= gate.ClockVersions {
				// A state of version 1 may not record that it was restored.
				calls = append(calls, command.SucceedCall())
			}
			v.log(calls...)
		}
		known := v.table.Newest()
		for _, m := range v.group.Members() {
			known = min(known, m.Program)
		}
		if int64(known) > v.state.Settings().Commands {
			v.log(command.SetCommandsCall(known))
		}
	}
}

func (v *versions) log(calls ...fsm.Call) {
	if _, err := v.proposer.Log(calls...); err != nil {
		v.logger.Debug("failed to raise the cluster version", zap.Error(err)) // the next tick tries again
	}
}

// cappedBy returns the comma-separated IDs of the members that hold the cluster version back. Such a member has a
// version limit, runs an older build, or was added but has not announced itself.
func (v *versions) cappedBy() string {
	var ids []string
	version := v.group.Version()
	for _, m := range v.group.Members() {
		isMissingFounder := m.Incarnation == 0 && !m.Learner
		if !isMissingFounder && m.Version <= version && version < raftnode.VersionMax {
			ids = append(ids, strconv.FormatUint(m.ID, 10))
		}
	}
	return strings.Join(ids, ",")
}

// logCap is called periodically and logs changes to cappedBy. upToDate says whether the node's membership is current.
func (v *versions) logCap(upToDate bool) {
	version := v.group.Version()
	if version > v.limit && !v.loggedPast {
		v.loggedPast = true
		v.logger.Warn("max-cluster-version has no effect: the cluster version is already higher, "+
			"and older builds cannot run in this cluster",
			zap.Uint32("version", version), zap.Uint32("max-cluster-version", v.limit))
	}
	if cappedBy := v.cappedBy(); upToDate && cappedBy != v.loggedCappedBy {
		v.loggedCappedBy = cappedBy
		if cappedBy == "" {
			v.logger.Info("the cluster version is no longer capped", zap.Uint32("version", version))
		} else {
			v.logger.Info("the cluster version is capped by nodes that have max-cluster-version, "+
				"run an older build or have never started",
				zap.Uint32("version", version), zap.String("nodes", cappedBy))
		}
	}
}

// lacksCommands reports whether some custom commands are not enabled yet.
func (v *versions) lacksCommands() bool { return int64(v.table.Newest()) > v.state.Settings().Commands }

// lacksKnownVersions reports whether all members support a newer version than the one in effect. An unannounced member
// is assumed to support the same versions as this node.
func (v *versions) lacksKnownVersions() bool {
	cluster, commands := v.limit, v.table.Newest()
	for _, m := range v.group.Members() {
		if !v.unannounced(m) && m.ID != v.id.NodeID {
			cluster = min(cluster, m.Version)
			commands = min(commands, m.Program)
		}
	}
	return v.state.Version() < cluster || v.state.Settings().Commands < int64(commands)
}

// unannounced reports whether another member has yet to log which versions it supports.
func (v *versions) unannounced(m raftnode.Member) bool {
	return (m.Version == 0 || m.Incarnation == 0) && m.ID != v.id.NodeID
}

// rising reports whether a version is about to be raised.
func (v *versions) rising() bool {
	return v.bootstrapping.Load() || v.lacksKnownVersions() && !slices.ContainsFunc(v.group.Members(), v.unannounced)
}

// Await blocks while a version is about to be raised. It returns the same errors as a proposal waiting for a leader.
func (v *versions) Await(ctx context.Context) error {
	for begun := v.clock(); v.rising(); v.waits.Receive(nil, v.heartbeat/8) {
		switch late := v.clock()-begun > v.timeout; {
		case v.closing.Err() != nil:
			return nodeinfo.ErrClosed
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case late && v.group.View().Leader == 0:
			return nodeinfo.ErrNoLeader
		case late && !v.bootstrapping.Load():
			return nil
		}
	}
	return nil
}

// MustAwait reports whether a request depends on a version that is about to be raised.
func (v *versions) MustAwait(req *fsm.Request) bool {
	bootstrapping := v.bootstrapping.Load()
	lacksCommands := v.lacksCommands()
	if !bootstrapping && !lacksCommands && !req.Atomic {
		return false
	}
	divisible := req.Atomic && v.mayDivideTransactions()
	for i := range req.Calls {
		c, known := &req.Calls[i], true
		if lacksCommands {
			_, known = v.table.Known(c.Args, v.state.Settings().Commands)
		}
		if !known || bootstrapping && (c.Script || !c.Read) || divisible && !c.Read {
			return v.rising()
		}
	}
	return false
}

package settings

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

const (
	// retryInterval is the backoff after an attempt that leaves settings undecided.
	retryInterval = 50 * time.Millisecond
	// An attempt checks for the answers of the other nodes answerPolls times, at intervals of answerPoll.
	answerPoll, answerPolls = 5 * time.Millisecond, 100
	// quietAttempts is how many attempts a node may leave unanswered before the operator is warned.
	quietAttempts = 4
)

// Reconciler applies the package's rule to one node's values, and warns about each value that has no effect.
type Reconciler struct {
	Offer *Offer
	// CatchUp waits until Settings and Others are current.
	CatchUp  func(ctx context.Context) error
	Settings func() fsm.Settings
	// Others returns the ids of the other nodes that have to agree.
	Others func() []uint64
	// Notify sends a message to all other nodes.
	Notify func(message []byte)
	Log    func(calls ...fsm.Call) (resp.Reply, error)
	Logger *zap.Logger
}

// Run reconciles the values of the offer, and does so again whenever values are added, until ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	for await.Receive(ctx, r.Offer.added) {
		r.reconcile(ctx)
	}
}

// reconcile returns when each value is in effect or has been warned of, or when ctx ends.
func (r *Reconciler) reconcile(ctx context.Context) {
	groups := command.SettingGroups() // those that are undecided
	attempts := 0
	var others []uint64 // it only grows, since the removal of a node is not its consent
	for ok := true; ok && len(groups) > 0; ok = await.Sleep(ctx, retryInterval) {
		if r.CatchUp(ctx) != nil {
			continue
		}
		own, cluster := r.Offer.values(), r.Settings()
		groups = slices.DeleteFunc(groups, func(g []string) bool { return r.isDecided(g, own, cluster) })
		if len(groups) == 0 {
			return
		}
		others = append(others, r.Others()...)
		slices.Sort(others)
		others = slices.Compact(others)
		answers, silent := r.ask(ctx, others)
		attempts++
		groups = slices.DeleteFunc(groups, func(g []string) bool { return r.isDisputed(g, own, answers, cluster) })
		for _, g := range groups {
			if len(silent) == 0 && isSupported(g, own, cluster) {
				r.adopt(g, own, cluster) // the next attempt checks the result
			} else if attempts == quietAttempts {
				r.warnOfDelay(own.pairs(g), silent)
			}
		}
	}
}

// isSupported reports whether the cluster version permits this node's values for a group of settings.
func isSupported(group []string, own Values, cluster fsm.Settings) bool {
	name := group[0]
	return command.HasSetting(cluster, name) && cluster.Version >= command.ValueVersion(name, own[name])
}

// warnOfDelay logs why settings are still undecided: some nodes are silent, or else the cluster version is too low.
func (r *Reconciler) warnOfDelay(pairs []string, silent []uint64) {
	if len(silent) > 0 {
		r.Logger.Warn("settings of this node have no effect yet: all nodes must agree, "+
			"and some are down or run an older release; CONFIG SET does not wait",
			zap.Strings("settings", pairs), zap.Uint64s("nodes", silent))
		return
	}
	r.Logger.Warn("settings of this node have no effect yet: the version of the cluster is too old",
		zap.Strings("settings", pairs))
}

// isDecided reports whether a group of settings needs no further action: it either matches this node's values or has
// already been set.
func (r *Reconciler) isDecided(group []string, own Values, cluster fsm.Settings) bool {
	wasSet := command.WasSet(cluster, group[0])
	differs := false
	for _, name := range group {
		current, _ := command.SettingValue(cluster, name)
		if value, given := own[name]; !given || value == current && !command.AwaitsDefault(cluster, name) {
			continue
		}
		differs = true
		if wasSet {
			r.Logger.Warn("a setting of this node has no effect: the cluster has another value; CONFIG SET changes it",
				zap.String("setting", name), zap.String("node", own[name]), zap.String("cluster", current))
		}
	}
	return wasSet || !differs
}

// ask returns the values of the nodes that answer in time, and the ids of the rest.
func (r *Reconciler) ask(ctx context.Context, nodes []uint64) (answers map[uint64]Values, silent []uint64) {
	r.Notify(r.Offer.question())
	for polls := 0; ; polls++ {
		answers = r.Offer.answers()
		silent = slices.DeleteFunc(slices.Clone(nodes), func(id uint64) bool {
			_, heard := answers[id]
			return heard
		})
		if len(silent) == 0 || polls == answerPolls || !await.Sleep(ctx, answerPoll) {
			return answers, silent
		}
	}
}

// isDisputed reports whether another node was started with different values for a group of settings. The group has
// never been set, so the cluster's current values serve as the defaults for anything that a node omits.
func (r *Reconciler) isDisputed(group []string, own Values, answers map[uint64]Values, cluster fsm.Settings) bool {
	for _, id := range slices.Sorted(maps.Keys(answers)) {
		for _, name := range group {
			standard, _ := command.SettingValue(cluster, name)
			if cmp.Or(own[name], standard) != cmp.Or(answers[id][name], standard) {
				r.Logger.Warn("settings of this node have no effect: another node was started with other values; "+
					"start all nodes with the same, or use CONFIG SET",
					zap.Strings("settings", own.pairs(group)), zap.Uint64("other_node", id),
					zap.String("differs_in", name))
				return true
			}
		}
	}
	return false
}

// adopt proposes this node's values for a group of settings.
func (r *Reconciler) adopt(group []string, own Values, cluster fsm.Settings) {
	// Older versions can make the call conditional only for the settings whose changes they record.
	once := cluster.Version >= gate.ChosenSettings || group[0] == "maxmemory" || group[0] == "appendfsync"
	pairs := own.pairs(group)
	if reply, err := r.Log(command.SetConfigCall(once, pairs...)); err == nil && reply.Kind == resp.OK.Kind {
		r.Logger.Info("the cluster has taken settings that all nodes were started with", zap.Strings("settings", pairs))
	}
}

// pairs returns alternating names and values for the settings in group that are present in v.
func (v Values) pairs(group []string) (pairs []string) {
	for _, name := range group {
		if value, given := v[name]; given {
			pairs = append(pairs, name, value)
		}
	}
	return pairs
}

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
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
)

const (
	// retryInterval is the backoff after an attempt that leaves entries undecided.
	retryInterval = 50 * time.Millisecond
	// An attempt checks for the answers of the other nodes answerPolls times, at intervals of answerPoll.
	answerPoll, answerPolls = 5 * time.Millisecond, 100
	// quietAttempts is how many attempts a node may leave unanswered before the operator is warned.
	quietAttempts = 4
	// watchInterval is how often an idle Reconciler checks the members and the cluster version.
	watchInterval = time.Second
)

// Reconciler applies the package's rules to one node's values, and warns about each value that has no effect.
type Reconciler struct {
	Self  uint64
	Offer *Offer
	// CatchUp waits until Settings and Others are current.
	CatchUp  func(ctx context.Context) error
	Settings func() fsm.Settings
	// Others returns the ids of the other nodes that have to agree.
	Others func() []uint64
	// Decides reports whether this shard may change an entry.
	Decides func(entry string) bool
	// Notify sends a message to all other nodes.
	Notify func(message []byte)
	Log    func(calls ...fsm.Call) (resp.Reply, error)
	Logger *zap.Logger

	warned map[warning]bool
}

// warning identifies a log line that is written only once.
type warning struct{ message, entry string }

// Run reconciles the values of the offer until ctx ends. It starts over whenever the values, the members or the cluster
// version change. It calls done each time that it has reconciled new values.
func (r *Reconciler) Run(ctx context.Context, done func()) {
	r.warned = map[warning]bool{}
	watch := time.NewTicker(watchInterval)
	defer watch.Stop()
	var last *survey
	for {
		select {
		case <-r.Offer.added:
			last = r.reconcile(ctx)
			done()
		case <-watch.C:
			if last != nil && (last.cluster.Version != r.Settings().Version || !slices.Equal(last.others, r.Others())) {
				last = r.reconcile(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

// reconcile returns the last survey once each value is in effect or has been warned of, or nil when ctx ends.
func (r *Reconciler) reconcile(ctx context.Context) *survey {
	for failures := 0; ctx.Err() == nil; {
		if r.CatchUp(ctx) == nil {
			s := newSurvey(r.Offer.values(), r.Settings(), r.Others())
			if r.attempt(ctx, s, failures >= quietAttempts) {
				return s
			}
			if r.Settings() != s.cluster {
				continue
			}
			failures++
		}
		await.Sleep(ctx, retryInterval)
	}
	return nil
}

// attempt logs what the nodes agree on, and reports whether there was nothing left to do. Otherwise the next attempt
// checks the result.
func (r *Reconciler) attempt(ctx context.Context, s *survey, isLate bool) (done bool) {
	groups, edited := s.unsetGroups(), s.record.Unsettled(s.digests)
	lacksRecord := s.cluster.Version >= gate.StartupValues && !s.record.Covers(s.digests)
	r.warnOfOverrides(s, edited)
	if len(groups) == 0 && len(edited) == 0 && !lacksRecord {
		return true
	}
	answers, silent := r.ask(ctx, s.others)
	groups = slices.DeleteFunc(groups, func(g []string) bool { return r.isGroupDisputed(s, g, answers) })
	edited = slices.DeleteFunc(edited, func(entry string) bool { return r.isEditDisputed(s, entry, answers) })
	adopted := false
	var err error
	for _, g := range groups {
		if len(silent) == 0 && s.isSupported(g) {
			err = cmp.Or(r.adopt(s, g), err)
			adopted = true
		} else if isLate {
			r.warnOfDelay(s, g, silent)
		}
	}
	switch {
	case lacksRecord:
		_, err = r.Log(command.StartupCall(s.cluster.Startup, startup.FirstRecord(r.Self, s.digests, answers)))
	case len(silent) > 0 && isLate:
		r.warnOfDelay(s, edited, silent)
	case len(silent) == 0 && len(edited) > 0 && !adopted: // an edit would mark the rest of its group as set
		err = r.apply(s, edited)
	}
	if err != nil && isLate { // a single failure may be a change of the leader
		r.warn("settings or users of this node have no effect yet: the cluster has failed to store them; retrying",
			err.Error(), zap.Error(err))
	}
	return len(groups) == 0 && len(edited) == 0 && !lacksRecord
}

// ask returns the values of the nodes that answer in time, and the ids of the rest.
func (r *Reconciler) ask(ctx context.Context, nodes []uint64) (answers map[uint64]Values, silent []uint64) {
	r.Notify(r.Offer.question())
	for polls := 0; ; polls++ {
		answers = r.Offer.answers()
		maps.DeleteFunc(answers, func(id uint64, _ Values) bool { return !slices.Contains(nodes, id) })
		silent = slices.DeleteFunc(slices.Clone(nodes), func(id uint64) bool {
			_, heard := answers[id]
			return heard
		})
		if len(silent) == 0 || polls == answerPolls || !await.Sleep(ctx, answerPoll) {
			return answers, silent
		}
	}
}

// isGroupDisputed reports whether another node's values for a group of settings would have another result.
func (r *Reconciler) isGroupDisputed(s *survey, group []string, answers map[uint64]Values) bool {
	for _, id := range slices.Sorted(maps.Keys(answers)) {
		for _, name := range group {
			if s.resultOf(s.own, name) != s.resultOf(answers[id], name) {
				r.warnOfDispute(id, name)
				return true
			}
		}
	}
	return false
}

// isEditDisputed reports whether another node lacks an edit. A limit also waits for the policy, and so on for each
// group of settings.
func (r *Reconciler) isEditDisputed(s *survey, entry string, answers map[uint64]Values) bool {
	for _, id := range slices.Sorted(maps.Keys(answers)) {
		if answers[id].State(entry) != s.digests.State(entry) {
			if s.change(entry) != nil {
				r.warnOfDispute(id, entry)
			}
			return true
		}
	}
	return s.change(entry) != nil && r.isGroupDisputed(s, groupOf(entry), answers)
}

// adopt proposes this node's values for a group of settings that has never been set.
func (r *Reconciler) adopt(s *survey, group []string) error {
	// Older versions can make the call conditional only for the settings whose changes they record.
	once := s.cluster.Version >= gate.ChosenSettings || group[0] == "maxmemory" || group[0] == "appendfsync"
	var pairs []string
	for _, name := range group {
		if s.own.Has(name) {
			pairs = append(pairs, name, s.own[name])
		}
	}
	reply, err := r.Log(command.SetConfigCall(once, pairs...))
	if err == nil && reply.Kind == resp.OK.Kind {
		r.Logger.Info("the cluster has taken settings that all nodes were started with", zap.Strings("settings", pairs))
	}
	return err
}

// apply proposes the unsettled entries on which all nodes agree.
func (r *Reconciler) apply(s *survey, agreed []string) error {
	var changes, applied, foreign []string
	members := append([]uint64{r.Self}, s.others...)
	for _, entry := range agreed {
		switch change := s.change(entry); {
		case change == nil || !s.record.IsEdit(entry, s.digests, members):
		case r.Decides(entry):
			changes = append(changes, change...)
			applied = append(applied, entry)
		default:
			foreign = append(foreign, entry)
		}
		s.record.Settle(entry, s.digests)
	}
	reply, err := r.Log(command.StartupCall(s.cluster.Startup, s.record, changes...))
	if err != nil || reply.Kind != resp.OK.Kind { // without an error, another node has changed the record first
		return err
	}
	if applied != nil {
		r.Logger.Info("the cluster has taken edits that all nodes were started with", zap.Strings("edits", applied))
	}
	if foreign != nil {
		r.Logger.Info("edits have no effect at this shard", zap.Strings("edits", foreign))
	}
	return nil
}

// warnOfOverrides names the settings that were not edited, and for which the cluster was given another value.
func (r *Reconciler) warnOfOverrides(s *survey, edited []string) {
	for _, name := range slices.Concat(command.SettingGroups()...) {
		if s.differs(name) && command.WasSet(s.cluster, name) && !slices.Contains(edited, name) {
			r.warn("a setting of this node has no effect: the cluster has another value; CONFIG SET changes it", name,
				zap.String("setting", name), zap.String("node", s.own[name]), zap.String("cluster", s.current(name)))
		}
	}
}

func (r *Reconciler) warnOfDispute(other uint64, entry string) {
	r.warn("a setting or user of this node has no effect yet: another node was started with other values; "+
		"start all nodes with the same, or use CONFIG SET or ACL SETUSER", entry,
		zap.Uint64("other_node", other), zap.String("differs_in", entry))
}

// warnOfDelay logs why entries are still undecided: some nodes are silent, or else the cluster version is too low.
func (r *Reconciler) warnOfDelay(s *survey, entries []string, silent []uint64) {
	for _, entry := range entries {
		switch {
		case s.change(entry) == nil:
		case len(silent) > 0:
			r.warn("a setting or user of this node has no effect yet: all nodes must agree, and some are down or run "+
				"an older release; CONFIG SET and ACL SETUSER do not wait", entry,
				zap.String("name", entry), zap.Uint64s("nodes", silent))
		default:
			r.warn("a setting of this node has no effect yet: the version of the cluster is too old", entry,
				zap.String("name", entry))
		}
	}
}

func (r *Reconciler) warn(message, entry string, fields ...zap.Field) {
	if w := (warning{message, entry}); !r.warned[w] {
		r.warned[w] = true
		r.Logger.Warn(message, fields...)
	}
}

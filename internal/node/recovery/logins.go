package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/oneline"
	"redoubt/internal/shard"
)

// laterLogins is what the copies that continue a source know about logins: see package logins.
type laterLogins struct {
	isKnown bool         // some copy continues the source, or it is the archive
	newest  *logins.Set  // nil unless isKnown, or if they are those of the source
	source  history.Copy // of newest
	asOf    int64        // the latest logins.AsOf of all copies
}

// add keeps the newest set.
func (l *laterLogins) add(set *logins.Set, of history.Copy) {
	l.isKnown = true
	l.asOf = max(l.asOf, logins.AsOf(of))
	if set != nil && !l.covers(set, of) {
		l.newest = set
		l.source = of
	}
}

// covers reports whether the newest set so far is at least as new as that of a copy. Within a cluster, the time would
// not do: a copy that was reverted has later writes and earlier users.
func (l *laterLogins) covers(set *logins.Set, of history.Copy) bool {
	switch {
	case l.newest == nil:
		return false
	case l.source.Cluster == of.Cluster:
		return l.newest.Version >= set.Version
	}
	return logins.AsOf(l.source) >= logins.AsOf(of)
}

// loginCalls returns the function that decides on the logins of a state that is restored from keep.
func (r *Recoverer) loginCalls(
	ctx context.Context, opts offline.Options, keep history.Copy,
) (func(*fsm.Machine) ([]fsm.Call, error), error) {
	later, err := r.findLaterLogins(ctx, opts, keep)
	r.loginsAsOf = later.asOf
	return func(m *fsm.Machine) ([]fsm.Call, error) {
		own, err := logins.Of(m)
		if err != nil {
			return nil, err
		}
		record, _ := shard.Decode(m.Ownership()) // Of has decoded it
		switch {
		case later.covers(own, keep):
		case later.isKnown, record != nil && record.Self != shard.Home: // a shard follows its home shard
			return nil, nil
		default:
			later.newest, later.source.Holder = r.askOtherShards(ctx, record)
		}
		if later.newest == nil {
			return r.configureLogins(own)
		}
		if names := own.Differences(later.newest); len(names) > 0 {
			r.Logger.Warn("these logins have changed since the restored state, and are not rewound",
				zap.Strings("users", names), zap.Stringer("from", later.source.Holder))
		}
		return logins.Carry(m, own, later.newest), nil
	}, err
}

func (r *Recoverer) configureLogins(own *logins.Set) ([]fsm.Call, error) {
	var configured startup.Values
	if r.ConfiguredLogins != nil {
		var err error
		if configured, err = r.ConfiguredLogins(); err != nil {
			return nil, err
		}
	}
	calls := logins.Configure(own, configured)
	if own.Version != 0 {
		r.Logger.Warn("no copy is newer than the backup, so its logins return: revoke again any that were revoked",
			zap.Bool("overridden by the configuration", len(calls) > 0))
	}
	return calls, nil
}

// findLaterLogins asks the frozen members. It replays the archive only if that has entries which they lack.
func (r *Recoverer) findLaterLogins(
	ctx context.Context, opts offline.Options, keep history.Copy,
) (later laterLogins, _ error) {
	later.isKnown = r.Step.Source.Kind == history.FromArchive
	copies, err := r.frozenCopies()
	if err != nil {
		return later, err
	}
	var asked []history.Copy
	for _, c := range copies {
		if c.Last == 0 || !logins.Continues(c, keep) {
			continue
		}
		set, err := r.loginsAt(ctx, c.Holder.Addr)
		if err != nil && !errors.Is(err, inquiry.ErrNoResponse) {
			return later, fmt.Errorf("ask %s for its logins: %w", c.Holder.Addr, err)
		}
		if set != nil {
			later.add(set, c)
			asked = append(asked, c)
		}
	}
	own := r.ownArchive()
	for _, head := range own.Heads {
		hasAll := func(c history.Copy) bool { return history.Lost(c, head).IsEmpty() }
		if slices.ContainsFunc(asked, hasAll) || !logins.Continues(head, keep) {
			continue
		}
		var known uint64
		if head.Cluster == keep.Cluster {
			known = keep.Durable
		}
		var set *logins.Set
		h, err := own.History(ctx, r.Sources.Keys, archive.ClusterID(head.Cluster), 0)
		if err == nil {
			set, err = offline.ArchivedLogins(ctx, opts, h, known)
		}
		if err != nil && !offline.IsPermanent(err) {
			return later, fmt.Errorf("read the newest logins in the archive: %w", err)
		}
		if err != nil {
			r.Logger.Warn("the end of the archive cannot be read, so logins that were revoked there may return",
				zap.Error(oneline.Error(err)))
		}
		if err == nil || set != nil {
			later.add(set, head)
		}
	}
	return later, nil
}

// loginsAt returns the logins of the node at a Raft address, or nil.
func (r *Recoverer) loginsAt(ctx context.Context, addr string) (*logins.Set, error) {
	if addr == r.Addr {
		return r.OwnLogins(), nil
	}
	response, err := r.Agent.Question(ctx, inquiry.Answer{Addr: addr}, nil, inquiry.Question{Logins: true})
	return response.Logins, err
}

// askOtherShards returns the logins that a surviving shard has copied from the lost home shard, or nil.
func (r *Recoverer) askOtherShards(ctx context.Context, home *shard.Record) (*logins.Set, history.Holder) {
	var addrs []string
	if home != nil {
		for _, s := range home.Map.Shards {
			if s.ID != shard.Home {
				addrs = append(addrs, s.Peers...)
			}
		}
	}
	for _, a := range r.Agent.Ask(ctx, inquiry.Round{Raft: addrs}) {
		if a.Leader == 0 || a.Installation != r.Installation { // it may be far behind
			continue
		}
		set, _ := r.loginsAt(ctx, a.Addr) // the next node may respond
		if set != nil && set.Sharding == home.Map.Cluster {
			return set, a.Data().Holder
		}
	}
	return nil, history.Holder{}
}

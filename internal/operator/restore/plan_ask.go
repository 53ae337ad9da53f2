package restore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/offline"
	"redoubt/internal/node/oneline"
	"redoubt/internal/shard"
)

// This file has what a plan finds out about an option beyond the survey: whether its builder can read the source, and
// what becomes of the logins.

// checkBuilder returns an error if the builder reports that it cannot read the source of an option. This command may
// run as another user, with other keys and on another machine, and the nodes would only find out once all have stopped.
func (p *planner) checkBuilder(ctx context.Context, o *option, builder member) error {
	var response inquiry.Response
	err := errors.New("it is stopped")
	if !builder.isStopped {
		response, err = p.site.Nodes.Question(ctx, builder.Answer,
			inquiry.Question{Source: &o.step.Source, Shard: o.step.Shard})
	}
	switch {
	case err != nil:
		o.notes = append(o.notes, fmt.Sprintf("The node at %s must be able to read that copy, and has not "+
			"confirmed it (%v).", builder.RaftAddr, oneline.Error(err)))
	case response.LacksKey && !slices.ContainsFunc(p.shards, (*shardScene).serves): // the restart interrupts nothing
		o.notes = append(o.notes, fmt.Sprintf("Also start %s with --restore-identity.", builder.RaftAddr))
	case response.Fault != "":
		return fmt.Errorf("the node at %s, which would build the cluster, cannot read it: %s", builder.RaftAddr,
			response.Fault)
	}
	return nil
}

// describeLogins adds what an option that restores an earlier state does to the logins: see package logins.
func (p *planner) describeLogins(ctx context.Context, o *option) {
	sh := o.shard
	if sh.id > uint32(shard.Home) { // it copies the logins of the home shard
		return
	}
	continues := func(c history.Copy) bool { return logins.Continues(c, o.keep) }
	members := slices.DeleteFunc(slices.Clone(sh.members), func(m member) bool {
		return m.data.Last == 0 || !continues(m.data)
	})
	if len(members) == 0 && !slices.ContainsFunc(sh.archive.Heads, continues) {
		if o.step.Source.Kind == history.FromBackup {
			o.notes = append(o.notes, p.describeReturningLogins(o)...)
		}
		return
	}
	changes := logins.Changes{}
	gaps := p.addArchivedChanges(ctx, o, changes)
	if len(sh.archive.Heads) > 1 {
		gaps = append(gaps, "the archive has forked, and the logins are those of the branch that was written last")
	}
	for _, m := range members {
		response, err := p.askForChanges(ctx, m, lastKnown(m.data, append(sh.heads(), o.keep)))
		for _, c := range response.Changes {
			changes.Add(c)
		}
		if err != nil {
			response.Fault = oneline.Error(err).Error()
		}
		if response.Fault != "" {
			gaps = append(gaps, m.RaftAddr+": "+response.Fault)
		}
	}
	switch {
	case len(changes) > 0:
		o.notes = append(o.notes, "Logins are not rewound. These have changed since, and stay as they are now:")
	case len(gaps) > 0 || len(o.losses) > 0:
		o.notes = append(o.notes, "Logins are not rewound. None was found to have changed since.")
	}
	for _, user := range slices.Sorted(maps.Keys(changes)) {
		c := changes[user]
		o.notes = append(o.notes, fmt.Sprintf("- %q: %s at %s", user, c.How, history.FormatTime(c.Time)))
	}
	if len(gaps) > 0 {
		o.notes = append(o.notes, fmt.Sprintf("Others may have changed, so check ACL LIST afterwards (%s).",
			strings.Join(gaps, "; ")))
	}
}

// describeReturningLogins explains the logins of a backup that no copy of its shard continues.
func (p *planner) describeReturningLogins(o *option) (lines []string) {
	if slices.ContainsFunc(p.shards, func(sh *shardScene) bool { return sh != o.shard && sh.serves() }) {
		lines = append(lines, "Logins are taken from a shard that has served since this backup. If none has:")
	}
	return append(lines,
		"WARNING: no newer copy has the logins. Those of the backup replace any present ones, even if revoked since.",
		fmt.Sprintf("The --requirepass and ACL file of %s override them, unless the backup shows that they are "+
			"unedited.", o.step.Builder))
}

// announcedLogBytes is the size of a search that would otherwise make the plan look stuck.
const announcedLogBytes = 64 << 20

// addArchivedChanges adds the changes that are archived after the kept copy, and says what it could not read. It
// includes abandoned timelines, because an earlier rewind has kept their changes.
func (p *planner) addArchivedChanges(ctx context.Context, o *option, changes logins.Changes) (gaps []string) {
	a := o.shard.archive
	since := time.UnixMilli(max(p.at.UnixMilli(), o.keep.Newest().Time))
	for _, line := range a.Lines {
		isKept := uint64(line.Cluster) == o.keep.Cluster
		if isKept && line.End <= o.keep.Durable || !isKept && !line.LastWrite.After(since) {
			continue
		}
		var h *archive.History
		reader, err := archive.OpenReader(ctx, a.Store, p.keys.Identities)
		if err == nil {
			h, err = reader.History(ctx, line.Cluster)
		}
		var found logins.Changes
		if err == nil {
			first := o.keep.Durable + 1
			if !isKept {
				first = offline.FirstSince(h, since)
			}
			if bytes := h.LogBytes(first, h.End()); bytes > announcedLogBytes {
				fmt.Fprintf(p.site.Env.Stderr(), "Searching %d MB of archived log for changed logins.\n", bytes>>20)
			}
			found, err = offline.ArchivedChanges(ctx, offline.Options{}, h, first)
		}
		for _, c := range found {
			if isKept || c.Time > since.UnixMilli() {
				changes.Add(c)
			}
		}
		if err != nil {
			gaps = append(gaps, fmt.Sprintf("timeline %v: %v", line.Cluster, oneline.Error(err)))
		}
	}
	return gaps
}

// lastKnown returns the last entry of a directory that one of the other copies has too.
func lastKnown(dir history.Copy, others []history.Copy) (index uint64) {
	for _, other := range others {
		if gap := history.Lost(other, dir); gap.IsEmpty() {
			index = max(index, other.Durable)
		} else {
			index = max(index, gap.After.Index)
		}
	}
	return index
}

func (p *planner) askForChanges(ctx context.Context, m member, after uint64) (inquiry.Response, error) {
	if !m.isStopped {
		return p.site.Nodes.Question(ctx, m.Answer, inquiry.Question{ChangesAfter: &after})
	}
	env := p.site.Env
	opts := offline.Options{FS: env.FS, Boot: env.Boot(), Rand: rand.Uint64, Root: p.site.Config.DataDir}
	var found offline.Logins
	err := keepOwner(opts.Root, func() (err error) {
		found, err = offline.ReadLogins(opts, false)
		return err
	})
	return inquiry.ChangesAfter(after, found.Changes, found.First), err
}

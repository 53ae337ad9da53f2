package lineage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/offline"
)

// checkedLogMax is the size up to which a plan reads all of the log that a restore would replay, instead of a sample.
const checkedLogMax = 256 << 20

// Keys are what a node has for an encrypted archive.
type Keys struct {
	Identities archive.Identities
	Encrypts   bool // the node has recipients
}

// Point is a state that can be restored from an archive.
type Point struct {
	Source history.Source
	// Until is the time for which Source is the current state.
	Until time.Time
	Bytes int64 // of the newest base snapshot before it
}

// Point finds the last state of a head's history at or before a time, or its last restorable state if the time is zero.
// It checks that the state can be downloaded and decrypted.
func (a Archive) Point(ctx context.Context, keys Keys, head archive.Outline, at time.Time) (p Point, err error) {
	defer func() { err = inTimes(err) }()
	served := slices.DeleteFunc(a.Lines.Chain(head), archive.Outline.NeverServed)
	if len(served) == 0 {
		return p, fmt.Errorf("timeline %s has no base snapshot", head.Cluster)
	}
	wantsLast := at.IsZero()
	if wantsLast {
		at = served[0].Newest()
	}
	line, index, err := a.findEntry(ctx, keys, served, at)
	if gap, ok := errors.AsType[*archive.LastGoodError](err); ok && wantsLast && !gap.Good.Time.IsZero() {
		at = gap.Good.Time
		line, index, err = a.findEntry(ctx, keys, served, at)
	}
	if err != nil {
		return p, err
	}
	h, err := a.History(ctx, keys, line, index)
	if err != nil {
		return p, err
	}
	err = offline.CheckReplay(ctx, h, index, checkedLogMax)
	if damaged, ok := errors.AsType[*archive.LastGoodError](err); ok && wantsLast {
		at = damaged.Good.Time
		index = damaged.Good.Index
	} else if err != nil {
		return p, err
	}
	p.Until = at
	p.Source = history.Source{
		Kind:    history.FromArchive,
		Cluster: uint64(line),
		Index:   index,
		Time:    offline.LastArchived(ctx, h, index, at.UnixMilli()),
	}
	p.Bytes, err = h.Sample(ctx, index)
	return p, err
}

// findEntry returns the last entry at or before a time, on the timeline of a chain that was then in service.
func (a Archive) findEntry(
	ctx context.Context, keys Keys, chain archive.Outlines, at time.Time,
) (_ archive.ClusterID, index uint64, _ error) {
	for len(chain) > 1 && chain[0].Created.UnixMilli() > at.UnixMilli() {
		chain = chain[1:]
	}
	line := chain[0]
	if err := a.CheckKeys(ctx, keys, line.Cluster); err != nil {
		return 0, 0, err
	}
	var from uint64
	if !at.Before(line.Newest()) {
		from = max(line.End, line.Base.Index)
	}
	h, err := a.History(ctx, keys, line.Cluster, from)
	if err != nil {
		return 0, 0, err
	}
	if len(h.Segments) == 0 { // every timeline starts with a segment, and pruning keeps the last one
		return 0, 0, fmt.Errorf("timeline %s has no log", line.Cluster)
	}
	index = h.End()
	if at.Before(line.Newest()) || index > from { // a serving cluster may have archived more since the outline was read
		index, err = h.IndexAt(ctx, at, at)
	}
	if err == nil {
		_, err = h.BasesFor(index)
	}
	return line.Cluster, index, err
}

// History lists as much of a timeline as the states from an index on need.
func (a Archive) History(
	ctx context.Context, keys Keys, line archive.ClusterID, from uint64,
) (*archive.History, error) {
	reader, err := archive.OpenReader(ctx, a.Store, keys.Identities)
	if err != nil {
		return nil, err
	}
	return reader.HistoryFor(ctx, line, from)
}

// CheckKeys returns an error if the node cannot decrypt a timeline, or could not encrypt its successor.
func (a Archive) CheckKeys(ctx context.Context, keys Keys, line archive.ClusterID) error {
	survey, err := archive.ReadSurvey(ctx, objectstore.Timed(a.Store), line)
	switch {
	case err != nil || !slices.Contains(survey.Encrypted, line):
		return err
	case !keys.Identities.Decrypts():
		return errors.New("the archive is encrypted: give its private key with Config.RestoreIdentities")
	case !keys.Encrypts:
		return errors.New("the archive is encrypted, and the restored cluster needs --archive-recipient to continue it")
	}
	return nil
}

// inTimes rewords an error for an operator who selects restore points by time.
func inTimes(err error) error {
	if gap, ok := errors.AsType[*archive.LastGoodError](err); ok && !gap.Good.Time.IsZero() {
		return fmt.Errorf("%w. The last good state is that of --at %s", gap.Err, history.FormatAt(gap.Good.Time))
	}
	return err
}

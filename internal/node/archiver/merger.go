package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
)

const (
	// mergeParts is the number of segments merged into one. It equals five minutes of continuous writes.
	mergeParts = 600
	// mergePartsMin is the shortest run of segments that is worth uploading again.
	mergePartsMin = 16
	// mergeLogBytes limits the archived log that a node keeps for merging.
	mergeLogBytes = segmentBytes * 3 / 2
)

// merger replaces runs of small segments with one large segment. It reads the entries from the local log, because nodes
// cannot decrypt the archive. The pruner owns the merger and deletes the originals.
type merger struct {
	cfg     *Config
	backlog *backlog
}

func (m merger) parts() int { return cmp.Or(m.cfg.MergeParts, mergeParts) }

// grace returns how long the original segments outlive a merge, for readers that listed the archive before it.
func (m merger) grace() time.Duration { return time.Duration(m.parts()) * segmentInterval }

// merge merges each complete run in segments. It returns the last entry that needs no further merging, or 0.
func (m merger) merge(ctx context.Context, writer *archive.Writer, segments []archive.Segment) (done uint64, _ error) {
	for {
		run := m.nextRun(segments)
		if len(run) == 0 {
			return done, nil
		}
		if len(run) >= min(mergePartsMin, m.parts()) {
			err := m.write(ctx, writer, run)
			if errors.Is(err, objectstore.ErrFull) { // the shipper reports a lack of room
				return done, nil
			}
			if err != nil {
				return done, err
			}
		}
		done, segments = run[len(run)-1].Last, segments[len(run):]
	}
}

// nextRun returns the leading run of segments to merge, or nil if that run may still grow.
func (m merger) nextRun(segments []archive.Segment) []archive.Segment {
	first, durable := m.cfg.Group.Status().FirstIndex, m.cfg.Group.Durable()
	for i, s := range segments {
		switch {
		case s.Last > durable:
			return nil
		case s.First < first,
			m.cfg.Log.BytesAfter(segments[0].First-1)-m.cfg.Log.BytesAfter(s.Last) > m.cfg.segmentLimit():
			return segments[:max(i, 1)]
		case i > 0 && s.First > segments[i-1].Last+1:
			return segments[:i]
		case i+1 == m.parts():
			return segments[:i+1]
		}
	}
	return nil
}

func (m merger) write(ctx context.Context, writer *archive.Writer, run []archive.Segment) error {
	first, last := run[0].First, run[len(run)-1].Last
	entries, _, err := readLog(m.cfg.Log, first, last, mergeLogBytes)
	if err != nil || uint64(len(entries)) <= last-first { // the log may just have been truncated
		return err
	}
	for _, s := range run {
		if !s.EndsWith(entries[s.Last-first]) {
			return fmt.Errorf("entry %d differs between the archive and the log of this node", s.Last)
		}
	}
	_, err = writer.Append(ctx, entries, m.backlog.hashesOf(first, last))
	return err
}

// needsAfter returns the index after which the local log is needed for shipping or merging. The share for merging is
// kept well below Config.LogBytes, because exceeding that limit also truncates unarchived entries.
func (m merger) needsAfter(own report) uint64 {
	if m.cfg.deletes() && m.cfg.Log.BytesAfter(own.Usage.Merged) <= min(mergeLogBytes, m.cfg.LogBytes/2) {
		return min(own.Index, own.Usage.Merged)
	}
	return own.Index
}

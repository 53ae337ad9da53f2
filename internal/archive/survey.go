package archive

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"

	"redoubt/internal/archive/objectstore"
)

// WriterID identifies a node that writes to a timeline. Each has an empty object, whose name holds both numbers.
type WriterID struct {
	// Incarnation is the node's incarnation. It distinguishes clusters that share an ID because they were bootstrapped
	// at the same addresses.
	Incarnation uint64
	// Token is chosen at random whenever the node opens the timeline. A peer that finds it knows that both use the same
	// object store.
	Token uint64
}

func writersDir(line ClusterID) string { return line.String() + "/writers/" }

const writerFormat = "%016x-%016x"

func (id WriterID) name(line ClusterID) string {
	return writersDir(line) + fmt.Sprintf(writerFormat, id.Incarnation, id.Token)
}

// Survey is what a node has to know before it writes to an archive.
type Survey struct {
	Lines     []ClusterID
	Encrypted []ClusterID // the timelines that have an EncryptionMark
	Writers   []WriterID  // the writers of the node's own timeline
}

// ReadWriters returns the writers of a timeline.
func ReadWriters(ctx context.Context, store objectstore.Store, line ClusterID) (writers []WriterID, _ error) {
	for o, err := range store.List(ctx, writersDir(line), "") {
		if err != nil {
			return nil, fmt.Errorf("list the writers: %w", err)
		}
		var id WriterID
		if _, err := fmt.Sscanf(o.Name, writersDir(line)+writerFormat, &id.Incarnation, &id.Token); err == nil &&
			id.name(line) == o.Name {
			writers = append(writers, id)
		}
	}
	return writers, nil
}

// ReadSurvey surveys an archive for the nodes of a cluster. It writes nothing.
func ReadSurvey(ctx context.Context, store objectstore.Store, line ClusterID) (s Survey, err error) {
	if s.Writers, err = ReadWriters(ctx, store, line); err != nil {
		return Survey{}, err
	}
	// List the timelines second, because a writer stores its EncryptionMark before it registers.
	for o, err := range store.List(ctx, linesDir, "") {
		if err != nil {
			return Survey{}, fmt.Errorf("list the timelines: %w", err)
		}
		var id ClusterID
		switch text, _, _ := strings.Cut(o.Name[len(linesDir):], "."); {
		case id.UnmarshalText([]byte(text)) != nil:
		case o.Name == lineName(id):
			s.Lines = append(s.Lines, id)
		case o.Name == EncryptionMark(id):
			s.Encrypted = append(s.Encrypted, id)
		}
	}
	if slices.Contains(s.Lines, line) {
		return s, nil
	}
	lines, err := listLines(ctx, store) // a timeline may have lost its manifest
	if err != nil {
		return Survey{}, fmt.Errorf("list the timelines: %w", err)
	}
	s.Lines = lines
	return s, nil
}

// Register records that a node writes to the timeline, and removes the node's earlier records among known.
func (w *Writer) Register(ctx context.Context, id WriterID, known []WriterID) error {
	if err := put(ctx, w.store, id.name(w.line), nil); err != nil {
		return err
	}
	for _, old := range known {
		if old.Incarnation == id.Incarnation && old != id {
			_ = w.store.Delete(ctx, old.name(w.line)) // it does no harm, and a store may forbid deletions
		}
	}
	return nil
}

// Probe checks that the store takes writes. id needs a new token, because a store may refuse to replace an object.
func (w *Writer) Probe(ctx context.Context, id WriterID) error {
	if err := put(ctx, w.store, id.name(w.line), nil); err != nil {
		return err
	}
	_ = w.store.Delete(ctx, id.name(w.line)) // the next Register tries again
	return nil
}

// Segments yields the segments of the timeline in descending order of their last indexes.
func (w *Writer) Segments(ctx context.Context) iter.Seq2[Segment, error] {
	return listSegments(ctx, w.store, w.line, "")
}

// NewestBase returns the manifest of the base snapshot with the highest index. It is zero if the timeline has none.
func (w *Writer) NewestBase(ctx context.Context) (Manifest, error) {
	bases, err := w.Bases(ctx)
	if err != nil || len(bases) == 0 {
		return Manifest{}, err
	}
	return getBase(ctx, w.store, w.line, bases[len(bases)-1])
}

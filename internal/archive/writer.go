package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"sync"

	"github.com/klauspost/compress/zstd"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/system/await"
)

// Writer writes one cluster's timeline. It is safe for concurrent use and reads no clock. Every method may be retried
// after an error, and a crash at any point leaves a valid archive.
type Writer struct {
	// LastWrite returns the index of the last durable write of the cluster. If it is nil, every entry counts as a
	// write.
	LastWrite func() uint64

	store objectstore.Store
	line  ClusterID
	to    Recipients
	// root and manifest are kept so that Repair can rewrite them.
	root     root
	manifest Line

	mu      await.Mutex
	encoder *zstd.Encoder
}

// OpenWriter returns the writer of a timeline, and creates the archive and the timeline if they are missing. It fails
// with ErrUnrelated if the archive knows neither the cluster nor its parent. The caller need not set line.Format.
func OpenWriter(ctx context.Context, store objectstore.Store, line Line, to Recipients) (*Writer, error) {
	w := &Writer{store: store, line: line.Cluster, to: to}
	err := getManifest(ctx, store, rootName, &w.root)
	if IsLoss(err) {
		// If two clusters get here at once, both may be admitted. Each still has a timeline of its own.
		w.root = root{format, line.Cluster}
	} else if err != nil {
		return nil, err
	}
	w.manifest, err = getLine(ctx, store, line.Cluster)
	if IsLoss(err) {
		w.manifest, err = w.beginLine(ctx, line)
	}
	if err != nil {
		return nil, err
	}
	if _, err := w.repairEssentials(ctx); err != nil {
		return nil, err
	}
	// Best effort: a full archive must still open, so that it can be pruned.
	_, _ = w.repairLine(ctx, spareLineName(w.line))
	w.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(1<<20))
	return w, err
}

// beginLine returns the manifest for a timeline that has none.
func (w *Writer) beginLine(ctx context.Context, line Line) (Line, error) {
	bases, err := w.Bases(ctx)
	switch {
	case err != nil:
		return line, err
	case len(bases) > 0: // the manifest was lost
		line.Created = bases[0].Time
	case w.root.Founder != line.Cluster:
		ids, err := listLines(ctx, w.store)
		if err != nil {
			return line, err
		}
		if !slices.Contains(ids, line.Parent) && len(line.Closes) == 0 {
			return line, fmt.Errorf(
				"%w: %s was begun by cluster %s, and cluster %s was not restored from it. Choose another prefix",
				ErrUnrelated, w.store, w.root.Founder, line.Cluster)
		}
	}
	line.Format, line.Created = format, line.Created.UTC()
	return line, nil
}

// Repair rewrites any lost metadata objects of the archive and the timeline, and reports whether there were any.
func (w *Writer) Repair(ctx context.Context) (lost bool, _ error) {
	lost, err := w.repairEssentials(ctx)
	if err != nil {
		return lost, err
	}
	lostSpare, err := w.repairLine(ctx, spareLineName(w.line))
	return lost || lostSpare, err
}

// repairEssentials repairs the objects that must exist before a node may write.
func (w *Writer) repairEssentials(ctx context.Context) (lost bool, _ error) {
	err := getManifest(ctx, w.store, rootName, &root{})
	lost = IsLoss(err)
	if lost {
		err = putManifest(ctx, w.store, rootName, w.root)
	}
	if err != nil {
		return lost, err
	}
	lostLine, err := w.repairLine(ctx, lineName(w.line))
	lost = lost || lostLine
	if err != nil || !w.to.Encrypts() {
		return lost, err
	}
	marked, err := exists(ctx, w.store, EncryptionMark(w.line))
	if err != nil || marked {
		return lost, err
	}
	return true, put(ctx, w.store, EncryptionMark(w.line), nil)
}

func (w *Writer) repairLine(ctx context.Context, name string) (lost bool, _ error) {
	if _, err := getLineAt(ctx, w.store, name, w.line); !IsLoss(err) {
		return false, err
	}
	return true, putManifest(ctx, w.store, name, w.manifest)
}

// End returns the segment with the highest last index, or the zero Segment if there is none. It takes one request.
//
// Cluster IDs can be derived from the initial members, so a cluster that is bootstrapped again on empty disks, or
// restored twice in the same way, opens its predecessor's timeline. Before appending, a node must check that its log
// agrees with the end: see Segment.EndsWith.
func (w *Writer) End(ctx context.Context) (Segment, error) {
	for s, err := range listSegments(ctx, w.store, w.line, "") {
		return s, err
	}
	return Segment{}, nil
}

// listSegments yields the segments of a timeline in descending order of their last indexes, after the given name.
func listSegments(
	ctx context.Context, store objectstore.Store, line ClusterID, after string,
) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		for o, err := range store.List(ctx, logDir(line), after) {
			if err != nil {
				yield(Segment{}, fmt.Errorf("list segments: %w", err))
				return
			}
			s, ok := parseSegment(line, o.Name, o.Size)
			s.cold = o.Cold
			if ok && !yield(s, nil) {
				return
			}
		}
	}
}

// Append writes consecutive committed entries as one segment. A restore holds a few segments in memory, so the entries
// should have at most about 8 MB, unless there is only one. hashes are state hashes after any of the entries, in order;
// a replay checks all of them. The segment may overlap others.
func (w *Writer) Append(ctx context.Context, entries []*pb.Entry, hashes []Hash) (Segment, error) {
	if len(entries) == 0 {
		return Segment{}, errors.New("a segment needs entries")
	}
	s, size := describe(entries), int64(0)
	for i, e := range entries {
		size += int64(len(e.GetData()))
		if e.GetIndex() != s.First+uint64(i) {
			return Segment{}, fmt.Errorf("entry %d follows entry %d", e.GetIndex(), s.First+uint64(i)-1)
		}
	}
	lastWrite := s.Last
	if w.LastWrite != nil {
		lastWrite = min(lastWrite, w.LastWrite())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	// The object is streamed, because a small node has no room for another copy of a large entry.
	in, out := io.Pipe()
	var encoding sync.WaitGroup
	encoding.Go(func() { out.CloseWithError(encodeSegment(out, w.encoder, w.to, w.line, entries, hashes, lastWrite)) })
	defer encoding.Wait()
	defer in.Close()
	object := &countingReader{r: in}
	err := w.store.Put(ctx, s.name(w.line), object, size)
	if err := unlessStored(ctx, w.store, s.name(w.line), err); err != nil {
		return Segment{}, fmt.Errorf("write %s: %w", s.name(w.line), err)
	}
	s.Bytes = object.n
	return s, nil
}

// Bases returns the base snapshots of the timeline in the order of their indexes.
func (w *Writer) Bases(ctx context.Context) ([]Base, error) { return listBases(ctx, w.store, w.line) }

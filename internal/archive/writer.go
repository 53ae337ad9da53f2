package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"sync"

	"github.com/klauspost/compress/zstd"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/objectstore"
)

// Writer writes the line of one cluster. It is safe for concurrent use, and reads no clock. Any method
// may be repeated after an error, and a kill at any point leaves a valid archive.
type Writer struct {
	store objectstore.Store
	line  ClusterID
	to    Recipients

	mu      sync.Mutex
	encoder *zstd.Encoder
}

// OpenWriter returns the writer of a line, and creates the archive and the line if they are missing. It fails with
// ErrUnrelated if the archive knows neither the cluster nor its parent. The caller need not set line.Format.
func OpenWriter(ctx context.Context, store objectstore.Store, line Line, to Recipients) (*Writer, error) {
	var r root
	err := getManifest(ctx, store, rootName, &r)
	if errors.Is(err, fs.ErrNotExist) {
		// If two clusters get here at once, both may be admitted. Each still has a line of its own.
		r = root{format, line.Cluster}
		err = putManifest(ctx, store, rootName, r)
	}
	if err != nil {
		return nil, err
	}
	if err = getManifest(ctx, store, lineName(line.Cluster), &Line{}); errors.Is(err, fs.ErrNotExist) {
		err = beginLine(ctx, store, r, line)
	}
	if err == nil && to.Encrypts() {
		err = put(ctx, store, EncryptionMark(line.Cluster), nil)
	}
	if err != nil {
		return nil, err
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
	return &Writer{store: store, line: line.Cluster, to: to, encoder: encoder}, err
}

func beginLine(ctx context.Context, store objectstore.Store, r root, line Line) error {
	if r.Founder != line.Cluster {
		err := getManifest(ctx, store, lineName(line.Parent), &Line{})
		if errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%w: %s was begun by cluster %s, and cluster %s was not restored from it. Choose another prefix",
				ErrUnrelated, store, r.Founder, line.Cluster)
		}
		if err != nil {
			return err
		}
	}
	line.Format, line.Created = format, line.Created.UTC()
	return putManifest(ctx, store, lineName(line.Cluster), line)
}

// End returns the segment with the highest last index, or the zero Segment if the line has none. It takes one request.
//
// The id of a cluster is derived from its founders, so a cluster that was founded again on empty disks, or restored twice
// in the same way, opens the line of its namesake. Before a node continues a line, it has to check that its own log agrees
// with the end: see Segment.EndsWith.
func (w *Writer) End(ctx context.Context) (Segment, error) {
	for s, err := range listSegments(ctx, w.store, w.line, "") {
		return s, err
	}
	return Segment{}, nil
}

// listSegments yields the segments of a line in descending order of their last indexes, after the given name.
func listSegments(ctx context.Context, store objectstore.Store, line ClusterID, after string) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		for o, err := range store.List(ctx, logDir(line), after) {
			if err != nil {
				yield(Segment{}, fmt.Errorf("list segments: %w", err))
				return
			}
			if s, ok := parseSegment(line, o.Name, o.Size); ok && !yield(s, nil) {
				return
			}
		}
	}
}

// Append writes consecutive committed entries as one segment. A restore holds a few segments in memory, so the entries
// should have at most about 8 MB, unless there is only one. hashes are state hashes after any of the entries, in order; a
// replay checks all of them. The segment may overlap others.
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
	w.mu.Lock()
	defer w.mu.Unlock()
	// The object is streamed, because a small node has no room for another copy of a large entry.
	in, out := io.Pipe()
	var encoding sync.WaitGroup
	encoding.Go(func() { out.CloseWithError(encodeSegment(out, w.encoder, w.to, w.line, entries, hashes)) })
	defer encoding.Wait()
	defer in.Close()
	object := &countingReader{r: in}
	if err := w.store.Put(ctx, s.name(w.line), object, size); err != nil {
		return Segment{}, fmt.Errorf("write %s: %w", s.name(w.line), err)
	}
	s.Bytes = object.n
	return s, nil
}

// Bases returns the bases of the line in the order of their indexes.
func (w *Writer) Bases(ctx context.Context) ([]Base, error) { return listBases(ctx, w.store, w.line) }

package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/klauspost/compress/zstd"
	pb "go.etcd.io/raft/v3/raftpb"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/storage/atomicfile"
)

const (
	// aheadSegments and aheadBytes limit a replay's read-ahead. Segments can be small, so hiding the object store's
	// latency takes many in flight.
	aheadSegments = 16
	aheadBytes    = 32 << 20
	// parallelFiles is the number of files of a base snapshot that are downloaded at once.
	parallelFiles = 4
)

// ForkError reports two segments that have different entries with the same index.
type ForkError struct {
	Index         uint64
	First, Second string
}

func (e *ForkError) Error() string {
	return fmt.Sprintf("the log forks: entry %d differs between %s and %s", e.Index, e.First, e.Second)
}

// GapError reports log entries that are in no segment.
type GapError struct{ First, Last uint64 }

func (e *GapError) Error() string {
	return fmt.Sprintf("the segment with log entries %d-%d is missing", e.First, e.Last)
}

// IsLoss reports whether err means that archive contents are missing, damaged or inconsistent, as opposed to a failure
// to access the object store.
func IsLoss(err error) bool {
	return errors.Is(err, ErrDamaged) || errors.Is(err, objectstore.ErrCold) || isAbsence(err) ||
		errors.As(err, new(*ForkError))
}

// missingObject is the error for an object that should exist according to a listing or a manifest.
type missingObject string

func (m missingObject) Error() string { return string(m) + " is missing" }
func (missingObject) Unwrap() error   { return fs.ErrNotExist }

func getError(name string, err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return missingObject(name)
	case err != nil:
		return fmt.Errorf("read %s: %w", name, err)
	}
	return nil
}

// Chunk is the part of a segment that earlier segments did not cover. It may have no entries.
type Chunk struct {
	Name    string
	Bytes   int64 // the object's size
	Entries []*pb.Entry
	Hashes  []Hash // state hashes recorded after some of the entries
}

// readListed is like Read, but uses only the segments in h's listing.
func (h *History) readListed(ctx context.Context, first, last uint64) iter.Seq2[Chunk, error] {
	return func(yield func(Chunk, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var workers sync.WaitGroup
		defer workers.Wait()
		defer cancel()
		decoded := make(chan Chunk)
		var err error
		workers.Go(func() {
			defer close(decoded)
			err = h.decode(ctx, &workers, first, last, decoded)
		})
		for chunk := range decoded {
			if !yield(chunk, nil) {
				return
			}
		}
		if err != nil {
			yield(Chunk{}, err)
		}
	}
}

// decode sends the chunks of Read.
func (h *History) decode(ctx context.Context, workers *sync.WaitGroup, first, last uint64, to chan<- Chunk) error {
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		return err
	}
	defer z.Close()
	segments := h.overlapping(first, last)
	log := splicer{next: first, last: last}
	room := semaphore.NewWeighted(aheadBytes)
	fetches := make(chan *fetch, aheadSegments)
	workers.Go(func() { h.fetchAll(ctx, workers, segments, room, fetches) })
	for f := range fetches {
		if f.First > log.next {
			return &GapError{log.next, f.First - 1}
		}
		<-f.done
		if f.err != nil {
			return f.err
		}
		entries, hashes, err := decodeSegment(z, h.ids, h.Line.Cluster, f.Segment, f.object)
		if err != nil {
			return err
		}
		room.Release(min(f.Bytes, aheadBytes))
		chunk, err := log.add(Chunk{f.name(h.Line.Cluster), f.Bytes, entries, hashes})
		if err != nil {
			return err
		}
		select {
		case to <- chunk:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if ctx.Err() == nil && log.next <= last {
		return &GapError{log.next, last}
	}
	return ctx.Err()
}

// fetch is the download of a segment.
type fetch struct {
	Segment
	done   chan struct{}
	object []byte
	err    error
}

// fetchAll starts the downloads in order, blocking while the read-ahead limits are reached.
func (h *History) fetchAll(
	ctx context.Context, workers *sync.WaitGroup, segments []Segment, room *semaphore.Weighted, to chan<- *fetch,
) {
	defer close(to)
	for _, s := range segments {
		if room.Acquire(ctx, min(s.Bytes, aheadBytes)) != nil {
			return
		}
		f := &fetch{Segment: s, done: make(chan struct{})}
		workers.Go(func() {
			defer close(f.done)
			name := s.name(h.Line.Cluster)
			f.object, f.err = objectstore.ReadAll(ctx, h.store, name)
			f.err = getError(name, f.err)
		})
		select {
		case to <- f:
		case <-ctx.Done():
			return
		}
	}
}

// splicer joins overlapping segments into one log, checking that they agree. Segments must be added in order of their
// first index.
type splicer struct {
	next, last uint64
	seen       []seenEntry // the entries before next that later segments may repeat
}

type seenEntry struct {
	mark    uint32
	segment string
}

// add returns the part of a segment that is new.
func (s *splicer) add(c Chunk) (Chunk, error) {
	first, begin := c.Entries[0].GetIndex(), s.next
	s.seen = s.seen[max(0, len(s.seen)-int(s.next-first)):]
	known := s.next - uint64(len(s.seen))
	var fresh []*pb.Entry
	for _, e := range c.Entries {
		switch index := e.GetIndex(); {
		case index < known || index > s.last:
		case index == s.next:
			fresh = append(fresh, e)
			s.seen = append(s.seen, seenEntry{markOf(e), c.Name})
			s.next++
		case s.seen[index-known].mark != markOf(e):
			return c, &ForkError{index, s.seen[index-known].segment, c.Name}
		}
	}
	c.Entries = fresh
	c.Hashes = slices.DeleteFunc(c.Hashes, func(h Hash) bool { return h.Index < begin || h.Index >= s.next })
	return c, nil
}

// Manifest reads the manifest of a base snapshot.
func (h *History) Manifest(ctx context.Context, b Base) (Manifest, error) {
	m, err := getBase(ctx, h.store, h.Line.Cluster, b)
	return m, h.unlessExpired(ctx, err, b)
}

// Name returns the name of the manifest in the archive.
func (m Manifest) Name() string { return m.name(m.Cluster) }

// Download writes the files of a base snapshot into a new directory, durably. It calls progress, from several
// goroutines, with the number of bytes that it has just written.
func (h *History) Download(ctx context.Context, m Manifest, to vfs.FS, dir string, progress func(bytes int64)) error {
	if err := to.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(parallelFiles)
	for _, f := range m.Files {
		group.Go(func() error {
			if strings.ContainsAny(f.Name+f.Object, "/\\\x00") || strings.Trim(f.Name, ".") == "" {
				// Reject names that could escape the directory.
				return fmt.Errorf("%s is %w: it lists the file %q", m.Name(), ErrDamaged, f.Name)
			}
			file, err := to.Create(to.PathJoin(dir, f.Name), vfs.WriteCategoryUnspecified)
			if err != nil {
				return err
			}
			if err = h.downloadFile(groupCtx, f, file, progress); err == nil {
				err = file.Sync()
			}
			return errors.Join(err, file.Close())
		})
	}
	if err := group.Wait(); err != nil {
		return h.unlessExpired(ctx, err, m.Base)
	}
	return atomicfile.SyncDir(to, dir)
}

func (h *History) downloadFile(ctx context.Context, f File, to io.Writer, progress func(bytes int64)) error {
	name := filesDir(h.Line.Cluster) + f.Object
	object, _, err := h.store.Get(ctx, name)
	if err != nil {
		return getError(name, err)
	}
	defer object.Close()
	source := &sourceReader{r: object}
	plain := io.Reader(source)
	if !strings.Contains(f.Object, "-"+Recipients{}.ID()+"-") {
		plain, err = h.ids.Decrypt(source)
	}
	if err == nil {
		plain = newCheckedReader(plain, f)
	}
	buf := make([]byte, 256<<10)
	for n := 0; err == nil; {
		n, err = plain.Read(buf)
		if _, err := to.Write(buf[:n]); err != nil {
			return err
		}
		progress(int64(n))
	}
	switch {
	case source.err != nil:
		return getError(name, source.err)
	case errors.Is(err, ErrIdentity):
		return fmt.Errorf("%s: %w", name, err)
	case err != io.EOF: // a wrapped io.EOF is an encrypted file that was cut off
		return fmt.Errorf("%s is %w: %w", name, ErrDamaged, err)
	}
	return nil
}

// sourceReader records errors from the object store, so that they are not mistaken for damage.
type sourceReader struct {
	r   io.Reader
	err error
}

func (s *sourceReader) Read(b []byte) (int, error) {
	n, err := s.r.Read(b)
	if err != nil && err != io.EOF {
		s.err = err
	}
	return n, err
}

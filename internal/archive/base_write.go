package archive

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// A new base snapshot reuses files that are already archived, while another node may be pruning them. The object store
// has no locks, so three rules keep the reused files alive:
//
//   - A snapshot only uses files listed by its predecessor (the newest snapshot), or uploaded for an index at or after
//     the predecessor's.
//   - Pruning deletes manifests first and then lists the remaining ones. It deletes a file only if none of them lists
//     it and it was uploaded for an index before all of them.
//   - After writing its manifest, the writer checks that the predecessor still exists. If so, any pruning that deletes
//     the predecessor later will see the new manifest. If not, the new snapshot is withdrawn.

// ErrOvertaken means that a base snapshot was withdrawn because another node wrote one concurrently.
var ErrOvertaken = errors.New("another node has written a base snapshot in the meantime")

// Checkpoint is a local copy of the state, to be uploaded as a base snapshot.
type Checkpoint struct {
	FS          vfs.FS
	Dir         string
	Index, Term uint64
	Node        uint64
	// Time is the cluster's wall-clock time, read after the checkpoint was made.
	Time time.Time
	// Verify checks a file of the checkpoint, so that a damaged table does not get a valid checksum: see
	// fsm.VerifyTable.
	Verify func(fs vfs.FS, path string) error
}

// WriteBase uploads a base snapshot, and returns its manifest and the number of bytes sent. It reads every file, but
// skips uploading those that belong to the previous snapshot or were left by a failed attempt. Each node has different
// sstables, so successive snapshots should come from the same node.
func (w *Writer) WriteBase(ctx context.Context, c Checkpoint) (_ Manifest, sent int64, _ error) {
	m := Manifest{
		Format:     format,
		Cluster:    w.line,
		Base:       Base{c.Index, time.UnixMilli(c.Time.UnixMilli()).UTC()},
		Term:       c.Term,
		Node:       c.Node,
		Recipients: w.to.text,
	}
	predecessor, stored, err := w.indexFiles(ctx)
	if err != nil {
		return m, 0, err
	}
	if predecessor.Index > c.Index {
		return m, 0, ErrOvertaken
	}
	names, err := c.FS.List(c.Dir)
	if err != nil {
		return m, 0, err
	}
	slices.Sort(names)
	for _, name := range names {
		f, err := describeFile(ctx, c, name)
		if err != nil {
			return m, sent, err
		}
		content := f.SHA256 + "-" + w.to.ID()
		s, found := stored.reusable[content]
		if !found || s.bytes < f.Bytes {
			s.object = stored.newName(content, c.Index)
			if s.bytes, err = w.upload(ctx, c, f, s.object); err != nil {
				return m, sent, fmt.Errorf("upload %s: %w", name, err)
			}
			stored.reusable[content] = s
			sent += s.bytes
		}
		f.Object = s.object
		f.ObjectBytes = s.bytes
		m.Files = append(m.Files, f)
	}
	return m, sent, w.publish(ctx, m, predecessor)
}

// fileIndex lists the archived files that matter to the next base snapshot.
type fileIndex struct {
	reusable map[string]storedFile // by content
	taken    map[string]bool       // the names of all objects
}

// newName returns an unused object name for a file. An earlier snapshot at the same index may have left a cold or
// damaged object that the store refuses to overwrite. Using a higher index merely delays pruning the file.
func (s fileIndex) newName(content string, index uint64) string {
	for s.taken[fmt.Sprint(content, "-", index)] {
		index++
	}
	return fmt.Sprint(content, "-", index)
}

// indexFiles returns the newest base snapshot (zero if there is none) and an index of the archived files, for use by
// the next snapshot.
func (w *Writer) indexFiles(ctx context.Context) (predecessor Base, s fileIndex, _ error) {
	bases, err := w.Bases(ctx)
	if err != nil {
		return Base{}, s, err
	}
	listed := map[string]int64{}
	if len(bases) > 0 {
		predecessor = bases[len(bases)-1]
		m, err := getBase(ctx, w.store, w.line, predecessor)
		if err != nil && !IsLoss(err) { // a damaged manifest must not prevent a good one
			return Base{}, s, err
		}
		for _, f := range m.Files {
			listed[f.Object] = f.ObjectBytes
		}
	}
	files, err := listFiles(ctx, w.store, w.line)
	s = fileIndex{map[string]storedFile{}, map[string]bool{}}
	for _, f := range files {
		s.taken[f.object] = true
		size, isListed := listed[f.object]
		_, hasOther := s.reusable[f.content]
		if !f.cold && (isListed && size == f.bytes || !isListed && !hasOther && f.index >= predecessor.Index) {
			s.reusable[f.content] = f
		}
	}
	return predecessor, s, err
}

// publish writes the manifest of a base snapshot, unless its files may have been pruned.
func (w *Writer) publish(ctx context.Context, m Manifest, predecessor Base) error {
	if err := w.checkPredecessor(ctx, m.Base, predecessor); err != nil {
		return err
	}
	if err := putManifest(ctx, w.store, m.name(w.line), m); err != nil {
		return err
	}
	err := w.checkPredecessor(ctx, m.Base, predecessor)
	if errors.Is(err, ErrOvertaken) {
		err = errors.Join(err, w.store.Delete(ctx, m.name(w.line)))
	}
	return err
}

// checkPredecessor returns ErrOvertaken if the predecessor is gone and a different snapshot exists. If there is none,
// whoever pruned the predecessor must have seen the new snapshot.
func (w *Writer) checkPredecessor(ctx context.Context, base, predecessor Base) error {
	bases, err := w.Bases(ctx)
	if err != nil || slices.ContainsFunc(bases, predecessor.equal) {
		return err
	}
	if slices.ContainsFunc(bases, func(b Base) bool { return !b.equal(base) }) {
		return ErrOvertaken
	}
	return nil
}

// describeFile verifies a file of a checkpoint, and computes its checksum.
func describeFile(ctx context.Context, c Checkpoint, name string) (File, error) {
	path := c.FS.PathJoin(c.Dir, name)
	if err := ctx.Err(); err != nil {
		return File{}, err
	}
	if err := c.Verify(c.FS, path); err != nil {
		return File{}, err
	}
	f, err := c.FS.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return File{}, err
	}
	defer f.Close()
	sum := sha256.New()
	n, err := io.Copy(sum, f)
	return File{Name: name, Bytes: n, SHA256: fmt.Sprintf("%x", sum.Sum(nil))}, err
}

// upload writes a file as an object, and returns the size of the object.
func (w *Writer) upload(ctx context.Context, c Checkpoint, f File, object string) (int64, error) {
	source, err := c.FS.Open(c.FS.PathJoin(c.Dir, f.Name), vfs.SequentialReadsOption)
	if err != nil {
		return 0, err
	}
	defer source.Close()
	sealed, err := w.to.EncryptReader(newCheckedReader(source, f))
	if err != nil {
		return 0, err
	}
	counted := &countingReader{r: sealed}
	err = w.store.Put(ctx, filesDir(w.line)+object, counted, f.Bytes+f.Bytes/1024+4096) // with room for encryption
	return counted.n, err
}

type countingReader struct {
	r io.Reader
	n int64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += int64(n)
	return n, err
}

// checkedReader reads the content of a File. It ends with an error if the checksum is wrong.
type checkedReader struct {
	r    io.Reader
	sum  hash.Hash
	want string
}

func newCheckedReader(r io.Reader, f File) io.Reader { return checkedReader{r, sha256.New(), f.SHA256} }

func (c checkedReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.sum.Write(b[:n])
	if err == io.EOF && fmt.Sprintf("%x", c.sum.Sum(nil)) != c.want {
		err = errors.New("wrong checksum")
	}
	return n, err
}

package snapshot

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/system/fault"
)

// An archive is a snapshot stream stored in a single file. It consists of archiveMagic, the chunks with 4-byte length
// prefixes, a zero length, and the SHA-256 of all preceding bytes. The first chunk is the caller's header. Trailing
// data is an error.
const (
	archiveMagic  = "redoubt backup 1\n"
	frameBytes    = 4                  // the length before a chunk
	chunkOverhead = 1 + 4              // its kind and its CRC
	frameMax      = MaxHeaderBytes + 8 // the longest chunk is a header
)

// ArchiveSize returns how many bytes WriteArchive will write.
func ArchiveSize(fs vfs.FS, dir string, header []byte) (int64, error) {
	names, err := fs.List(dir)
	if err != nil {
		return 0, fmt.Errorf("list snapshot: %w", err)
	}
	const perChunk = frameBytes + chunkOverhead
	total := int64(len(archiveMagic) + perChunk + 1 + len(header)) // 1 for the format version in the header
	for _, name := range names {
		info, err := fs.Stat(fs.PathJoin(dir, name))
		if err != nil {
			return 0, fmt.Errorf("snapshot file %s: %w", name, err)
		}
		chunks := (info.Size() + chunkBytes - 1) / chunkBytes
		total += perChunk + 8 + int64(len(name)) + info.Size() + chunks*perChunk + perChunk + 4
	}
	return total + perChunk + 8 + frameBytes + sha256.Size, nil
}

// WriteArchive writes header and the files of dir to w.
func WriteArchive(w io.Writer, fs vfs.FS, dir string, header []byte) error {
	sum := sha256.New()
	to := io.MultiWriter(w, sum)
	if _, err := io.WriteString(to, archiveMagic); err != nil {
		return err
	}
	frame := make([]byte, 0, frameBytes+chunkBytes+16)
	_, err := Send(fs, dir, header, func(chunk []byte) error {
		frame = append(binary.BigEndian.AppendUint32(frame[:0], uint32(len(chunk))), chunk...)
		_, err := to.Write(frame)
		return err
	})
	if err != nil {
		return err
	}
	if _, err := to.Write(make([]byte, frameBytes)); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// ReadArchive extracts an archive into the new directory dir. accept is called with the header before any file is
// written, and may reject it. On success, the files have been verified and synced. On failure, dir does not exist and
// the error is an *ArchiveError.
func ReadArchive(r io.Reader, fs vfs.FS, dir string, accept func(header []byte) error) error {
	a := newArchiveReader(r)
	err := Receive(fs, dir, a.next, accept)
	if err == nil {
		if err = a.finish(); err != nil {
			err = errors.Join(err, fs.RemoveAll(dir))
		}
	}
	return a.located(err)
}

// CheckArchive reads and checks an archive like ReadArchive, but writes nothing.
func CheckArchive(r io.Reader, accept func(header []byte) error) error {
	a := newArchiveReader(r)
	nowhere := receiver{accept: accept, create: func(string) (file, error) { return discard{}, nil }}
	err := nowhere.receive(a.next)
	if err == nil {
		err = a.finish()
	}
	return a.located(err)
}

// ArchiveError reports where the unusable part of an archive begins.
type ArchiveError struct {
	Offset int64
	Err    error
}

func (e *ArchiveError) Error() string { return fmt.Sprintf("at offset %d: %v", e.Offset, e.Err) }

func (e *ArchiveError) Unwrap() error { return e.Err }

// discard is a file that drops what is written.
type discard struct{}

func (discard) Write(b []byte) (int, error) { return len(b), nil }
func (discard) Sync() error                 { return nil }
func (discard) Close() error                { return nil }

type archiveReader struct {
	r     *bufio.Reader
	sum   hash.Hash
	at    int64 // offset of the part that is being read
	ahead int64 // length of that part
	buf   []byte
}

func newArchiveReader(r io.Reader) *archiveReader {
	return &archiveReader{r: bufio.NewReaderSize(r, chunkBytes), sum: sha256.New()}
}

func (a *archiveReader) located(err error) error {
	if err == nil {
		return nil
	}
	return &ArchiveError{Offset: a.at, Err: err}
}

// take reads the next n bytes, which are valid until the next call.
func (a *archiveReader) take(n int) ([]byte, error) {
	a.at += a.ahead
	a.ahead = int64(n)
	if cap(a.buf) < n {
		a.buf = make([]byte, n)
	}
	b := a.buf[:n]
	_, err := io.ReadFull(a.r, b)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF // it does not matter where a file was cut off
	}
	return b, err
}

// next returns the next chunk.
func (a *archiveReader) next() ([]byte, error) {
	if a.at+a.ahead == 0 {
		magic, err := a.take(len(archiveMagic))
		switch {
		case err != nil:
			return nil, err
		case bytes.Equal(magic, []byte(archiveMagic)):
		case isNewer(magic):
			return nil, fmt.Errorf("the backup begins with %q: %w", magic, fault.ErrNewerCopy)
		default:
			return nil, fmt.Errorf("%w: not a backup", ErrCorrupt)
		}
		a.sum.Write(magic)
	}
	size, err := a.take(frameBytes)
	if err != nil {
		return nil, err
	}
	a.sum.Write(size)
	n := binary.BigEndian.Uint32(size)
	if n > frameMax {
		return nil, fmt.Errorf("%w: a chunk of %d bytes", ErrCorrupt, n)
	}
	chunk, err := a.take(int(n))
	if err == nil {
		a.sum.Write(chunk)
	}
	return chunk, err
}

// isNewer reports whether magic identifies an archive in a later format version.
func isNewer(magic []byte) bool {
	last := len(archiveMagic) - len("1\n")
	return string(magic[:last]) == archiveMagic[:last] && magic[last] > archiveMagic[last] && magic[last] <= '9'
}

// finish checks what follows the last chunk.
func (a *archiveReader) finish() error {
	end, err := a.take(frameBytes + sha256.Size)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: unexpected end", ErrCorrupt)
	}
	if err != nil {
		return err
	}
	a.sum.Write(end[:frameBytes])
	if binary.BigEndian.Uint32(end) != 0 || !bytes.Equal(end[frameBytes:], a.sum.Sum(nil)) {
		return fmt.Errorf("%w: wrong checksum of the whole archive", ErrCorrupt)
	}
	if _, err := a.take(1); !errors.Is(err, io.EOF) {
		return errors.Join(fmt.Errorf("%w: data after the end", ErrCorrupt), err)
	}
	return nil
}

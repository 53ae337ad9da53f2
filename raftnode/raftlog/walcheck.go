package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/damage"
)

// DamageError indicates where a file is damaged.
type DamageError struct {
	Path   string
	Offset int64 // of the first byte that can't be trusted
	Detail string
}

func (e *DamageError) Error() string {
	return fmt.Sprintf("%s is damaged at offset %d: %s", e.Path, e.Offset, e.Detail)
}

// Is makes the error match redoubt.ErrDamaged.
func (*DamageError) Is(target error) bool { return target == damage.Err }

// These constants describe the parts of Pebble's WAL format that this package needs. A WAL consists of 32 KiB blocks,
// which are divided into chunks. A chunk holds a CRC (4 bytes), a length (2), a type (1), the log number (4), for some
// types a sync offset (8), and data. Block tails too short for a header are left empty. A closed WAL ends with an empty
// chunk that carries the next log number. Any other WAL is followed by the recycled file's old contents, which include
// arbitrary client data.
const (
	walBlock        = 32 << 10
	walLegacyHeader = 7  // of chunks of types 1 to 4, which have no number. Pebble reads them, but writes none here.
	walHeader       = 11 // of chunks of types 5 to 8, as in the first log of a directory
	walSyncHeader   = 19 // of chunks of types 9 to 12
	walTypeFirst    = 5
	walTypeSync     = 9
	walTypeLast     = 12
	walNumberOffset = 7
)

// checkWALs verifies that the WALs reach their acknowledged end, before Pebble reads them. Pebble can only distinguish
// damage from a torn write if a later block proves that more was written, and it mistakes some damage for a clean end.
//
// It also syncs the files. Pebble makes the recovered rows durable, but not the entry data that they refer to.
func checkWALs(fs vfs.FS, dir string, a acknowledgement) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		number := walNumber(name)
		if number == 0 || !strings.HasSuffix(name, walSuffix) {
			continue
		}
		synced := int64(0)
		if number == a.wal {
			synced = a.walBytes
		}
		path := fs.PathJoin(dir, name)
		end, err := checkWAL(fs, path, uint32(number), synced)
		if err == nil && number >= a.wal && end > synced {
			err = writeAgain(fs, path, synced, end)
		}
		if err == nil {
			err = eraseLegacyChunk(fs, path, end)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// writeAgain rewrites and syncs a range of a file. Syncing alone is not enough after a failed sync, because Linux keeps
// the unwritten pages cached but marks them clean.
func writeAgain(fs vfs.FS, path string, from, to int64) error {
	f, err := fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.NewOffsetWriter(f, from), io.NewSectionReader(f, from, to-from))
	return errors.Join(err, f.Sync(), f.Close())
}

// eraseLegacyChunk zeroes what looks like a legacy chunk header after the end of a WAL. It can only be stale client
// data in a recycled file, but Pebble would replay it. Other bytes are left alone, since they may reveal damage to
// Pebble.
func eraseLegacyChunk(fs vfs.FS, path string, end int64) error {
	f, err := fs.Open(path)
	if err != nil {
		return err
	}
	rest := make([]byte, walBlock-end%walBlock)
	n, err := f.ReadAt(rest, end)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if err = errors.Join(err, f.Close()); err != nil || !isLegacyChunk(rest[:n]) {
		return err
	}
	if f, err = fs.OpenReadWrite(path, vfs.WriteCategoryUnspecified); err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, walLegacyHeader), end)
	return errors.Join(err, f.Sync(), f.Close())
}

// checkWAL reads a log to its end, which must not come before synced, and returns the offset of the end.
func checkWAL(fs vfs.FS, path string, number uint32, synced int64) (end int64, err error) {
	f, err := fs.Open(path, vfs.SequentialReadsOption)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	block := make([]byte, walBlock)
	for base := int64(0); ; base += walBlock {
		n, err := io.ReadFull(f, block)
		if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
			return 0, fmt.Errorf("read %s at offset %d: %w", path, base, err)
		}
		used, continues, detail := walkBlock(block[:n], number)
		end = base + int64(used)
		if detail != "" || !continues && end < synced {
			if detail == "" {
				detail = fmt.Sprintf("it ends here, but %d bytes of it were acknowledged", synced)
			}
			return end, &DamageError{Path: path, Offset: end, Detail: detail}
		}
		if !continues {
			return end, nil
		}
	}
}

// walkBlock returns how much of a block belongs to the log, whether the log continues in the next block, and
// a description of the damage if what follows can't be the end of the log.
func walkBlock(b []byte, number uint32) (used int, continues bool, damage string) {
	for len(b)-used >= walHeader {
		h := b[used:]
		found := binary.LittleEndian.Uint32(h[walNumberOffset:])
		if found == number+1 && isTrailer(h) {
			return used + walHeader, false, ""
		}
		if found == number+1 && isChunkOf(h, number) { // Pebble looks only at the number, and takes it for the trailer
			return used, false, "a chunk has the number of the next log"
		}
		size, ok := chunkSize(h)
		if !ok || found != number {
			break
		}
		used += size
	}
	if len(b) < walBlock || len(b)-used >= walSyncHeader {
		return used, false, ""
	}
	for _, c := range b[used:] {
		if c != 0 {
			return used, false, ""
		}
	}
	return walBlock, true, ""
}

// chunkSize returns the size of the chunk at the beginning of b, including its header, or false if there is
// no valid chunk.
func chunkSize(b []byte) (int, bool) {
	size := int(binary.LittleEndian.Uint16(b[4:]))
	kind := b[6]
	switch {
	case kind < walTypeFirst || kind > walTypeLast:
		return 0, false
	case kind < walTypeSync:
		size += walHeader
	default:
		size += walSyncHeader
	}
	return size, size <= len(b) && maskedCRC(b[6:size]) == binary.LittleEndian.Uint32(b)
}

// isChunkOf reports whether b begins with a chunk that would be valid if it had this number. The checksum covers the
// number, so it tells a damaged chunk from old bytes.
func isChunkOf(b []byte, number uint32) bool {
	b = slices.Clone(b)
	binary.LittleEndian.PutUint32(b[walNumberOffset:], number)
	_, ok := chunkSize(b)
	return ok
}

// isLegacyChunk reports whether b begins with a valid chunk of the format without a number.
func isLegacyChunk(b []byte) bool {
	if len(b) < walLegacyHeader || b[6] == 0 || b[6] >= walTypeFirst {
		return false
	}
	size := walLegacyHeader + int(binary.LittleEndian.Uint16(b[4:]))
	return size <= len(b) && maskedCRC(b[6:size]) == binary.LittleEndian.Uint32(b)
}

// isTrailer reports whether a header with the number of the next log is the end of a closed log.
func isTrailer(h []byte) bool {
	return binary.LittleEndian.Uint32(h) == 0 && binary.LittleEndian.Uint16(h[4:]) == 0 && h[6] == walTypeFirst
}

// maskedCRC is the checksum in the form that LevelDB introduced.
func maskedCRC(b []byte) uint32 {
	c := crc32.Checksum(b, castagnoli)
	return (c>>15 | c<<17) + 0xa282ead8
}

// cut truncates a log where its damage begins.
func cut(fs vfs.FS, path string, at int64) error {
	from, err := fs.Open(path)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := fs.Create(path+".cut", vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = io.CopyN(to, from, at)
	if err = errors.Join(err, to.Sync(), to.Close()); err != nil {
		return fmt.Errorf("cut %s at offset %d: %w", path, at, err)
	}
	return fs.Rename(path+".cut", path)
}

package datadir

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/atomicfile"
	"redoubt/internal/storage/damage"
	"redoubt/raftnode/raftlog"
)

// Pebble's MANIFEST consists of 32 KiB blocks of chunks. A chunk has a CRC (4 bytes), a length (2), a type (1) and
// data. Space at the end of a block that is too small for a header is left empty.
const (
	manifestBlock  = 32 << 10
	manifestHeader = 7
	sectorBytes    = 512 // a disk writes a sector as a whole or not at all
)

// CheckManifest verifies the manifest of a Pebble database before Pebble opens it. Pebble mistakes damage anywhere in
// the manifest for the end of the file, falls back to an older list of tables, and deletes the newer tables.
//
// A crash may have torn the last edit, in which case the file is too short or a sector is missing. Any other chunk
// with a wrong checksum is damage.
func CheckManifest(fs vfs.FS, dir string) error {
	engine, err := pebble.Peek(dir, fs)
	if err != nil || !engine.Exists {
		return nil // opening the engine will report that
	}
	data, err := atomicfile.ReadIn(fs, engine.ManifestFilename)
	if errors.Is(err, os.ErrNotExist) {
		return damage.Wrap(err)
	}
	if err != nil {
		return err
	}
	at := 0
	for {
		if left := manifestBlock - at%manifestBlock; left < manifestHeader {
			at += left
		}
		if at+manifestHeader > len(data) {
			break
		}
		size := manifestHeader + int(binary.LittleEndian.Uint16(data[at+4:]))
		if at+size > len(data) || at%manifestBlock+size > manifestBlock || !validChunk(data[at:at+size]) {
			break
		}
		at += size
	}
	if at == 0 || at < len(data) && !torn(data, at) {
		return &raftlog.DamageError{Path: engine.ManifestFilename, Offset: int64(at), Detail: "checksum mismatch"}
	}
	return nil
}

// validChunk verifies the checksum of a chunk in LevelDB's format.
func validChunk(b []byte) bool {
	c := crc32.Checksum(b[6:], castagnoli)
	return (c>>15|c<<17)+0xa282ead8 == binary.LittleEndian.Uint32(b)
}

// torn reports whether the chunk at an offset may be a torn write: it is cut short, or one of its sectors is empty.
func torn(data []byte, at int) bool {
	if len(data)-at < manifestHeader {
		return true
	}
	size := manifestHeader + int(binary.LittleEndian.Uint16(data[at+4:]))
	if at%manifestBlock+size > manifestBlock {
		return false // no chunk crosses a block
	}
	if at+size > len(data) {
		return true
	}
	for from := at; from < at+size; {
		to := min(from-from%sectorBytes+sectorBytes, at+size)
		if strings.Trim(string(data[from:to]), "\x00") == "" {
			return true
		}
		from = to
	}
	return false
}

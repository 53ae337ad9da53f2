package raftlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// walReader reads WAL records sequentially, starting at a given block and continuing across files. walcheck.go
// describes the format. Callers only look for records that are known to exist, so reaching the end indicates damage.
type walReader struct {
	files  *keptWALs
	file   vfs.File
	path   string
	at     walPosition // position of block
	block  []byte
	used   int // bytes consumed from block
	record []byte
}

// The types of chunks come in groups of four, in this order.
const (
	chunkWhole = iota
	chunkFirst
	chunkMiddle
	chunkLast
	chunkTypes
)

// seek goes to the beginning of a block.
func (r *walReader) seek(to walPosition) (err error) {
	if r.file == nil || to.number != r.at.number {
		r.close()
		if r.file, r.path, err = r.files.open(to.number); err != nil {
			return err
		}
	}
	if r.block == nil {
		r.block = make([]byte, walBlock)
	}
	n, err := r.file.ReadAt(r.block[:walBlock], int64(to.block)*walBlock)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %s at offset %d: %w", r.path, to.block*walBlock, err)
	}
	r.at = to
	r.block = r.block[:n]
	r.used = 0
	return nil
}

// next returns the next whole record. It is valid until the next call.
func (r *walReader) next() ([]byte, error) {
	for begun := false; ; {
		part, data, err := r.chunk()
		if err != nil {
			return nil, err
		}
		if part == chunkWhole || part == chunkFirst {
			r.record = r.record[:0]
			begun = true
		}
		if !begun {
			continue // the rest of a record from an earlier block
		}
		r.record = append(r.record, data...)
		if part == chunkWhole || part == chunkLast {
			return r.record, nil
		}
	}
}

// chunk returns the next chunk, and which part of its record it is.
func (r *walReader) chunk() (part int, data []byte, err error) {
	for err == nil {
		rest := r.block[r.used:]
		if len(rest) >= walHeader {
			number := binary.LittleEndian.Uint32(rest[walNumberOffset:])
			if number == uint32(r.at.number)+1 && isTrailer(rest) {
				err = r.nextFile()
				continue
			}
			if size, ok := chunkSize(rest); ok && number == uint32(r.at.number) {
				r.used += size
				return int(rest[6]-walTypeFirst) % chunkTypes,
					rest[size-int(binary.LittleEndian.Uint16(rest[4:])) : size], nil
			}
		}
		if len(r.block) < walBlock || len(rest) >= walSyncHeader {
			return 0, nil, r.damage("it ends here, but has to have more")
		}
		err = r.seek(walPosition{r.at.number, r.at.block + 1})
	}
	return 0, nil, err
}

func (r *walReader) nextFile() error {
	number, err := r.files.after(r.at.number)
	if err != nil {
		return err
	}
	if number == 0 {
		return r.damage("it ends here, and a write-ahead log before or after it is missing")
	}
	return r.seek(walPosition{number: number})
}

func (r *walReader) damage(detail string) error {
	return &DamageError{Path: r.path, Offset: int64(r.at.block)*walBlock + int64(r.used), Detail: detail}
}

func (r *walReader) close() {
	if r.file != nil {
		_ = r.file.Close() // nothing was written
		r.file = nil
	}
}

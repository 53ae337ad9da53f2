package archive

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/internal/archive/objectstore"
	"redoubt/raftnode"
)

// A segment object consists of the header line "redoubt segment 1 TERM WRITE", a body, and the CRC-32C of both. TERM
// and WRITE are described at head; releases up to 0.9.0 omit and ignore them. The body is compressed with zstd and then
// optionally encrypted. It is a sequence of uvarints and data:
//
//	cluster, first index, last index
//	for each entry: term, type, length, data
//	the number of hashes, and for each: index, hash
const segmentHead = "redoubt segment %d %d %d\n"

// entryMax limits the length of an entry that is read. It is above what a log accepts.
const entryMax = 4 << 30

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Segment describes an object that holds consecutive committed log entries. All fields are available from a listing.
type Segment struct {
	First, Last uint64
	// Earliest and Latest bound the entries' wall-clock times, in Unix milliseconds. They are 0 if no entry has a time.
	Earliest, Latest int64
	Bytes            int64
	mark             uint32 // the last entry's term
	cold             bool
}

// Hash is the hash of the state right after an entry: see docs/internals/design/healing.md#state-hashes.
type Hash struct{ Index, Sum uint64 }

// EndsWith reports whether e is the segment's last entry. Entries with proposals contain a random seed, so this
// distinguishes clusters that share an ID, such as a lost cluster and an empty one bootstrapped in its place.
func (s Segment) EndsWith(e *pb.Entry) bool { return e.GetIndex() == s.Last && markOf(e) == s.mark }

func markOf(e *pb.Entry) uint32 { return crc32.Update(uint32(e.GetTerm()), castagnoli, e.GetData()) }

// describe returns the segment that holds the entries.
func describe(entries []*pb.Entry) Segment {
	last := entries[len(entries)-1]
	s := Segment{First: entries[0].GetIndex(), Last: last.GetIndex(), mark: markOf(last)}
	for _, e := range entries {
		if t := raftnode.TimeOfDay(e); t != 0 {
			s.Latest = max(s.Latest, t)
			if s.Earliest == 0 || t < s.Earliest {
				s.Earliest = t
			}
		}
	}
	return s
}

// sortKey returns the prefix of a segment's name. It is the complement of the last index, so that the newest segment
// sorts first: S3 only lists in ascending order. The slash limits the number of files per directory.
func sortKey(last uint64) string { return fmt.Sprintf("%012x/%04x", ^last>>16, ^last&0xffff) }

// name returns the name of the segment's object in a timeline.
func (s Segment) name(line ClusterID) string {
	return fmt.Sprintf("%s%s_%d-%d_%s_%d_%08x.seg",
		logDir(line), sortKey(s.Last), s.First, s.Last, formatTime(s.Earliest),
		s.Latest-s.Earliest, s.mark)
}

// parseSegment is the inverse of name.
func parseSegment(line ClusterID, name string, size int64) (Segment, bool) {
	parts := strings.Split(strings.TrimSuffix(name, ".seg"), "_")
	if len(parts) != 5 {
		return Segment{}, false
	}
	// Ignore parse errors: they make the round-trip check below fail.
	s := Segment{Bytes: size, Earliest: parseTime(parts[2])}
	first, last, _ := strings.Cut(parts[1], "-")
	s.First, _ = strconv.ParseUint(first, 10, 64)
	s.Last, _ = strconv.ParseUint(last, 10, 64)
	span, _ := strconv.ParseInt(parts[3], 10, 64)
	mark, _ := strconv.ParseUint(parts[4], 16, 32)
	s.Latest = s.Earliest + span
	s.mark = uint32(mark)
	return s, s.First > 0 && s.First <= s.Last && s.name(line) == name
}

const nameTime = "20060102T150405.000Z"

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format(nameTime) }

func parseTime(text string) int64 {
	t, _ := time.Parse(nameTime, text)
	return t.UnixMilli()
}

// encodeSegment encodes entries and hashes as a segment object and writes it to w.
func encodeSegment(
	w io.Writer, z *zstd.Encoder, to Recipients, line ClusterID, entries []*pb.Entry, hashes []Hash, lastWrite uint64,
) error {
	sum := crc32.New(castagnoli)
	object := io.MultiWriter(w, sum)
	if _, err := fmt.Fprintf(object, segmentHead, format, entries[len(entries)-1].GetTerm(), lastWrite); err != nil {
		return err
	}
	sealed, err := to.Encrypt(object)
	if err != nil {
		return err
	}
	z.Reset(sealed)
	defer z.Reset(nil)
	var buf []byte
	write := func(data []byte, numbers ...uint64) {
		buf = buf[:0]
		for _, n := range numbers {
			buf = binary.AppendUvarint(buf, n)
		}
		_, _ = z.Write(buf) // Close returns the error
		_, _ = z.Write(data)
	}
	write(nil, uint64(line), entries[0].GetIndex(), entries[len(entries)-1].GetIndex())
	for _, e := range entries {
		write(e.GetData(), e.GetTerm(), uint64(e.GetType()), uint64(len(e.GetData())))
	}
	write(nil, uint64(len(hashes)))
	for _, h := range hashes {
		write(nil, h.Index, h.Sum)
	}
	if err := errors.Join(z.Close(), sealed.Close()); err != nil {
		return err
	}
	_, err = w.Write(sum.Sum(nil))
	return err
}

// head is the first line of a segment. A missing number is 0.
type head struct {
	format    int
	term      uint64 // the last entry's term
	lastWrite uint64 // see history.Timeline
}

func parseHead(line []byte) (h head) {
	_, _ = fmt.Sscanf(string(line), segmentHead, &h.format, &h.term, &h.lastWrite)
	return h
}

// readHead returns a segment's header line, which is not encrypted. It reads the whole object, because the checksum
// that covers the line is at the end.
func readHead(ctx context.Context, store objectstore.Store, name string) (head, error) {
	object, err := objectstore.ReadAll(ctx, store, name)
	if err != nil {
		return head{}, getError(name, err)
	}
	h, _, err := splitSegment(name, object)
	return h, err
}

// splitSegment verifies the checksum of an object, and returns its header and body.
func splitSegment(name string, object []byte) (head, []byte, error) {
	end := len(object) - crc32.Size
	if end < 0 || crc32.Checksum(object[:end], castagnoli) != binary.BigEndian.Uint32(object[end:]) {
		return head{}, nil, fmt.Errorf("%s is %w: wrong checksum", name, ErrDamaged)
	}
	line, body, _ := bytes.Cut(object[:end], []byte("\n"))
	return parseHead(line), body, nil
}

// segmentBody returns the body of an intact object in a known format.
func segmentBody(name string, object []byte) ([]byte, error) {
	h, body, err := splitSegment(name, object)
	if h.format > format {
		return nil, newerError(name, h.format)
	}
	return body, err
}

// decodeSegment decodes the entries and state hashes in the object for segment s.
func decodeSegment(
	z *zstd.Decoder, ids Identities, line ClusterID, s Segment, object []byte,
) ([]*pb.Entry, []Hash, error) {
	name := s.name(line)
	body, err := segmentBody(name, object)
	if err != nil {
		return nil, nil, err
	}
	compressed, err := ids.Decrypt(bytes.NewReader(body))
	if errors.Is(err, ErrIdentity) {
		return nil, nil, fmt.Errorf("%s: %w", name, err)
	}
	if err == nil {
		err = z.Reset(compressed)
	}
	r := bodyReader{r: bufio.NewReader(z), err: err}
	entries, hashes := r.content(line, s)
	if r.err != nil {
		return nil, nil, fmt.Errorf("%s is %w: %w", name, ErrDamaged, r.err)
	}
	return entries, hashes, nil
}

// bodyReader reads the body of a segment. After an error, all values are zero.
type bodyReader struct {
	r   *bufio.Reader
	err error
}

func (r *bodyReader) number() (n uint64) {
	if r.err == nil {
		n, r.err = binary.ReadUvarint(r.r)
	}
	return n
}

func (r *bodyReader) data() (b []byte) {
	n := r.number()
	r.require(n <= entryMax, "an entry is too long")
	if r.err == nil {
		b = make([]byte, n)
		_, r.err = io.ReadFull(r.r, b)
	}
	return b
}

func (r *bodyReader) require(ok bool, otherwise string) {
	if r.err == nil && !ok {
		r.err = errors.New(otherwise)
	}
}

func (r *bodyReader) content(line ClusterID, s Segment) (entries []*pb.Entry, hashes []Hash) {
	r.require(r.number() == uint64(line), "it belongs to another cluster")
	r.require(r.number() == s.First && r.number() == s.Last, "it holds other entries than its name says")
	for index := s.First; index <= s.Last && r.err == nil; index++ {
		entries = append(entries, &pb.Entry{
			Index: new(index),
			Term:  new(r.number()),
			Type:  pb.EntryType(r.number()).Enum(),
			Data:  r.data(),
		})
	}
	for n := r.number(); n > 0 && r.err == nil; n-- {
		hashes = append(hashes, Hash{r.number(), r.number()})
	}
	if r.err == nil {
		_, err := r.r.ReadByte()
		r.require(errors.Is(err, io.EOF), "its end is wrong")
		r.require(describe(entries).name(line) == s.name(line), "it holds other entries than its name says")
	}
	return entries, hashes
}

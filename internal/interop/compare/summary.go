package compare

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/gomodule/redigo/redis"

	"redoubt/internal/redis/rdb"
)

// summary is a digest of a key. It does not depend on encodings, nor on the order in which a server returns unordered
// elements.
type summary struct {
	kind     string
	length   int64
	expireAt int64 // -1: never
	parts    [fieldTimes + 1]uint64
	torn     bool // the key has changed while it was read
	unread   bool // the type is unknown, so the value is not in the digest
}

// The parts of a value, each of which has a digest.
const (
	content = iota
	lastID
	groups
	pending
	fieldTimes
)

// partNames describes a mismatch in each part of a summary.
var partNames = [fieldTimes]string{
	content: "another value",
	lastID:  "another last id",
	groups:  "other groups, or groups at other places",
	pending: "other pending entries",
}

// noKey is the expiry time of a key or a field that does not exist.
const noKey = -2

// reading computes a key's summary using pipelined calls.
type reading struct {
	*summary
	pipe *pipeline
	key  string
}

// summarise reads keys.
func (s *side) summarise(keys []string) ([]summary, error) {
	p := &pipeline{side: s}
	all := make([]summary, len(keys))
	for i, key := range keys {
		all[i] = (summary{kind: "none", expireAt: -1})
		if !s.isEmpty {
			r := &reading{summary: &all[i], pipe: p, key: key}
			r.call(0, r.begin, "TYPE", key)
		}
	}
	return all, p.run()
}

func (r *reading) call(bytes int, then func(reply any) error, args ...any) {
	r.pipe.add(call{key: r.key, args: args, bytes: bytes + len(r.key), then: then, torn: func() { r.torn = true }})
}

// add adds an element to a part's digest. For ordered elements, place is the element's position.
func (r *reading) add(part int, place int64, items ...[]byte) {
	var h xxhash.Digest
	h.ResetWithSeed(uint64(place))
	var length [8]byte
	for _, item := range items {
		binary.LittleEndian.PutUint64(length[:], uint64(len(item)))
		_, _ = h.Write(length[:])
		_, _ = h.Write(item)
	}
	r.parts[part] += h.Sum64()
}

// begin receives the type of the key. Values of other modules cannot be read, so only their types are compared.
func (r *reading) begin(reply any) (err error) {
	if r.kind, err = redis.String(reply, nil); err != nil || r.kind == "none" {
		return err
	}
	r.expiry()
	switch r.kind {
	case "string":
		r.text(int64(firstPage.bytes))
	case "list":
		r.list(firstPage)
	case "set":
		r.scan("SSCAN", "0", firstPage, 1, r.members)
	case "zset":
		r.scan("ZSCAN", "0", firstPage, 2, r.scores)
	case "hash":
		r.scan("HSCAN", "0", firstPage, 2, r.fields)
	case "stream":
		r.stream()
	case rdb.JSONType:
		r.document()
	case rdb.BloomType:
		r.filter()
	case rdb.SuggestionsType:
		r.suggestions()
	default:
		r.unread = true
	}
	return nil
}

func (r *reading) expiry() {
	command := "PEXPIRETIME"
	if !r.pipe.hasExpireTime {
		command = "PTTL"
	}
	r.call(0, func(reply any) (err error) {
		r.expireAt, err = redis.Int64(reply, nil)
		r.torn = r.torn || r.expireAt == noKey
		if r.expireAt >= 0 && command == "PTTL" {
			r.expireAt += time.Now().UnixMilli()
		}
		return err
	}, command, r.key)
}

func (r *reading) text(size int64) {
	r.call(int(size), func(reply any) error {
		piece, err := redis.Bytes(reply, nil)
		if r.length == 0 && len(piece) >= 16 && bytes.HasPrefix(piece, []byte("HYLL")) {
			clear(piece[8:16]) // the count of a HyperLogLog, which Redis stores there when it is read
		}
		r.add(content, r.length, piece)
		r.length += int64(len(piece))
		if int64(len(piece)) == size {
			r.text(pageBytes)
		}
		return err
	}, "GETRANGE", r.key, r.length, r.length+size-1)
}

func (r *reading) list(p page) {
	r.call(p.bytes, func(reply any) error {
		elements, err := redis.ByteSlices(reply, nil)
		for _, element := range elements {
			r.add(content, r.length, element)
			r.length++
		}
		if len(elements) == p.count {
			r.list(p.next(bytesOf(elements)))
		}
		return err
	}, "LRANGE", r.key, r.length, r.length+int64(p.count)-1)
}

// scan reads a collection whose elements each span group reply items. Redis returns duplicates only while a collection
// is shrinking, in which case the key is rechecked.
func (r *reading) scan(command, cursor string, p page, group int, take func(items [][]byte) error) {
	r.call(p.bytes, func(reply any) error {
		cursor, items, err := scanned(reply, group)
		if err != nil {
			return err
		}
		r.length += int64(len(items) / group)
		if cursor != "0" {
			r.scan(command, cursor, p.next(bytesOf(items)), group, take)
		}
		return take(items)
	}, command, r.key, cursor, "COUNT", p.count)
}

func (r *reading) members(items [][]byte) error {
	for _, member := range items {
		r.add(content, 0, member)
	}
	return nil
}

// scores digests scores as numbers, because Redis versions format them differently.
func (r *reading) scores(items [][]byte) error {
	for item := range slices.Chunk(items, 2) {
		score, err := strconv.ParseFloat(string(item[1]), 64)
		if err != nil && !errors.Is(err, strconv.ErrRange) {
			return err
		}
		if score == 0 {
			score = 0 // not -0, which only some encodings keep
		}
		r.add(content, int64(math.Float64bits(score)), item[0])
	}
	return nil
}

func (r *reading) fields(items [][]byte) error {
	for item := range slices.Chunk(items, 2) {
		r.add(content, 0, item...)
	}
	if !r.pipe.hasFieldTimes || len(items) == 0 {
		return nil
	}
	r.call(bytesOf(items), func(reply any) error {
		times, err := redis.Int64s(reply, nil)
		r.torn = r.torn || len(times) != len(items)/2 || slices.Contains(times, noKey)
		for i, at := range times {
			if at >= 0 && !r.torn {
				r.add(fieldTimes, at, items[2*i])
			}
		}
		return err
	}, fieldTimesCall(r.key, items)...)
	return nil
}

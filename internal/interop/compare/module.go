package compare

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/gomodule/redigo/redis"

	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/datatype/suggesttype"
	"redoubt/internal/interop/remote"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
)

// document reads a JSON document. Servers differ in how they print numbers and escapes, and in the order of members
// after a deletion, so the digest is made of the decoded value.
func (r *reading) document() {
	r.call(firstPage.bytes, func(reply any) error {
		text, err := redis.Bytes(reply, nil)
		if errors.Is(err, redis.ErrNil) {
			r.torn = true
			return nil
		}
		var value any
		decoder := json.NewDecoder(bytes.NewReader(text))
		decoder.UseNumber()
		if err = cmp.Or(err, decoder.Decode(&value)); err == nil {
			r.add(content, 0, appendCanonical(nil, value))
		}
		return err
	}, "JSON.GET", r.key)
}

// appendCanonical appends a text that is the same for equal JSON values. An integer differs from a float of the same
// value.
func appendCanonical(b []byte, value any) []byte {
	switch value := value.(type) {
	case map[string]any:
		b = append(b, '{')
		for _, name := range slices.Sorted(maps.Keys(value)) {
			b = appendCanonical(appendCanonical(b, name), value[name])
		}
		return append(b, '}')
	case []any:
		b = append(b, '[')
		for _, element := range value {
			b = appendCanonical(b, element)
		}
		return append(b, ']')
	case string:
		return fmt.Appendf(b, "s%d:%s", len(value), value)
	case json.Number:
		if f, err := value.Float64(); err == nil && strings.ContainsAny(value.String(), ".eE") {
			return fmt.Appendf(b, "f%b,", f)
		}
	}
	return fmt.Appendf(b, "%v,", value)
}

// suggestions reads a suggestion dictionary. Only DUMP exposes its weights, in an order that differs between servers.
func (r *reading) suggestions() {
	r.call(firstPage.bytes, func(reply any) error {
		payload, err := redis.Bytes(reply, nil)
		if errors.Is(err, redis.ErrNil) {
			r.torn = true
			return nil
		}
		r.unread = !suggesttype.Deserialise(rdb.ReadModule(payload), nil, func(s suggesttype.Suggestion) {
			r.length++
			r.add(content, 0, fmt.Appendf(nil, "%q %b %s", s.Text, s.Weight, s.Payload))
		})
		return err
	}, "DUMP", r.key)
}

// filterChunkBytes is the most that BF.SCANDUMP returns at a time.
const filterChunkBytes = 16 << 20

// filter reads a Bloom filter. Its length is the number of its items.
func (r *reading) filter() {
	r.filterChunk(0, 0, func(next uint64, chunk []byte) error {
		h, ok := bloomtype.ParseHeader(chunk)
		r.unread = !ok
		if !ok {
			return nil
		}
		r.length = int64(h.Items())
		r.add(content, -1, fmt.Append(nil, h.Scales(), h.Expansion, h.HashWidth()))
		for i, p := range h.Parts { // without the bits per item, whose last digit depends on the server's logarithm
			r.add(content, int64(i), fmt.Append(nil, p.Bytes, p.UsedBits(), p.Capacity, p.Items, p.ErrorRate, p.Hashes))
		}
		r.filterBits(&h, next, xxhash.New())
		return nil
	})
}

// filterBits reads the bit array, starting at iterator. The digest does not depend on the server's chunk boundaries.
func (r *reading) filterBits(h *bloomtype.Header, iterator uint64, bits *xxhash.Digest) {
	left := h.Remaining(iterator - 1)
	if left == 0 {
		r.add(content, -2, bits.Sum(nil))
		return
	}
	r.filterChunk(iterator, int(min(left, filterChunkBytes)), func(next uint64, chunk []byte) error {
		r.torn = r.torn || next <= iterator
		if !r.torn {
			_, _ = bits.Write(chunk)
			r.filterBits(h, next, bits)
		}
		return nil
	})
}

func (r *reading) filterChunk(iterator uint64, bytes int, take func(next uint64, chunk []byte) error) {
	r.call(bytes, func(reply any) error {
		var next uint64
		var chunk []byte
		if err := redisreply.Unpack(reply, &next, &chunk); err != nil {
			return err
		}
		return take(next, chunk)
	}, "BF.SCANDUMP", r.key, iterator)
}

// indexes compares the names of the search indexes. Reading them needs a permission that reading keys does not imply,
// so a refusal is noted and is no error.
func (c *comparison) indexes() error {
	here, hereErr := c.here.indexes()
	there, thereErr := c.there.indexes()
	err := cmp.Or(c.here.named(hereErr), c.there.named(thereErr))
	if redisreply.Is(err, redisreply.Any) {
		c.IndexesErr = err
		return nil
	}
	if err != nil {
		return err
	}
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(here, there))))
	c.Indexes = len(all)
	for _, name := range all {
		if !slices.Contains(here, name) {
			c.Report(Difference{DB: OfIndex, Name: name, What: onlyThere})
		} else if !slices.Contains(there, name) {
			c.Report(Difference{DB: OfIndex, Name: name, What: onlyHere})
		}
	}
	return nil
}

// indexes returns the names of the search indexes, which are in database 0 and the same on all masters.
func (s *side) indexes() ([]string, error) {
	if err := s.use(0); err != nil {
		return nil, err
	}
	conn, err := s.conn(s.masters[0])
	if err != nil {
		return nil, err
	}
	return remote.Indexes(conn)
}

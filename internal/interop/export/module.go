package export

import (
	"errors"
	"fmt"
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/datatype/bloomtype"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/interop/remote"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
)

func (m *master) document(key []byte, to rebuild.Send) error {
	text, err := redis.Bytes(m.conn.Do("JSON.GET", key))
	if errors.Is(err, redis.ErrNil) {
		return nil
	}
	if err != nil {
		return err
	}
	return to([]byte("JSON.SET"), key, []byte("$"), text)
}

// suggestions exports a suggestion dictionary. Only DUMP exposes its weights.
func (m *master) suggestions(key []byte, to rebuild.Send) error {
	payload, err := redis.Bytes(m.conn.Do("DUMP", key))
	if errors.Is(err, redis.ErrNil) {
		return nil
	}
	if err != nil {
		return err
	}
	return rebuild.Suggestions(to, key, rdb.ReadModule(payload))
}

// filter exports a Bloom filter, omitting any parts added after its header is read.
func (m *master) filter(key []byte, to rebuild.Send) error {
	next, chunk, err := m.filterChunk(key, 0)
	if next == 0 {
		return err
	}
	h, ok := bloomtype.ParseHeader(chunk)
	if !ok {
		return errors.New("the Bloom filter is damaged or too large")
	}
	err = rebuild.FilterHeader(to, key, &h)
	for err == nil && next != 0 && next <= h.Bytes() {
		offset := next - 1
		if next, chunk, err = m.filterChunk(key, next); err == nil {
			err = rebuild.FilterBits(to, key, offset, chunk[:min(uint64(len(chunk)), h.Remaining(offset))])
		}
	}
	return err
}

// filterChunk calls BF.SCANDUMP. next is 0 at the end, after an error, and if the key is gone.
func (m *master) filterChunk(key []byte, iterator uint64) (next uint64, chunk []byte, err error) {
	reply, err := m.conn.Do("BF.SCANDUMP", key, iterator)
	if redisreply.Is(err, redisreply.NoSuchFilter) {
		return 0, nil, nil
	}
	if err == nil {
		err = redisreply.Unpack(reply, &next, &chunk)
	}
	if err != nil {
		return 0, nil, err
	}
	return next, chunk, nil
}

// surveyIndexes reads the definitions of the search indexes of a master. All masters of a cluster have the same ones.
func (x *export) surveyIndexes(conn redis.Conn) error {
	names, err := remote.Indexes(conn)
	for _, name := range names {
		if slices.ContainsFunc(x.Indexes, func(known rebuild.Index) bool { return known.Name == name }) {
			continue
		}
		info, err := conn.Do("FT.INFO", name)
		if err != nil && !redisreply.Is(err, redisreply.Any) { // after a refusal the index counts as lost
			return err
		}
		index, hasAliases := rebuild.IndexOfInfo(name, info)
		if err := readSynonyms(conn, &index); err != nil {
			return err
		}
		x.Indexes = append(x.Indexes, index)
		x.HidesAliases = x.HidesAliases || !hasAliases
	}
	if redisreply.Is(err, redisreply.Any) {
		x.IndexesErr = err
		return nil
	}
	return err
}

// readSynonyms adds the synonyms of an index. A server that lacks the command has none.
func readSynonyms(conn redis.Conn, x *rebuild.Index) error {
	switch reply, err := conn.Do("FT.SYNDUMP", x.Name); {
	case err == nil:
		x.AddSynonyms(reply)
	case !redisreply.Is(err, redisreply.Any):
		return err
	case x.Lost == "" && !redisreply.Is(err, redisreply.UnknownCommand):
		x.Lost = fmt.Sprintf("the synonyms of search index %+.100q, if it has any: %v", x.Name, err)
	}
	return nil
}

// indexes writes the search indexes. They come before the keys, so that they are complete when the last key is loaded.
func (x *export) indexes() error {
	for _, index := range x.Indexes {
		if index.Definition == nil {
			continue
		}
		if err := x.out.index(index); err != nil {
			return err
		}
	}
	return nil
}

package export

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
)

// reader returns the function that reads a collection of a type one page at a time, and sends commands that build it.
// It returns nil for other types.
func (m *master) reader(kind string) func(key []byte, to rebuild.Send) error {
	switch kind {
	case "hash":
		return m.hash
	case "set":
		return m.set
	case "zset":
		return m.zset
	case "list":
		return m.list
	case "stream":
		return m.stream
	case rdb.JSONType:
		return m.document
	case rdb.BloomType:
		return m.filter
	case rdb.SuggestionsType:
		return m.suggestions
	}
	return nil
}

// exportIncrementally exports a collection a page at a time. It starts over if the key's type has changed.
func (m *master) exportIncrementally(k keyInfo) error {
	var err error
	if k.kind != "string" {
		err = m.exportCollection(k)
	}
	if k.kind == "string" || isWrongType(err) { // a string comes here only if GET has found another type
		if k.retries < retriesMax {
			return m.exportKeys([][]byte{k.name}, k.retries+1)
		}
		err = errors.New("the type of the key keeps changing")
	}
	if err != nil {
		return fmt.Errorf("key %.100q: %w", k.name, err)
	}
	return nil
}

func (m *master) exportCollection(k keyInfo) error {
	read := m.reader(k.kind)
	if read == nil {
		if k.kind != "none" {
			m.Unknown(m.db, k.name, k.kind)
		}
		return nil
	}
	return m.out.build(k.name, func(to rebuild.Send) (int64, error) {
		found := false
		err := read(k.name, func(args ...[]byte) error {
			if !found { // the collection replaces any value in the target
				found = true
				if err := to([]byte("DEL"), k.name); err != nil {
					return err
				}
			}
			return to(args...)
		})
		if err != nil || !found {
			return noKey, err
		}
		at, err := m.parseExpiry(m.conn.Do(m.expiryCommand(), k.name))
		if at == noKey { // the key expired while it was read, so the copy may be incomplete and has no expiry time
			err = to([]byte("DEL"), k.name)
		}
		return at, err
	})
}

// firstPage is small, because nothing is known yet about the size of the elements.
const firstPage = 16

// nextPage returns how many elements to request next, given that a request for count elements returned items.
func nextPage(count int, items [][]byte) int {
	return max(1, min(pageBytes/(sizeOf(items)/count+1), pageMax))
}

func sizeOf(items [][]byte) (size int) {
	for _, item := range items {
		size += len(item)
	}
	return size
}

// scan calls take with each page that a command such as SSCAN returns. An element consists of group items.
func (m *master) scan(command string, key []byte, group int, take func(items [][]byte) error) error {
	for cursor, count := "", firstPage; cursor != "0"; {
		next, items, err := m.scanPage(command, key, cmp.Or(cursor, "0"), "COUNT", count)
		if err != nil {
			return err
		}
		if len(items)%group != 0 {
			return fmt.Errorf("%s answered %d items", command, len(items))
		}
		if err := take(items); err != nil {
			return err
		}
		cursor = next
		count = nextPage(count, items)
	}
	return nil
}

// add sends a command such as SADD for the elements of a page, each of which consists of group items.
func add(to rebuild.Send, command string, key []byte, group int, items [][]byte) error {
	b := rebuild.NewBatch(to, command, key)
	for element := range slices.Chunk(items, group) {
		if err := b.Add(element...); err != nil {
			return err
		}
	}
	return b.End()
}

func (m *master) set(key []byte, to rebuild.Send) error {
	return m.scan("SSCAN", key, 1, func(items [][]byte) error { return add(to, "SADD", key, 1, items) })
}

func (m *master) zset(key []byte, to rebuild.Send) error {
	return m.scan("ZSCAN", key, 2, func(items [][]byte) error {
		for element := range slices.Chunk(items, 2) {
			slices.Reverse(element) // ZADD wants the score first
		}
		return add(to, "ZADD", key, 2, items)
	})
}

func (m *master) hash(key []byte, to rebuild.Send) error {
	return m.scan("HSCAN", key, 2, func(items [][]byte) error {
		items, times, err := m.fieldTimes(key, items)
		if err == nil {
			err = add(to, "HSET", key, 2, items)
		}
		for i := 0; i < len(times) && err == nil; i++ {
			err = rebuild.ExpireField(to, key, items[2*i], times[i])
		}
		return err
	})
}

// fieldTimes takes field-value pairs of a hash, and returns the pairs that still exist and their expiry times. It
// returns no times if the server does not support HPEXPIRETIME.
func (m *master) fieldTimes(key []byte, items [][]byte) (left [][]byte, times []int64, err error) {
	if m.noFieldTimes || len(items) == 0 {
		return items, nil, nil
	}
	args := redis.Args{key, "FIELDS", len(items) / 2}
	for item := range slices.Chunk(items, 2) {
		args = args.Add(item[0])
	}
	all, err := redis.Int64s(m.conn.Do("HPEXPIRETIME", args...))
	m.noFieldTimes = redisreply.Is(err, redisreply.Generic)
	if m.noFieldTimes {
		return items, nil, nil
	}
	for i, at := range all {
		if at != noKey {
			left = append(left, items[2*i], items[2*i+1])
			times = append(times, at)
		}
	}
	return left, times, err
}

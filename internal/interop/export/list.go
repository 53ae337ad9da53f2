package export

import (
	"cmp"
	"errors"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/redisreply"
)

var errListChanges = errors.New("the list changes while it is read, and is too long to read at once: " +
	"stop its clients, or export a snapshot with --rdb")

// list exports a list as it was at one moment. Its pages are addressed by position, which every push or pop at the
// head shifts, so they only fit together if nothing has changed the list meanwhile.
func (m *master) list(key []byte, to rebuild.Send) error {
	head, err := redis.ByteSlices(m.conn.Do("LRANGE", key, 0, firstPage))
	if err != nil {
		return err
	}
	if len(head) <= firstPage {
		return add(to, "RPUSH", key, 1, head)
	}
	size := 0
	isIntact, err := m.whileWatching(key, func() (err error) {
		size, err = m.listInPages(key, to)
		return err
	})
	switch {
	case err != nil, isIntact:
		return err
	case size > wholeMax:
		return errListChanges
	}
	whole, err := redis.ByteSlices(m.conn.Do("LRANGE", key, 0, -1))
	if err != nil {
		return err
	}
	if err := to([]byte("DEL"), key); err != nil {
		return err
	}
	return add(to, "RPUSH", key, 1, whole)
}

// listInPages exports a list, and returns the bytes of its elements.
func (m *master) listInPages(key []byte, to rebuild.Send) (size int, _ error) {
	for from, count := 0, firstPage; ; {
		elements, err := redis.ByteSlices(m.conn.Do("LRANGE", key, from, from+count-1))
		if err == nil {
			err = add(to, "RPUSH", key, 1, elements)
		}
		size += sizeOf(elements)
		if err != nil || len(elements) < count {
			return size, err
		}
		from += count
		count = nextPage(count, elements)
	}
}

// whileWatching calls read, and reports whether a key is known not to have changed meanwhile. That is not known to a
// user who may not use transactions.
func (m *master) whileWatching(key []byte, read func() error) (isIntact bool, _ error) {
	_, err := m.conn.Do("WATCH", key)
	if redisreply.Is(err, redisreply.Any) {
		return false, read()
	}
	if err != nil {
		return false, err
	}
	readErr := read() // the watch has to end even then, since the export goes on if the key has changed its type
	_ = m.conn.Send("MULTI")
	reply, err := m.conn.Do("EXEC")
	return reply != nil, cmp.Or(readErr, err)
}

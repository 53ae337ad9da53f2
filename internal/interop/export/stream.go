package export

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/redisreply"
)

// stream reads the groups, then the last ID, then the entries up to that ID. This order yields a consistent result
// while clients concurrently add and consume entries.
func (m *master) stream(key []byte, to rebuild.Send) error {
	info, err := m.streamInfo(key)
	if redisreply.Is(err, redisreply.NoSuchKey) {
		return nil
	} else if err != nil {
		return err
	}
	var readErr error
	err = rebuild.Stream(to, key, info, func(yield func(rdb.StreamID, [][]byte) bool) {
		readErr = m.entries(key, info.LastID, yield)
	})
	return cmp.Or(readErr, err)
}

// streamInfo reads everything about a stream but its entries.
func (m *master) streamInfo(key []byte) (*rdb.StreamInfo, error) {
	groups, err := redisreply.ToFieldsList(m.conn.Do("XINFO", "GROUPS", key))
	if err != nil {
		return nil, err
	}
	s := &rdb.StreamInfo{}
	for _, info := range groups {
		g := rdb.Group{Name: []byte(info.Text("name")), EntriesRead: -1}
		if info["entries-read"] != nil {
			g.EntriesRead = info.Number("entries-read")
		}
		if g.LastID, err = parseID(info.Text("last-delivered-id")); err != nil {
			return nil, err
		}
		if err := m.consumers(key, &g); err != nil {
			return nil, err
		}
		s.Groups = append(s.Groups, g)
	}
	info, err := redisreply.ToFields(m.conn.Do("XINFO", "STREAM", key))
	if err != nil {
		return nil, err
	}
	s.EntriesAdded = uint64(info.Number("entries-added"))
	if s.LastID, err = parseID(info.Text("last-generated-id")); err != nil {
		return nil, err
	}
	s.MaxDeletedID, err = parseID(cmp.Or(info.Text("max-deleted-entry-id"), "0-0")) // since Redis 7.0
	return s, err
}

// entries yields the entries of a stream up to an id.
func (m *master) entries(key []byte, last rdb.StreamID, yield func(rdb.StreamID, [][]byte) bool) error {
	var from rdb.StreamID
	count := firstPage
	for more := true; more; {
		page, err := redis.Values(m.conn.Do("XRANGE", key, rebuild.IDText(from), rebuild.IDText(last), "COUNT", count))
		if err != nil {
			return err
		}
		var items [][]byte
		for _, entry := range page {
			var text string
			var list []any
			err := redisreply.Unpack(entry, &text, &list)
			fields, err := redis.ByteSlices(list, err)
			id, idErr := parseID(text)
			if err = cmp.Or(err, idErr); err != nil || !yield(id, fields) {
				return err
			}
			items = append(items, fields...)
			from, more = after(id)
		}
		more = more && len(page) == count
		count = nextPage(count, items)
	}
	return nil
}

// consumers adds the consumers of a group and their pending entries.
func (m *master) consumers(key []byte, g *rdb.Group) error {
	consumers, err := redisreply.ToFieldsList(m.conn.Do("XINFO", "CONSUMERS", key, g.Name))
	if err != nil {
		return err
	}
	index := make(map[string]int)
	indexOf := func(name string) int {
		if _, known := index[name]; !known {
			index[name] = len(g.Consumers)
			g.Consumers = append(g.Consumers, rdb.Consumer{Name: []byte(name)})
		}
		return index[name]
	}
	for _, info := range consumers {
		indexOf(info.Text("name"))
	}
	for from, more := (rdb.StreamID{}), true; more; {
		now := m.now()
		page, err := redis.Values(m.conn.Do("XPENDING", key, g.Name, rebuild.IDText(from), "+", pageMax))
		if err != nil {
			return err
		}
		for _, item := range page {
			var text, consumer string
			var idle, count int64
			err := redisreply.Unpack(item, &text, &consumer, &idle, &count)
			id, idErr := parseID(text)
			if err = errors.Join(err, idErr); err != nil {
				return err
			}
			p := rdb.Pending{ID: id, Consumer: rdb.NoConsumer, Count: uint64(count)}
			if consumer == "" && idle == -1 { // XNACK has released the entry
				g.Released = append(g.Released, len(g.Pending))
			} else {
				p.Consumer = indexOf(consumer)
				p.Delivered = now - idle
			}
			g.Pending = append(g.Pending, p)
			from, more = after(id)
		}
		more = more && len(page) == pageMax
	}
	return nil
}

// now returns the server's time in milliseconds, falling back to the local clock.
func (m *master) now() int64 {
	parts, err := redis.Int64s(m.conn.Do("TIME"))
	if err != nil || len(parts) != 2 {
		return time.Now().UnixMilli()
	}
	return parts[0]*1000 + parts[1]/1000
}

func parseID(text string) (id rdb.StreamID, err error) {
	_, err = fmt.Sscanf(text, "%d-%d", &id.MS, &id.Seq)
	return id, err
}

// after returns the successor of id, if any. Redis before 6.2 does not support exclusive ranges.
func after(id rdb.StreamID) (next rdb.StreamID, ok bool) {
	if id.Seq == math.MaxUint64 {
		return rdb.StreamID{MS: id.MS + 1}, id.MS != math.MaxUint64
	}
	return rdb.StreamID{MS: id.MS, Seq: id.Seq + 1}, true
}

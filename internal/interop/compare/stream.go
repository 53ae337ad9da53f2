package compare

import (
	"fmt"
	"math"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/redis/redisreply"
)

// stream reads a stream with its groups. Times and counts of deliveries, consumers without pending entries and the
// counters of XINFO are omitted: they differ between a Redis and its own replicas or files.
func (r *reading) stream() {
	r.entries("-", firstPage)
	r.call(firstPage.bytes, func(reply any) error {
		info, err := redisreply.ToFields(reply, nil)
		r.add(lastID, 0, []byte(info.Text("last-generated-id")))
		return err
	}, "XINFO", "STREAM", r.key)
	r.call(0, func(reply any) error {
		all, err := redisreply.ToFieldsList(reply, nil)
		for _, group := range all {
			r.add(groups, 0, []byte(group.Text("name")), []byte(group.Text("last-delivered-id")))
			r.pending(group.Text("name"), "-")
		}
		return err
	}, "XINFO", "GROUPS", r.key)
}

func (r *reading) entries(from string, p page) {
	r.call(p.bytes, func(reply any) error {
		entries, err := redis.Values(reply, nil)
		id, size := []byte(nil), 0
		for _, entry := range entries {
			var list []any
			err := redisreply.Unpack(entry, &id, &list)
			items, err := redis.ByteSlices(list, err)
			if err != nil {
				return err
			}
			r.add(content, 0, append(items, id)...)
			r.length, size = r.length+1, size+bytesOf(items)
		}
		if next, ok := after(id); ok && len(entries) == p.count {
			r.entries(next, p.next(size))
		}
		return err
	}, "XRANGE", r.key, from, "+", "COUNT", p.count)
}

func (r *reading) pending(group, from string) {
	r.call(firstPage.bytes, func(reply any) error {
		entries, err := redis.Values(reply, nil)
		var id, consumer []byte
		for _, entry := range entries {
			if err := redisreply.Unpack(entry, &id, &consumer); err != nil {
				return err
			}
			r.add(pending, 0, []byte(group), id, consumer)
		}
		if next, ok := after(id); ok && len(entries) == pageMax {
			r.pending(group, next)
		}
		return err
	}, "XPENDING", r.key, group, from, "+", pageMax)
}

// after returns the successor of id, if any. Redis before 6.2 does not support exclusive ranges.
func after(id []byte) (next string, ok bool) {
	var ms, seq uint64
	if _, err := fmt.Sscanf(string(id), "%d-%d", &ms, &seq); err != nil {
		return "", false
	}
	if seq == math.MaxUint64 {
		return fmt.Sprintf("%d-0", ms+1), ms != math.MaxUint64
	}
	return fmt.Sprintf("%d-%d", ms, seq+1), true
}

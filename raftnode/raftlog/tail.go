package raftlog

import pb "go.etcd.io/raft/v3/raftpb"

// tailCache holds the newest entries of the log in memory, for the followers and the applier. It is empty or ends with
// the last entry of the log. It is not safe for concurrent use.
type tailCache struct {
	limit   int64 // in bytes, as EntrySize counts them
	bytes   int64
	entries []*pb.Entry
}

// from returns the entries starting at index, or nil if index is not cached. The caller must not modify the slice.
func (c *tailCache) from(index uint64) []*pb.Entry {
	if len(c.entries) == 0 || index < c.entries[0].GetIndex() {
		return nil
	}
	return c.entries[index-c.entries[0].GetIndex():]
}

// append adds entries, replacing any at the same or higher indexes. The last entry is kept even if it alone exceeds the
// limit, because it is about to be sent and applied.
func (c *tailCache) append(entries []*pb.Entry) {
	keep := len(c.entries)
	for ; keep > 0 && c.entries[keep-1].GetIndex() >= entries[0].GetIndex(); keep-- {
		c.bytes -= EntrySize(c.entries[keep-1])
	}
	clear(c.entries[keep:])
	c.entries = append(c.entries[:keep], entries...)
	for _, e := range entries {
		c.bytes += EntrySize(e)
	}
	c.evict(entries[len(entries)-1].GetIndex(), c.limit)
}

// evict drops the oldest entries before an index until the cache holds at most a number of bytes.
func (c *tailCache) evict(before uint64, bytes int64) {
	n := 0
	for ; n < len(c.entries) && c.bytes > bytes && c.entries[n].GetIndex() < before; n++ {
		c.bytes -= EntrySize(c.entries[n])
	}
	clear(c.entries[:n])
	c.entries = c.entries[n:]
	if cap(c.entries) > 2*len(c.entries)+1024 { // most of the array is unused
		c.entries = append(make([]*pb.Entry, 0, len(c.entries)+256), c.entries...)
	}
}

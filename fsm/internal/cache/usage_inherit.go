package cache

// arrival is the usage that a key had in the shard of the cluster from which it has moved here.
type arrival struct {
	id    uint64
	space uint32
	usage Usage
}

// Inherit gives a key a usage at the next Batch.PublishInherited. Only the writer may call it.
func (c *Cache) Inherit(space uint32, hash uint64, u Usage) {
	c.arrivals = append(c.arrivals, arrival{ID(space, hash), space, u})
}

// PublishInherited completes the calls of Inherit. It follows Publish, which has counted the arrival of a row as a use.
func (b *Batch) PublishInherited() {
	c := b.cache
	if c.arrivals == nil {
		return
	}
	now := c.usage.clock.Load()
	for _, a := range c.arrivals {
		lastUse := uint32(max(int64(now)-a.usage.Idle, 1))
		b.lock(a.id).changeUsage(a.id, a.space, func(h *header) {
			h.lastUse = lastUse
			h.frequency = a.usage.Frequency
		})
	}
	c.arrivals = nil
}

// Bequest returns the usage of a key for Inherit in another cache. Its counter is that of the last use, since it decays
// with the idle time there.
func (c *Cache) Bequest(space uint32, hash uint64) Usage {
	r, _ := c.Known(ID(space, hash))
	now := max(c.usage.clock.Load(), r.lastUse)
	if r.lastUse == 0 {
		return Usage{Idle: int64(now - clockOrigin)}
	}
	return Usage{Idle: int64(now - r.lastUse), Frequency: r.frequency}
}

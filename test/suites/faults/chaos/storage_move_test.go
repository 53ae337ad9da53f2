package chaos

import (
	"fmt"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/suites/faults/chaos/workload"
)

// moveStorageSlot takes the keys of the storage workload to each shard. They change meanwhile, so that the later rounds
// of a move have pages to copy.
func (c *cluster) moveStorageSlot() {
	if len(c.groups) == 1 || !c.clients.SpreadsStorage() {
		return
	}
	slot := fmt.Sprint(workload.StorageSlot)
	c.insist(c.home(), "SHARD", "BALANCE", "OFF")
	pages := c.newPagedLedger()
	for _, g := range c.groups {
		stop := pages.startWriters(c.home().voters()[:1], 2*time.Millisecond)
		c.must(c.clients.AmidWrites(func() { c.insist(c.home(), "SHARD", "MOVE", slot, slot, fmt.Sprint(g.shard)) }))
		stop()
	}
	c.must(pages.audit(c.home().leader()))
}

// newPagedLedger returns a ledger in the storage slot. Unlike those of the workload, each of its writes changes a page
// of a collection that stays.
func (c *cluster) newPagedLedger() *ledger {
	l := &ledger{key: workload.SpreadPrefix + "paged" + workload.StorageTag, acked: map[string]span{}}
	fill := harness.Numbered(200, func(i int) []string { return []string{fmt.Sprintf("%080d", i)} }, "SADD", l.key)
	c.await(func() error {
		_, err := c.home().leader().call(fill...)
		return err
	})
	return l
}

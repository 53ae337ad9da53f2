package chaos

import (
	"fmt"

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
	for _, g := range c.groups {
		c.must(c.clients.AmidWrites(func() { c.insist(c.home(), "SHARD", "MOVE", slot, slot, fmt.Sprint(g.shard)) }))
	}
}

package chaos

import (
	"fmt"
	"strings"
	"time"

	"redoubt/test/internal/harness"
)

// smallVolume holds the workloads' data several times, as healing requires.
const smallVolume = 32 << 20

// capacity returns the size of each node's volume.
func (c *cluster) capacity() int64 {
	if c.seed%5 == 2 {
		return smallVolume
	}
	return 16 << 30
}

// reserve returns the default of --min-free-disk.
func (c *cluster) reserve() int64 { return min(c.capacity()/4, 256<<20) }

// fillDisk lets another program take part of the reserve of one disk, or of all disks of the group.
func fillDisk(c *cluster, v victim) {
	v.group.mayHaveGap = true
	for _, n := range pick(c.dice, []*node{v.node}, v.group.nodes) {
		free := c.reserve() / pick[int64](c.dice, 2, 5)
		c.logf("  %v has %d bytes free", n, free)
		c.note("disk-low", n)
		n.Machine().Disk().Fill(free)
	}
}

// outgrowVolumes stores more than the home's volumes hold. Its nodes must survive that and a restart, keep serving reads
// and deletions, and then resume writes by themselves.
func (c *cluster) outgrowVolumes() {
	const room, valueBytes = 6 << 20, 48 * kb
	c.settle()
	g := c.home()
	g.mayHaveGap = true
	for _, n := range g.nodes {
		n.Machine().Disk().Fill(c.reserve() + room) // filling a whole volume would take too long
	}
	call := func(args ...string) (string, error) { return pick(c.dice, g.voters()...).call(args...) }
	key := func(i int) string { return fmt.Sprint("filler:", i) }
	count := 0
	c.await(func() error {
		for ; ; count++ {
			_, err := call("SET", key(count), harness.Incompressible(uint64(count), valueBytes))
			if err != nil && strings.HasPrefix(err.Error(), "MISCONF") {
				return nil
			} else if err != nil {
				return err
			}
		}
	})
	c.logf("the volumes are full after %d values", count)
	time.Sleep(c.upTo(2 * time.Second))
	for _, n := range c.someOf(g.nodes) {
		bounce(c, victim{node: n, group: g})
	}
	for i := range count + 1 { // an attempt at the last key may have had an unknown outcome
		c.await(func() error {
			length, err := call("STRLEN", key(i))
			if err == nil && i < count && length != fmt.Sprint(valueBytes) {
				c.must(fmt.Errorf("%s has %s bytes", key(i), length))
			}
			return err
		})
	}
	c.await(func() error {
		_, err := call(harness.Numbered(count+1, func(i int) []string { return []string{key(i)} }, "DEL")...)
		return err
	})
	c.checkService(time.Now())
	c.endOutage()
}

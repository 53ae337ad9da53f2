package chaos

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
)

// runClones starts copies of a majority's volumes at other addresses, writes there, and then lets them reach the
// original. They share its archive. Neither its ledger nor its availability may suffer: see checkNoHalt.
func (d *disaster) runClones() {
	originals := d.group.voters()[:len(d.group.voters())/2+1]
	installation := pick(d.dice, "", "staging")
	d.logf("clone %v as the installation %q", originals, installation)
	cloneIP := func(n *node) string { return strings.Replace(n.ip, "10.0.", "10.9.", 1) }
	var list []string
	for i, n := range d.group.founders {
		list = append(list, fmt.Sprintf("%d=%s:16379", i+1, cloneIP(n)))
	}
	var clones []*node
	for _, n := range originals {
		ip := cloneIP(n)
		clone := &node{Process: nodetest.NewProcess(d.t, "", n.ID, ip+":6379"), ip: ip, password: n.password}
		clone.RestoreVolume(n.SnapshotVolume())
		clone.Args = slices.Concat(clone.Args, d.flags, []string{
			"--raft-listen", ip + ":16379", "--cluster", strings.Join(list, ","), "--installation", installation,
		})
		clones = append(clones, clone)
	}
	d.disturb(clones, d.nodes(), cut)
	d.disturb(d.nodes(), clones, cut)
	for _, clone := range clones {
		clone.Launch()
	}
	member := "at the clone of " + time.Now().Format(timeOfDay) // the operator may have kept an earlier clone's timeline
	for range 10 {
		time.Sleep(time.Second)
		_, _ = clones[0].call("SADD", d.ledger.key, member) // it serves only under the original's name
	}
	scenario.Network().Heal()
	for range 5 {
		d.must(d.ledger.write(pick(d.dice, d.nodes()...)))
		time.Sleep(time.Second)
	}
	for _, clone := range clones {
		clone.kill()
	}
	if reply, err := d.group.leader().call("SISMEMBER", d.ledger.key, member); reply != "0" {
		d.must(fmt.Errorf("the original has the clone's write: %s, error %v", reply, err))
	}
	d.struck = time.Now()
}

//go:build linux

package kube

import (
	"fmt"
	"slices"

	core "k8s.io/api/core/v1"
)

func (c *Cluster) machines() (names []string) {
	for i := range c.config.Machines {
		names = append(names, fmt.Sprint("machine-", i))
	}
	return names
}

// schedule assigns each pending pod to the permitted machine that has the fewest pods like it. Volumes move with their
// pods.
func (c *Cluster) schedule() {
	for _, p := range c.selected(nil) {
		if p.machine != "" {
			continue
		}
		permitted := slices.DeleteFunc(c.machines(), func(machine string) bool { return !c.permits(machine, p) })
		if len(permitted) > 0 {
			counts := c.podsByMachine(p.template.Labels)
			p.machine = slices.MinFunc(permitted, func(a, b string) int { return int(counts[a] - counts[b]) })
		}
	}
}

func (c *Cluster) podsByMachine(selector map[string]string) map[string]int32 {
	counts := map[string]int32{}
	for _, p := range c.selected(selector) {
		if !p.terminating() {
			counts[p.machine]++
		}
	}
	return counts
}

// permits checks the cordon of a machine and the constraints that spread a pod over host names.
func (c *Cluster) permits(machine string, p *pod) bool {
	for _, spread := range p.template.Spec.TopologySpreadConstraints {
		if spread.TopologyKey != core.LabelHostname || spread.WhenUnsatisfiable != core.DoNotSchedule {
			continue
		}
		counts := c.podsByMachine(spread.LabelSelector.MatchLabels)
		fewest := counts[machine]
		for _, other := range c.machines() {
			fewest = min(fewest, counts[other])
		}
		if c.config.Machines < int(valueOr(spread.MinDomains, 1)) {
			fewest = 0
		}
		if counts[machine]+1-fewest > spread.MaxSkew {
			return false
		}
	}
	return !c.cordoned[machine]
}

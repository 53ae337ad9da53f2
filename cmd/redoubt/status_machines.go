package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// machineLines returns a warning for each machine that runs several voters.
func (c *clusterStatus) machineLines() (lines string) {
	voters := make(map[string][]string)
	for _, n := range c.Nodes {
		if n.Machine != "" && n.Role != "learner" {
			voters[n.Machine] = append(voters[n.Machine], fmt.Sprint(n.ID))
		}
	}
	for _, machine := range slices.Sorted(maps.Keys(voters)) {
		if ids := voters[machine]; len(ids) > 1 {
			lines += fmt.Sprintf("the voters %s share the machine %q, and fail together\n", strings.Join(ids, " and "), machine)
		}
	}
	return lines
}

package status

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"

	"redoubt/internal/cluster/alarm"
)

var roleColors = map[string]text.Colors{"leader": {text.FgGreen, text.Bold}, "candidate": {text.FgYellow}}

// placement returns what the table shows after the role.
func (n *nodeStatus) placement() string {
	switch {
	case n.ReadOnly:
		return " (read-only)"
	case n.Priority > 0:
		return fmt.Sprintf(" (priority %d)", n.Priority)
	}
	return ""
}

// state returns the text and colour of the table's last column. alarms names the alarms that concern this node.
func (n *nodeStatus) state(alarms []string) (string, text.Colors) {
	switch {
	case n.Corrupt != "":
		return "corrupt", text.Colors{text.FgRed, text.Bold}
	case n.alarms.Has(alarm.Halted):
		return "halted", text.Colors{text.FgRed, text.Bold}
	case n.Waiting != "":
		return "waiting", text.Colors{text.FgYellow}
	case n.Role != roleDown && len(alarms) > 0:
		return strings.Join(alarms, ", "), text.Colors{text.FgYellow}
	case n.Error != "" && n.Active:
		return "active, but not asked", text.Colors{text.FgYellow}
	case n.Role == roleDown:
		return "down", text.Colors{text.FgRed}
	case !n.Active:
		return "not active", text.Colors{text.FgYellow}
	}
	return "active", text.Colors{text.FgGreen}
}

// print writes the table.
func (c *clusterStatus) print(w io.Writer, colour bool) error {
	t := table.NewWriter()
	t.SetStyle(table.StyleLight)
	paint := func(_ text.Colors, s string) string { return s }
	if colour {
		paint = func(colors text.Colors, s string) string { return colors.Sprint(s) }
	}
	t.AppendHeader(table.Row{
		"id", "address", "raft address", "role", "term", "index", "lag", "data", "uptime", "build", "supports", "state",
	})
	for _, n := range c.Nodes {
		lag, supports := "", ""
		if n.Active && n.Lag >= 0 { // a node that the leader does not hear falls behind with the next write
			lag = fmt.Sprint(n.Lag)
		}
		if n.Supports != 0 {
			supports = fmt.Sprint(n.Supports)
		}
		row := table.Row{n.ID, n.Address, n.RaftAddress}
		switch role := paint(roleColors[n.Role], n.Role) + n.placement(); {
		case n.Role == roleDown:
			row = append(row, "", "", "", lag, "", "", "", supports)
		case n.Error != "":
			row = append(row, role, "", "", lag, "", "", "", supports)
		default:
			row = append(row, role, n.Term, n.Index, lag, humanize.IBytes(uint64(n.DataBytes)),
				(time.Duration(n.Uptime) * time.Second).String(), n.Version, supports)
		}
		state, colors := n.state(c.Alarms.About(n.shard, uint64(n.ID)))
		t.AppendRow(append(row, paint(colors, state)))
	}
	leader := "no leader"
	if c.Leader != 0 {
		leader = fmt.Sprintf("led by node %d in term %d", c.Leader, c.Term)
	}
	_, err := fmt.Fprintf(w, "cluster %s, version %d, %s\n%s\n%s%s%s%s%s", c.Cluster, c.Version, leader, t.Render(),
		c.Archive.lines(), c.Following.lines(), c.footnotes()+c.machineLines(), shardLines(c.Sharding, c.others),
		alarmLines(c.Alarms))
	return err
}

// footnotes returns the lines that explain the gaps in the table.
func (c *clusterStatus) footnotes() (lines string) {
	for _, n := range c.Nodes {
		switch {
		case n.Waiting != "":
			lines += fmt.Sprintf("node %d waits to start: %s\n", n.ID, n.Waiting)
		case n.StopAwaits != "":
			lines += fmt.Sprintf("node %d wants to stop, and waits for %s\n", n.ID, n.StopAwaits)
		case n.Unreached != "":
			lines += fmt.Sprintf("the queried node cannot reach node %d: %s\n", n.ID, n.Unreached)
		case n.Error != "":
			lines += fmt.Sprintf("node %d could not be asked: %s\n", n.ID, n.Error)
		case n.archive != nil && n.archive != c.Archive && n.archive.Error != "" && n.archive.Error != c.Archive.Error:
			lines += n.archive.errorLine()
		}
		lines += n.healingLines()
	}
	return lines
}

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
			lines += fmt.Sprintf("the voters %s share the machine %q, and fail together\n",
				strings.Join(ids, " and "), machine)
		}
	}
	return lines
}

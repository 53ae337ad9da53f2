package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/gomodule/redigo/redis"
	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"golang.org/x/term"
)

// statusCmd shows the nodes of a cluster. It asks each of them.
type statusCmd struct {
	Addr       string        `help:"Client address of any node." default:"127.0.0.1:6379"`
	Timeout    time.Duration `help:"How long to wait for each node." default:"2s"`
	JSON       bool          `name:"json" help:"Print JSON."`
	loginFlags `embed:""`
}

// clusterStatus is what status --json prints.
type clusterStatus struct {
	Cluster string       `json:"cluster"`
	Leader  int64        `json:"leader"` // 0: there is none
	Term    int64        `json:"term"`
	Nodes   []nodeStatus `json:"nodes"`

	Following *followStatus `json:"following,omitempty"`
}

// nodeStatus is the state of one node. If the node does not answer, it is what the first node knows of it.
type nodeStatus struct {
	ID          int64  `json:"id"`
	Address     string `json:"address"`
	RaftAddress string `json:"raft_address"`
	Role        string `json:"role"`   // leader, follower, candidate, learner, or down
	Active      bool   `json:"active"` // the leader hears from it
	Term        int64  `json:"term"`
	Index       int64  `json:"index"` // applied
	Lag         int64  `json:"lag"`   // log entries that it lacks, as the leader knows it
	DiskBytes   int64  `json:"disk_bytes"`
	Uptime      int64  `json:"uptime_seconds"`
	Version     string `json:"version"`
	Corrupt     string `json:"corrupt,omitempty"`
	Error       string `json:"error,omitempty"` // why it did not answer
	// Unreached is why the first node does not reach it.
	Unreached string `json:"unreached,omitempty"`
}

const roleDown = "down"

// Run is called by kong.
func (s *statusCmd) Run(flags *nodeFlags) error {
	cluster, err := s.ask(flags)
	if err != nil {
		return err
	}
	if s.JSON {
		out := json.NewEncoder(os.Stdout)
		out.SetIndent("", "  ")
		err = out.Encode(cluster)
	} else {
		err = cluster.print(os.Stdout, term.IsTerminal(int(os.Stdout.Fd())))
	}
	if err == nil && cluster.Leader == 0 {
		err = errors.New("the cluster has no leader: start the nodes that are down, and see whether they reach each other")
	}
	return err
}

// ask gets the list of members from one node, and then the state of each member.
func (s *statusCmd) ask(flags *nodeFlags) (*clusterStatus, error) {
	conn, err := nodeAddr{s.Addr, s.Timeout, s.loginFlags}.dial(flags)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	members, err := redis.Values(conn.Do("RAFT", "NODES"))
	if err != nil {
		return nil, fmt.Errorf("RAFT NODES: %w", err)
	}
	c := &clusterStatus{Nodes: make([]nodeStatus, len(members))}
	var asked sync.WaitGroup
	for i := range members {
		values, err := redis.Values(members[i], nil)
		if err != nil {
			return nil, fmt.Errorf("RAFT NODES: %w", err)
		}
		m, err := toFields(values)
		if err != nil {
			return nil, fmt.Errorf("RAFT NODES: %w", err)
		}
		n := &c.Nodes[i]
		*n = nodeStatus{ID: m.number("id"), Address: m.text("address"), RaftAddress: m.text("raft_address"),
			Role: roleDown, Active: m.number("active") == 1, Lag: m.number("lag"),
			Unreached: m.text("unreached")}
		addr := n.Address
		if secure := m.text("tls_address"); flags.clientFlags.TLS && secure != "" {
			addr = secure
		}
		if m.number("self") == 1 {
			addr = s.Addr // this address is known to work from here
		}
		if addr == "" { // it can't be asked
			n.Error = "it has no address for clients"
			if role := m.text("role"); n.Active {
				n.Role = strings.Replace(role, "voter", "follower", 1)
			}
			continue
		}
		asked.Go(func() {
			if err := n.ask(nodeAddr{addr, s.Timeout, s.loginFlags}, flags); err != nil {
				n.Error = err.Error()
			}
		})
	}
	asked.Wait()
	for _, n := range c.Nodes {
		if n.Role == "leader" && n.Term >= c.Term { // a former leader may not know its successor yet
			c.Leader, c.Term = n.ID, n.Term
		}
	}
	c.Following = askFollowing(conn)
	status, err := askFields(conn, "RAFT", "STATUS")
	c.Cluster = status.text("cluster")
	return c, err
}

// ask gets the state of a node from the node itself.
func (n *nodeStatus) ask(addr nodeAddr, flags *nodeFlags) error {
	conn, err := addr.dial(flags)
	if err != nil {
		return err
	}
	defer conn.Close()
	raft, err := askFields(conn, "RAFT", "STATUS")
	if err != nil {
		return err
	}
	if id := raft.number("id"); id != n.ID {
		return fmt.Errorf("node %d answers at this address", id)
	}
	info, err := redis.String(conn.Do("INFO", "server", "stats"))
	if err != nil {
		return err
	}
	n.Role, n.Term, n.Index = raft.text("role"), raft.number("term"), raft.number("applied")
	n.Corrupt = raft.text("corrupt")
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		switch name {
		case "redoubt_version", "redoubt_build": // the latter comes later, and has more than numbers
			n.Version = value
		case "uptime_in_seconds":
			n.Uptime, _ = strconv.ParseInt(value, 10, 64)
		case "disk_bytes":
			n.DiskBytes, _ = strconv.ParseInt(value, 10, 64)
		}
	}
	return nil
}

var roleColors = map[string]text.Colors{"leader": {text.FgGreen, text.Bold}, "candidate": {text.FgYellow}}

// state returns the last column of the table, and its colour.
func (n *nodeStatus) state() (string, text.Colors) {
	switch {
	case n.Corrupt != "":
		return "corrupt", text.Colors{text.FgRed, text.Bold}
	case n.Role == roleDown && n.Active:
		return "down, but the leader hears it", text.Colors{text.FgYellow}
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
	t.AppendHeader(table.Row{"id", "address", "raft address", "role", "term", "index", "lag", "data", "uptime", "version", "state"})
	for _, n := range c.Nodes {
		row := table.Row{n.ID, n.Address, n.RaftAddress}
		if n.Role == roleDown {
			row = append(row, "", "", "", n.Lag, "", "", "")
		} else {
			row = append(row, paint(roleColors[n.Role], n.Role), n.Term, n.Index, n.Lag, humanize.IBytes(uint64(n.DiskBytes)),
				(time.Duration(n.Uptime) * time.Second).String(), n.Version)
		}
		state, colors := n.state()
		t.AppendRow(append(row, paint(colors, state)))
	}
	leader := "no leader"
	if c.Leader != 0 {
		leader = fmt.Sprintf("led by node %d in term %d", c.Leader, c.Term)
	}
	_, err := fmt.Fprintf(w, "cluster %s, %s\n%s\n%s", c.Cluster, leader, t.Render(), c.Following.lines())
	for _, n := range c.Nodes {
		if n.Unreached != "" {
			_, failed := fmt.Fprintf(w, "the asked node does not reach node %d: %s\n", n.ID, n.Unreached)
			err = errors.Join(err, failed)
		}
	}
	return err
}

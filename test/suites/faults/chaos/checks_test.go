package chaos

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/history"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// idleGauges are the fields of INFO that return to 0 when all clients have left.
var idleGauges = []string{
	"blocked_clients", "total_blocking_keys", "relayed_clients", "tracking_clients", "tracking_total_prefixes",
	"pubsub_clients", "pubsub_channels", "pubsub_patterns", "mem_clients_requests", "mem_clients_replies",
}

const (
	// connsPerPeer bounds the connections between two idle nodes: those of Raft, or the links and trunks of shards.
	connsPerPeer = 12
	// filesMax bounds the open files of a node, apart from its tables.
	filesMax = 60
)

// withoutLiveTables removes one descriptor for each existing table from sorted paths, since Pebble keeps those open.
func withoutLiveTables(paths []string) (rest []string) {
	for i, path := range paths {
		if _, err := os.Stat(path); err != nil || !strings.HasSuffix(path, ".sst") || i > 0 && paths[i-1] == path {
			rest = append(rest, path)
		}
	}
	return rest
}

// checkLeaks checks that the nodes hold nothing for clients that have left. scenario.Simulate checks the goroutines.
func (c *cluster) checkLeaks() {
	for _, n := range c.nodes() {
		c.await(func() error {
			conns, files := n.Machine().Descriptors()
			files = withoutLiveTables(files)
			if len(conns) > connsPerPeer*len(c.nodes()) || len(files) > filesMax {
				return fmt.Errorf("%v leaks descriptors: %v, %v", n, conns, files)
			}
			gauges := n.info("clients", "stats", "memory")
			for _, name := range idleGauges {
				if gauges[name] != "0" {
					return fmt.Errorf("%v has no clients, but %s is %q", n, name, gauges[name])
				}
			}
			list, _ := n.call("CLIENT", "LIST")
			want := 1 + c.halfOpenClients(list) // with the client that asks
			if count := gauges.number("connected_clients"); count < 1 || int(count) > want {
				return fmt.Errorf("%v counts %d clients, want 1 to %d:\n%v", n, count, want, list)
			}
			return nil
		})
	}
}

// halfOpenClients counts the connections in a CLIENT LIST that come from a node which no longer has them, after a
// power cut or a half-open link. Self-healing nodes use the client port, whose keepalive takes five minutes.
func (c *cluster) halfOpenClients(list string) (count int) {
	for _, n := range c.created {
		if !n.lostPower && c.halfOpened.IsZero() {
			continue
		}
		conns, _ := n.Machine().Descriptors()
		for field := range strings.FieldsSeq(list) {
			addr, ok := strings.CutPrefix(field, "addr=")
			if ok && strings.HasPrefix(addr, n.ip+":") && !strings.Contains(fmt.Sprint(conns), addr) {
				count++
			}
		}
	}
	return count
}

var haltLine = regexp.MustCompile(`.*(HALTED|history-conflict|keeps its data and follows no leader).*`)

// checkNoHalt checks that no node has claimed a loss without a cause since the last check.
func (c *cluster) checkNoHalt() {
	for _, n := range c.created {
		output := n.Output()[n.logChecked:]
		n.logChecked += len(output)
		if line := haltLine.FindString(output); line != "" && !c.mayHalt {
			c.t.Errorf("%v has halted without a lost write: %s", n, line)
		}
	}
}

// content maps each key without a time to live, with its database, to its serialized value.
type content map[string]string

// content reads the keys from the node's own state, as far as its shard has them.
func (n *node) content() (content, error) {
	conn, err := n.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := conn.Do("READONLY"); err != nil {
		return nil, err
	}
	all := content{}
	for db := range fsm.Databases {
		if err := all.read(conn, db); err != nil {
			return nil, fmt.Errorf("read database %d at %v: %w", db, n, err)
		}
	}
	return all, nil
}

func (c content) read(conn *nodetest.Conn, db int) error {
	if _, err := conn.Do("SELECT", fmt.Sprint(db)); err != nil {
		return err
	}
	reply, err := conn.Do("KEYS", "*")
	if err != nil {
		return err
	}
	keys, _ := reply.([]any)
	var pipeline []byte
	for _, key := range keys {
		pipeline = append(pipeline, nodetest.Command("PTTL", fmt.Sprint(key))...)
		pipeline = append(pipeline, nodetest.Command("DUMP", fmt.Sprint(key))...)
	}
	if _, err := conn.Write(pipeline); err != nil {
		return err
	}
	for _, key := range keys {
		ttl, ttlErr := conn.Receive()
		value, err := conn.Receive()
		if err := errors.Join(ttlErr, err); err != nil {
			return err
		}
		if ttl == -1 {
			c[fmt.Sprint(db, "/", key)] = fmt.Sprint(value)
		}
	}
	return nil
}

func (n *node) compare(want content) error {
	got, err := n.content()
	if err != nil {
		return err
	}
	for key, value := range want {
		if got[key] != value {
			return fmt.Errorf("%v has %.200q at %s, want %.200q", n, got[key], key, value)
		}
	}
	if len(got) != len(want) || len(got) == 0 {
		return fmt.Errorf("%v has %d keys, want %d, and more than none", n, len(got), len(want))
	}
	return nil
}

// checkReplicas compares the nodes by their own hashes and by their keys, which it returns.
func (c *cluster) checkReplicas() content {
	for _, g := range c.groups {
		applied := c.appliedAt(g.leader())
		c.await(func() error {
			checked := g.leader().info("raft").number("raft_checked_index")
			if checked < applied && len(g.voters()) > 1 {
				return fmt.Errorf("shard %d has compared its states up to %d of %d", g.shard, checked, applied)
			}
			return nil
		})
	}
	c.settled = false
	c.settle()
	want, err := c.nodes()[0].content()
	c.must(err)
	for _, n := range c.nodes() {
		_, err := n.call("RAFT", "VERIFY")
		c.must(err)
		c.must(n.compare(want))
	}
	return want
}

func (c *cluster) appliedAt(n *node) int {
	applied := n.info("raft").number("raft_applied_index")
	if applied <= 0 {
		c.must(fmt.Errorf("%v does not report its applied index", n))
	}
	return applied
}

// awaitArchive waits until the archive has a base, and the writes that a group has applied so far.
func (c *cluster) awaitArchive(g *group) {
	n := g.leader()
	applied := c.appliedAt(n)
	c.await(func() error {
		s := n.info("archive")
		if s.number("archive_base_index") <= 0 || s.number("archive_index") < applied && s["archive_lag_ms"] != "0" {
			return fmt.Errorf("the archive of %v lacks entry %d: %v", n, applied, s)
		}
		return nil
	})
}

var gapError = regexp.MustCompile(`redoubt: \S+ the segment with log entries \d+-\d+ is missing`)

func (c *cluster) hasReportedGap() bool {
	return slices.ContainsFunc(c.created, func(n *node) bool {
		return strings.Contains(n.Output(), "the archive has a gap")
	})
}

// checkArchive destroys all volumes, and lets the founders restore the cluster.
func (c *cluster) checkArchive(want content) {
	if c.oneIn(3) { // the other seeds replay a long log
		c.pruneToHeir()
	}
	for _, g := range c.groups {
		c.awaitArchive(g)
	}
	c.logf("lose all volumes, and restore")
	for _, n := range c.nodes() {
		n.kill()
	}
	for _, g := range c.groups {
		location := archiveIn(c.dir)
		if g != c.home() {
			location = filepath.Join(location, fmt.Sprint("shard-", g.shard))
		}
		if !g.mayHaveGap {
			c.overlapSegments(location)
		}
		out, err := harness.Run("archive", "verify", location)
		if err != nil && !(g.mayHaveGap && c.hasReportedGap() && gapError.MatchString(out)) {
			c.must(fmt.Errorf("archive verify: %w\n%s", err, out))
		}
		g.nodes = slices.Clone(g.founders)
		g.clusterID = ""
		for _, n := range g.nodes {
			n.DropVolume()
			n.learner = false
			n.incarnation = ""
			c.launch(n)
		}
	}
	token := c.planRestore()
	for _, n := range c.nodes() {
		n.kill()
	}
	for _, n := range c.nodes() {
		n.flags = append(n.flags, "--recovery", token)
		c.launch(n)
	}
	if c.oneIn(3) {
		time.Sleep(c.upTo(2 * time.Second))
		n := pick(c.dice, c.nodes()...)
		c.logf("kill %v during the restore", n)
		n.kill()
	}
	c.settle()
	c.await(func() error { return pick(c.dice, c.nodes()...).compare(want) })
	c.must(c.clients.CheckRestored(c.home().leader().Addr))
}

// planRestore waits until the first row of the plan restores the archive on all nodes, and returns its token.
func (c *cluster) planRestore() (token string) {
	c.await(func() error {
		out, err := c.redoubt(slices.Concat([]string{"recover", "--plan"}, pick(c.dice, c.nodes()...).flags)...)
		row := planRow.FindStringSubmatch(out)
		if row == nil {
			return fmt.Errorf("the plan has no row: %v\n%s", err, out)
		}
		token = row[1]
		choice, err := history.ParseToken(token)
		c.must(err)
		for _, n := range c.nodes() {
			restores := func(s history.Step) bool {
				return s.Source.Kind == history.FromArchive && slices.Contains(s.Members, n.raftAddr)
			}
			if !slices.ContainsFunc(choice.Steps, restores) {
				return fmt.Errorf("the plan does not restore the archive on %v:\n%s", n, out)
			}
		}
		c.logf("plan:\n%s", out)
		return nil
	})
	return token
}

// checkStop checks that all nodes stop gracefully and in time.
func (c *cluster) checkStop() {
	c.logf("stop all nodes")
	for _, n := range c.nodes() {
		stop(c, victim{node: n})
	}
	for _, n := range c.nodes() {
		if code := n.AwaitExit(stopLimit); code != 0 {
			c.must(fmt.Errorf("%v has stopped with %d", n, code))
		}
	}
}

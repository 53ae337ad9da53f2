package chaos

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/suites/faults/chaos/workload"
)

// callTimeout bounds the operator's calls, which may go to a node that is cut off.
const callTimeout = 3 * time.Second

// node is a member, with what the test knows about its fate.
type node struct {
	*nodetest.Process
	ip       string
	raftAddr string
	password string
	flags    []string      // of every run
	syncTime time.Duration // of its disk when that is healthy
	learner  bool
	drafts   bool // its current run drafts even small values

	stopped     bool   // the test has ended its last run
	lostPower   bool   // at any time, so that its peers may hold half-open connections
	dataLost    bool   // its directory was lost, damaged or rolled back, so it must return as a new incarnation
	incarnation string // when the cluster was last healthy
	logChecked  int    // the bytes of its output that checkNoHalt has read
}

func (n *node) String() string { return n.ip }

func (n *node) kill() {
	n.stopped = n.stopped || n.Running()
	n.Kill()
}

func (n *node) cutPower() {
	n.stopped = n.stopped || n.Running()
	n.lostPower = true
	n.CutPower()
}

func (n *node) repairDisk() {
	n.Machine().Disk().Repair()
	n.Machine().Disk().Slow(n.syncTime)
}

// dial connects as the operator.
func (n *node) dial() (*nodetest.Conn, error) {
	conn, err := nodetest.Dial(n.Addr)
	if err != nil {
		return nil, err
	}
	conn.Timeout = callTimeout
	if n.password == "" {
		return conn, nil
	}
	if _, err := conn.Do("AUTH", n.password); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// call returns the reply to one command, as fmt.Sprint prints it.
func (n *node) call(args ...string) (string, error) {
	if !n.Running() {
		return "", fmt.Errorf("%v is down", n)
	}
	conn, err := n.dial()
	if err != nil {
		return "", err
	}
	defer conn.Close()
	reply, err := conn.Do(args...)
	return fmt.Sprint(reply), err
}

// info has the fields of INFO.
type info map[string]string

// info returns no fields if the node does not answer.
func (n *node) info(sections ...string) info {
	text, _ := n.call(append([]string{"INFO"}, sections...)...)
	fields := info{}
	for line := range strings.Lines(text) {
		if name, value, found := strings.Cut(strings.TrimSpace(line), ":"); found {
			fields[name] = value
		}
	}
	return fields
}

// number returns -1 for a missing field.
func (i info) number(name string) int {
	n, err := strconv.Atoi(i[name])
	if err != nil {
		return -1
	}
	return n
}

// directory is what the clients know of the nodes. It is safe for concurrent use.
type directory struct {
	mu       sync.Mutex
	listed   []workload.Node
	silences []silence
}

// silence is an interval in which a node may not have answered, although its connections were open.
type silence struct {
	addr     string
	from, to time.Time // to is zero while it lasts
}

func (d *directory) nodes() []workload.Node {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.listed)
}

func (d *directory) add(n *node, shard int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listed = append(d.listed, workload.Node{Addr: n.Addr, Shard: shard})
}

func (d *directory) remove(n *node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listed = slices.DeleteFunc(d.listed, func(listed workload.Node) bool { return listed.Addr == n.Addr })
}

func (d *directory) beginSilence(nodes ...*node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range nodes {
		d.silences = append(d.silences, silence{addr: n.Addr, from: time.Now()})
	}
}

func (d *directory) endSilences() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i, s := range d.silences {
		if s.to.IsZero() {
			d.silences[i].to = time.Now()
		}
	}
}

func (d *directory) wasSilent(addr string, from, to time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.silences, func(s silence) bool {
		return s.addr == addr && !s.from.After(to) && (s.to.IsZero() || !s.to.Before(from))
	})
}

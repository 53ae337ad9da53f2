package main

import (
	"strings"
	"time"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

// entrant identifies a contender in all rounds.
type entrant struct {
	build string // the name of a peer or baseline; empty for the working tree
	size  int    // the number of nodes; 0 for a peer
}

// sizeNames are the words for the sizes of clusters.
var sizeNames = map[int]string{1: "one", 3: "three"}

func (e entrant) String() string {
	nodes := map[int]string{1: systemNames[onOne], 3: systemNames[onThree]}[e.size]
	return strings.TrimSpace(e.build + " " + nodes)
}

// lacksCommand reports whether a load has failed because a baseline is older than one of its commands.
func (e entrant) lacksCommand(err error) bool {
	return e.build != "" && e.size > 0 && strings.Contains(err.Error(), "unknown command")
}

// contender is a peer or a cluster that is running.
type contender struct {
	entrant
	nodes     *cluster // nil for a peer
	dir       string   // has all its data
	addr      func() (string, error)
	processes []*process
	settle    func() error
	close     func()
}

func (b *bench) startPeer(peer build) (contender, error) {
	r, err := b.startRedis(peer.program)
	if err != nil {
		return contender{}, err
	}
	return contender{
		entrant:   entrant{build: peer.name},
		addr:      func() (string, error) { return r.addr, nil },
		processes: []*process{r.process},
		dir:       r.dir,
		settle:    r.settle,
		close:     r.close,
	}, nil
}

// contestIdle is how long nodes must be idle between two loads. Contests have too little data for long waits on a disk.
const contestIdle = 40 * time.Millisecond

// startNodes starts a cluster whose messages are delayed by oneWay.
func (b *bench) startNodes(of build, size int, oneWay time.Duration, flags ...string) (contender, error) {
	c, err := b.newCluster(size, flags...)
	if err != nil {
		return contender{}, err
	}
	c.program = of.program
	if oneWay > 0 {
		err = c.moveAway(always(oneWay), c.nodes...)
	}
	if err == nil {
		err = c.start()
	}
	if err != nil {
		c.close()
		return contender{}, err
	}
	return contender{
		entrant:   entrant{of.name, size},
		nodes:     c,
		dir:       c.dir,
		processes: c.processes(),
		settle:    func() error { return c.awaitIdle(contestIdle) },
		close:     c.close,
		addr: func() (string, error) {
			leader, err := c.leader()
			if err != nil {
				return "", err
			}
			return leader.addr, nil
		},
	}, nil
}

// reset removes all keys, and calls prepare unless it is nil.
func (s contender) reset(prepare func(addr string) error) error {
	addr, err := s.addr()
	if err != nil {
		return err
	}
	if _, err := nodetest.Do(addr, snapshotTimeout, "FLUSHALL"); err != nil {
		return err
	}
	if prepare != nil {
		if err := prepare(addr); err != nil {
			return err
		}
	}
	return s.settle()
}

// usage is the result of a load, with what it has cost all processes of a contender.
type usage struct {
	load.Result
	cpu time.Duration
}

func (u usage) microsEach() float64 { return float64(u.cpu.Microseconds()) / float64(u.Requests) }

// measure runs a load. Its cost includes the background work that it leaves behind.
func (s contender) measure(run func(addr string) (load.Result, error)) (u usage, err error) {
	addr, err := s.addr()
	if err != nil {
		return u, err
	}
	before, err := cpuTimes(s.processes)
	if err != nil {
		return u, err
	}
	result, err := run(addr)
	if err != nil {
		return u, err
	}
	if err := s.settle(); err != nil {
		return u, err
	}
	after, err := cpuTimes(s.processes)
	u.Result = result
	for i := range after {
		u.cpu += after[i] - before[i]
	}
	return u, err
}

// sender returns a function that sends a load to an address.
func (b *bench) sender(l load.Load) func(addr string) (load.Result, error) {
	return func(addr string) (load.Result, error) {
		l.Addr = addr
		return load.Run(b.ctx, l)
	}
}

package raftnode_test

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/raftnode"
	"redoubt/raftnode/raftlog"
	"redoubt/raftnode/transport"
	"redoubt/snapshot"
)

// The nodes of a story: an election timeout is a second, a heartbeat comes every 100 ms.
const (
	stageTick           = 10 * time.Millisecond
	stageHeartbeatTicks = 10
	stageElectionTicks  = 100
)

// stage has the processes of a story, on one clock and one network. They work only when the story goes on.
type stage struct {
	t         testing.TB
	now       time.Duration
	processes []*process // in the order of their first start
	initial   []raftnode.Member
	frames    []stageFrame // on their way
	obstacles []obstacle
	random    uint64
	late      bool // logs are synced late
}

// process is a node with its disk. Two processes may have the same id: one of them was replaced.
type process struct {
	*raftnode.Group
	stage    *stage
	name     string
	id       uint64
	inc      uint64
	joined   []byte // the members that a joining node was told
	fs       *vfs.MemFS
	log      *raftlog.Log
	machine  *listMachine
	steps    *raftnode.Stepper
	logged   *observer.ObservedLogs // the warnings since its start
	boots    int
	outages  int  // of its power
	accepts  bool // its operator accepts that the end of its log may be missing
	priority uint32
	timeout  time.Duration // its election timeout, if not the usual one
	byRound  bool          // its reads do not rely on leases
	syncTime time.Duration // how long its disk takes to store a term or a vote
	syncEnds time.Duration // when the write in progress ends, or 0
	space    raftnode.Space
	peers    map[uint64]string // the names of the processes that it sends to
	dials    bool              // it has new peers, and connects to them
	streams  map[string][2]int // to other processes, with the boots of both ends
	still    map[string]bool   // the parts of the node that stand still
}

// stageFrame is a frame on its way.
type stageFrame struct {
	from, to *process
	boots    [2]int
	sent     bool // on a stream: it arrives even if that ends
	data     []byte
	class    transport.Class
}

// obstacle loses frames, or holds them back, or is an exception. Empty fields match all.
type obstacle struct {
	from, to, kind string
	holds, passes  bool
}

func (f *stageFrame) kind() string {
	if f.data[0] != 1 { // raft's messages have the first kind of frames
		return "other"
	}
	kind := pb.MessageType(f.data[1])
	return kind.String()
}

func (s *stage) obstacle(f *stageFrame) *obstacle {
	for i := range s.obstacles {
		o := &s.obstacles[i]
		if (o.from == "" || o.from == f.from.name) && (o.to == "" || o.to == f.to.name) &&
			(o.kind == "" || o.kind == f.kind() || o.kind == "bulk" && f.class == transport.Bulk) {
			if o.passes {
				return nil
			}
			return o
		}
	}
	return nil
}

func (s *stage) process(name string) *process {
	for _, p := range s.processes {
		if p.name == name {
			return p
		}
	}
	s.t.Fatalf("there is no node %s", name)
	return nil
}

// start starts a process on its disk.
func (p *process) start() {
	s := p.stage
	meta, err := raftnode.InitialMembership(77, s.initial)
	if err != nil {
		s.t.Fatal(err)
	}
	if p.log, err = raftlog.Open(raftlog.Options{
		FS:            p.fs,
		Dir:           "/log",
		TailBytes:     1 << 20,
		MemTableBytes: 64 << 10,
		Logger:        quiet{},
		Boot:          fmt.Sprint("boot ", p.outages),
	}); err != nil {
		s.t.Fatal(err)
	}
	pos, bootstrap := raftlog.InitialPosition, p.log.Bootstrap
	if p.joined != nil {
		pos = raftnode.Position{}
		meta = p.joined
		bootstrap = p.log.BootstrapEmpty
	}
	if p.log.Empty() {
		if err := bootstrap(); err != nil {
			s.t.Fatal(err)
		}
	}
	if p.accepts {
		err = p.log.AcceptEnd()
	}
	if err := errors.Join(err, p.log.SyncLate(s.late)); err != nil {
		s.t.Fatal(err)
	}
	snaps, err := snapshot.OpenStore(p.fs, "/snapshots")
	if err != nil {
		s.t.Fatal(err)
	}
	p.machine = openMachine(s.t, p.fs, pos, meta)
	warnings, logged := observer.New(zap.WarnLevel)
	p.logged = logged
	p.boots++
	p.peers = nil
	p.streams = make(map[string][2]int)
	p.still = make(map[string]bool)
	p.Group, p.steps, err = raftnode.OpenStepped(raftnode.Config{
		NodeID: p.id, ClusterID: 77, Incarnation: p.inc, RaftAddr: p.name + ":1", Log: p.log, Machine: p.machine,
		Snapshots: snaps, IncomingDir: "/incoming", FS: p.fs, Transport: p, Logger: zap.New(warnings),
		TickInterval: stageTick, HeartbeatTicks: stageHeartbeatTicks,
		ElectionTicks:  cmp.Or(int(p.timeout/stageTick), stageElectionTicks),
		RequestTimeout: time.Minute, SnapshotLogBytes: 1 << 30, Lease: !p.byRound,
		Priority: p.priority, Space: func() raftnode.Space { return p.space },
		Clock: func() time.Duration { return s.now }, Wall: func() time.Time { return time.Unix(0, 0).Add(s.now) },
		Rand: func() uint64 {
			s.random++
			return s.random
		}})
	if err != nil {
		s.t.Fatal(err)
	}
}

// crash ends a process because its machine loses power. Its disk keeps what was synced.
func (p *process) crash() {
	p.outages++
	p.end(p.fs.CrashClone(vfs.CrashCloneCfg{}))
}

// kill ends a process. The operating system keeps what was written.
func (p *process) kill() {
	p.end(p.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(1, 1))}))
}

func (p *process) end(disk *vfs.MemFS) {
	g := p.Group
	p.Group = nil // whatever it does from here on has no effect
	if err := errors.Join(g.Close(), p.log.Close()); err != nil {
		p.stage.t.Error(err)
	}
	p.fs = disk
}

// Start is part of raftnode.Transport.
func (p *process) Start(transport.Handler) error { return nil }

// Close is part of raftnode.Transport.
func (p *process) Close() error { return nil }

// SetPeers is part of raftnode.Transport. It ends the streams to former peers.
func (p *process) SetPeers(addrs map[uint64]string) {
	p.peers, p.dials = make(map[uint64]string), true
	for id, addr := range addrs {
		p.peers[id] = strings.TrimSuffix(addr, ":1")
	}
	for name := range p.streams {
		if p.peers[p.stage.process(name).id] != name {
			delete(p.streams, name)
		}
	}
}

// Send is part of raftnode.Transport.
func (p *process) Send(to uint64, class transport.Class, frame ...[]byte) {
	for _, other := range p.stage.processes {
		if p.Group != nil && other.name == p.peers[to] {
			boots := [2]int{p.boots, other.boots}
			p.stage.frames = append(p.stage.frames, stageFrame{
				p, other, boots, p.streams[other.name] == boots, slices.Concat(frame...), class,
			})
		}
	}
}

// SendSnapshot is part of raftnode.Transport.
func (p *process) SendSnapshot(to uint64, write func(func([]byte) error) error) error {
	other := p.stage.process(p.peers[to])
	f := stageFrame{from: p, to: other, data: []byte{1, byte(pb.MsgSnap)}}
	if other.Group == nil || p.stage.obstacle(&f) != nil || !p.connected(other) {
		return errors.New("unreachable")
	}
	var chunks [][]byte
	if err := write(func(c []byte) error {
		chunks = append(chunks, slices.Clone(c))
		return nil
	}); err != nil {
		return err
	}
	return other.ReceiveSnapshot(p.id, func() ([]byte, error) {
		if len(chunks) == 0 {
			return nil, io.EOF
		}
		c := chunks[0]
		chunks = chunks[1:]
		return c, nil
	})
}

// dial connects to new peers.
func (p *process) dial() {
	if p.Group == nil || !p.dials || p.still["all"] {
		return
	}
	p.dials = false
	for _, other := range p.stage.processes {
		hello := stageFrame{from: p, to: other, data: []byte{0}}
		if other.Group != nil && !other.still["all"] && p.peers[other.id] == other.name &&
			p.stage.obstacle(&hello) == nil {
			p.connected(other)
		}
	}
}

// connected performs a handshake unless there is a stream already.
func (p *process) connected(to *process) bool {
	if p.streams[to.name] == [2]int{p.boots, to.boots} {
		return true
	}
	for _, pair := range [][2]*process{{p, to}, {to, p}} {
		err := pair[1].Admit(pair[0].Hello(pair[1].id))
		if refused := (*transport.RefusedError)(nil); errors.As(err, &refused) {
			pair[0].Refused(pair[1].id, refused)
		}
		if err != nil {
			return false
		}
	}
	p.streams[to.name] = [2]int{p.boots, to.boots}
	return true
}

// deliver delivers the first frame that nothing holds back. It returns false if there is none.
func (s *stage) deliver() bool {
	for i := range s.frames {
		f := s.frames[i]
		o := s.obstacle(&f)
		if o != nil && o.holds || f.to.still["all"] {
			continue
		}
		s.frames = slices.Delete(s.frames, i, i+1)
		if o == nil && f.from.Group != nil && f.to.Group != nil && f.boots == [2]int{f.from.boots, f.to.boots} &&
			(f.sent || f.from.connected(f.to)) {
			if !f.to.Receive(f.from.Hello(f.to.id), f.data) {
				delete(f.from.streams, f.to.name)
			}
		}
		return true
	}
	return false
}

// play goes on until nothing is left to do without time passing.
func (s *stage) play() {
	for steps, busy := 0, true; busy; steps++ {
		if steps == 100_000 {
			s.t.Fatal("the nodes talk without end")
		}
		busy = s.deliver()
		for _, p := range s.processes {
			p.dial()
			for _, part := range []string{"loop", "append", "apply", "sync", "snapshot", "send"} {
				busy = p.work(part) || busy
			}
		}
	}
}

// work lets one part of a node work, unless the node has stopped or the part stands still.
func (p *process) work(part string) bool {
	if p.Group == nil || p.Err() != nil || p.still["all"] || p.still[part] {
		return false
	}
	switch part {
	case "loop":
		return p.steps.Loop()
	case "append":
		return !p.isSyncing() && p.steps.Append()
	case "apply":
		return p.steps.Apply()
	case "sync":
		return p.steps.Sync()
	case "snapshot":
		return p.steps.Snapshot()
	default:
		return p.steps.Send()
	}
}

// isSyncing reports whether a slow disk is still writing a term or a vote.
func (p *process) isSyncing() bool {
	if p.syncTime == 0 {
		return false
	}
	stored, _, _ := p.log.InitialState()
	hard := p.StepStatus().HardState
	if hard.GetTerm() == stored.GetTerm() && hard.GetVote() == stored.GetVote() {
		return false
	}
	p.syncEnds = cmp.Or(p.syncEnds, p.stage.now+p.syncTime)
	if p.stage.now < p.syncEnds {
		return true
	}
	p.syncEnds = 0
	return false
}

// pass lets time pass.
func (s *stage) pass(d time.Duration) {
	for end := s.now + d; s.now < end; {
		s.now += stageTick
		for _, p := range s.processes {
			if p.Group != nil && p.Err() == nil && !p.still["all"] {
				p.steps.Tick()
			}
		}
		s.play()
	}
}

// describe says what can be seen of a process.
func (p *process) describe() string {
	switch {
	case p.Group == nil:
		return "is down"
	case p.Err() != nil:
		return fmt.Sprintf("has stopped: %.60s...", p.Err())
	}
	v, does := p.View(), "knows no leader"
	_, lease := p.LeaderLease()
	switch {
	case v.Leader == p.id && lease > 0:
		does = "leads with a lease"
	case v.Leader == p.id:
		does = "leads"
	case v.Leader != 0:
		does = fmt.Sprint("follows ", v.Leader)
	}
	var voters, learners []uint64
	for _, m := range p.Members() {
		if m.Learner {
			learners = append(learners, m.ID)
		} else {
			voters = append(voters, m.ID)
		}
	}
	out := fmt.Sprintf("%s in term %d, members %v", does, v.Term, voters)
	if len(learners) > 0 {
		out += fmt.Sprintf(" and learners %v", learners)
	}
	if v, l := p.steps.Counted(); !slices.Equal(v, voters) || !slices.Equal(l, learners) {
		out += fmt.Sprintf(", but counts %v and %v", v, l)
	}
	return out + fmt.Sprintf(", has %v", p.machine.items())
}

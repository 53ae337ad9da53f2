package raftnode_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/cockroachdb/datadriven"

	"redoubt/internal/cluster/health"
	"redoubt/internal/system/await"
	"redoubt/raftnode"
)

// TestStories runs the scripts below testdata/stories. Each tells a story of a few nodes: comments say what
// happens, commands make it happen, and below each "----" is what can be seen afterwards, as far as it has changed.
// After each command the nodes work until only time could go on. See verbs for the commands. With -rewrite the test
// writes down what it sees.
func TestStories(t *testing.T) {
	datadriven.Walk(t, "testdata/stories", func(t *testing.T, path string) {
		if testing.Short() && strings.Contains(path, "late_") {
			t.Skip("a long story on one goroutine")
		}
		cryptotest.SetGlobalRandom(t, 1) // raft's election timeouts
		s := &story{stage: stage{t: t}, seen: make(map[string]string)}
		defer s.end()
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			return s.tell(d)
		})
	})
}

// story is a stage and what the audience knows of it.
type story struct {
	stage
	seen    map[string]string // of each process
	waiting []request
}

// request is a proposal or a read that has not ended.
type request struct {
	name string
	done func() (ended bool, outcome string)
}

func (s *story) end() {
	for _, p := range s.processes {
		if p.Group != nil {
			p.crash()
		}
	}
}

// tell executes a command, and returns what has changed.
func (s *story) tell(d *datadriven.TestData) string {
	args := make([]string, 0, len(d.CmdArgs))
	for _, a := range d.CmdArgs {
		args = append(args, a.Key)
	}
	verb, known := verbs[d.Cmd]
	if !known || len(args) < verb.args {
		d.Fatalf(s.t, "%s: unknown, or with too few arguments", d.Cmd)
	}
	verb.run(s, args)
	s.play()
	return s.news()
}

// news describes the requests that have ended, and the processes that look different.
func (s *story) news() string {
	var out strings.Builder
	waiting := s.waiting[:0]
	for _, r := range s.waiting {
		if ended, outcome := r.done(); ended {
			fmt.Fprintf(&out, "%s: %s\n", r.name, outcome)
		} else {
			waiting = append(waiting, r)
		}
	}
	s.waiting = waiting
	for _, p := range s.processes {
		if now := p.describe(); s.seen[p.name] != now {
			s.seen[p.name] = now
			fmt.Fprintf(&out, "%s %s\n", p.name, now)
		}
	}
	return out.String()
}

type verb struct {
	args int // at least
	run  func(s *story, args []string)
}

// verbs are the commands. Nodes are called by their names, which for the first ones are their ids.
var verbs = map[string]verb{
	// cluster 1 2 3: starts a new cluster.
	"cluster": {1, (*story).cluster},
	// late: from now on the nodes sync their logs late.
	"late": {0, (*story).syncLate},
	// always 1: node 1 syncs each write again.
	"always": {1, func(s *story, args []string) {
		if err := s.process(args[0]).log.SyncLate(false); err != nil {
			s.t.Fatal(err)
		}
	}},
	// wait 200ms: lets time pass. A heartbeat comes every 100 ms, and an election timeout is a second.
	"wait": {1, func(s *story, args []string) { s.pass(s.duration(args[0])) }},
	// campaign 1: node 1 calls an election.
	"campaign": {1, func(s *story, args []string) { s.process(args[0]).steps.Campaign() }},
	// transfer 1 2: node 1 hands leadership over to node 2.
	"transfer": {2, func(s *story, args []string) { s.process(args[0]).steps.Transfer(s.process(args[1]).id) }},
	// priority 1 5: node 1 has the priority 5 from now on.
	"priority": {2, func(s *story, args []string) {
		p := s.process(args[0])
		if _, err := fmt.Sscan(args[1], &p.priority); err != nil {
			s.t.Fatal(err)
		}
		p.SetPriority(p.priority)
	}},
	// resign 1: node 1 prepares to stop.
	"resign": {1, func(s *story, args []string) { s.process(args[0]).steps.Resign() }},
	// stop 1: node 1 asks whether it can be spared.
	"stop": {1, (*story).requestStop},
	// awaits 1: shows why node 1 cannot be spared.
	"awaits": {1, func(s *story, args []string) {
		s.waiting = append(s.waiting, request{
			args[0] + " awaits", func() (bool, string) { return true, s.process(args[0]).StopAwaits() },
		})
	}},
	// space 1 low: node 1 is short of disk space. With ok it has enough.
	"space": {2, func(s *story, args []string) {
		s.process(args[0]).space = map[string]raftnode.Space{"low": raftnode.SpaceLow}[args[1]]
	}},
	// findings 1: shows the faults that node 1 would raise alarms for.
	"findings": {1, func(s *story, args []string) {
		var faults []health.Fault
		for _, f := range s.process(args[0]).Health().Findings {
			faults = append(faults, f.Fault)
		}
		s.waiting = append(s.waiting, request{args[0] + " finds", func() (bool, string) { return true, fmt.Sprint(faults) }})
	}},
	// propose 1 x: a client writes x through node 1.
	"propose": {2, (*story).propose},
	// read 1: a client reads everything from node 1.
	"read": {1, (*story).read},
	// lose 1 any MsgApp: messages of this kind from node 1 to all are lost. Without a kind all messages are. The kind
	// "bulk" has entries, forwarded proposals and probes.
	"lose": {2, func(s *story, args []string) { s.block(args, false) }},
	// hold 1 2 MsgVote: messages of this kind are slow: they wait for release.
	"hold": {2, func(s *story, args []string) { s.block(args, true) }},
	// release MsgVote: messages of this kind that were held arrive. Without a kind all messages do.
	"release": {0, (*story).release},
	// heal 1 2: messages from node 1 to node 2 arrive again. Without nodes all messages do.
	"heal": {0, (*story).heal},
	// still 1 apply: node 1 applies nothing. Other parts are loop, append, sync, snapshot, send, and all.
	"still": {2, func(s *story, args []string) { s.process(args[0]).still[args[1]] = true }},
	// awake 1: all parts of node 1 work again.
	"awake": {1, func(s *story, args []string) { clear(s.process(args[0]).still) }},
	// crash 1: node 1 loses power. Its disk keeps what was synced.
	"crash": {1, func(s *story, args []string) { s.process(args[0]).crash() }},
	// kill 1: node 1 is killed. Its machine goes on.
	"kill":  {1, func(s *story, args []string) { s.process(args[0]).kill() }},
	"start": {1, func(s *story, args []string) { s.process(args[0]).start() }},
	// accept 1: node 1 starts, and its operator accepts that a power failure has taken the end of its log.
	"accept": {1, func(s *story, args []string) {
		s.process(args[0]).accepts = true
		s.process(args[0]).start()
	}},
	// corrupt 1: node 1 finds that its state is corrupt.
	"corrupt": {1, func(s *story, args []string) { s.process(args[0]).MarkCorrupt("in a story") }},
	// says 1: shows the last reason that node 1 has logged for which there is no leader.
	"says": {1, (*story).says},
	// compact 1: node 1 makes a snapshot, and removes the log before it.
	"compact": {1, (*story).compact},
	// snapshot 1: node 1 makes a snapshot, and keeps the log that other nodes need.
	"snapshot": {1, func(s *story, args []string) { s.snapshot(args) }},
	// add 1 4: node 1 is asked to add a member, which starts under the name 4.
	"add": {2, (*story).add},
	// change 1 promote 4: node 1 is asked for a change of member 4: see raftnode.Op.
	"change": {3, (*story).change},
	// replace 1 3 3b: node 1 is asked to let 3b, a new process with an empty disk, take the place of 3.
	"replace": {3, (*story).replace},
}

func (s *story) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatal(err)
	}
	return d
}

func (s *story) newProcess(id uint64, name string) *process {
	p := &process{stage: &s.stage, name: name, id: id, inc: 1001 + uint64(len(s.processes)), fs: newFS()}
	s.processes = append(s.processes, p)
	return p
}

func (s *story) cluster(names []string) {
	for i, name := range names {
		s.newProcess(uint64(i+1), name)
		s.initial = append(s.initial, raftnode.Member{ID: uint64(i + 1), RaftAddr: name + ":1"})
	}
	for _, p := range s.processes {
		p.start()
	}
	s.pass(stageElectionTicks * stageTick) // they vote only after an election timeout
}

func (s *story) syncLate([]string) {
	s.late = true
	for _, p := range s.processes {
		if err := p.log.SyncLate(true); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *story) propose(args []string) {
	node, p := s.process(args[0]), raftnode.NewProposal()
	p.Payload = []byte(args[1])
	node.steps.Propose(p)
	s.waiting = append(s.waiting, request{"write of " + args[1], func() (bool, string) {
		done, err := node.steps.Finished(p)
		if err != nil {
			return done, err.Error()
		}
		return done, "done"
	}})
}

func (s *story) requestStop(names []string) {
	for _, name := range names {
		cleared := s.process(name).RequestStop()
		s.waiting = append(s.waiting, request{
			name, func() (bool, string) { return await.IsClosed(cleared), "may stop" },
		})
	}
}

func (s *story) read(args []string) {
	node := s.process(args[0])
	r := node.steps.Read()
	s.waiting = append(s.waiting, request{"read on " + node.name, func() (bool, string) {
		done, err := r.Finished()
		if !done || err != nil {
			return done, fmt.Sprint(err)
		}
		return true, fmt.Sprint(node.machine.items())
	}})
}

// block adds obstacles between two nodes; "any" means all nodes. The other arguments are the kinds of messages.
func (s *story) block(args []string, holds bool) {
	o := obstacle{from: args[0], to: args[1], holds: holds}
	if o.from == "any" {
		o.from = ""
	}
	if o.to == "any" {
		o.to = ""
	}
	for _, kind := range append(args[2:], "")[:max(1, len(args)-2)] {
		o.kind = kind
		s.obstacles = append(s.obstacles, o)
	}
}

// release lets held messages go on, all or some kinds.
func (s *story) release(kinds []string) {
	s.obstacles = slices.DeleteFunc(s.obstacles, func(o obstacle) bool {
		return o.holds && (len(kinds) == 0 || slices.Contains(kinds, o.kind))
	})
}

// heal ends the loss of messages, everywhere or from one node to another.
func (s *story) heal(args []string) {
	if len(args) == 0 {
		s.obstacles = nil
		return
	}
	s.obstacles = append([]obstacle{{from: args[0], to: args[1], passes: true}}, s.obstacles...)
}

func (s *story) says(args []string) {
	said := "nothing"
	for _, e := range s.process(args[0]).logged.FilterMessageSnippet("no leader").All() {
		said = e.Message
	}
	s.waiting = append(s.waiting, request{args[0] + " says", func() (bool, string) { return true, said }})
}

// compact makes a snapshot and removes the log before it.
func (s *story) compact(args []string) {
	_ = s.process(args[0]).log.Truncate(s.snapshot(args).Index) // it may be done
}

func (s *story) snapshot(args []string) raftnode.Position {
	pos, err := s.process(args[0]).MakeSnapshot()
	if err != nil {
		s.t.Fatal(err)
	}
	return pos
}

// add adds a member through a node, and starts it once that node knows it.
func (s *story) add(args []string) {
	at := s.process(args[0])
	p := s.newProcess(uint64(len(at.Members())+1), args[1])
	at.steps.Change(raftnode.Change{Op: raftnode.OpAdd, Member: raftnode.Member{RaftAddr: p.name + ":1",
		Incarnation: p.inc, Promote: true}})
	s.play()
	meta, err := at.Membership()
	if err == nil {
		_, p.id, err = raftnode.FindMember(meta, p.inc)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	p.joined = meta
	p.start()
}

// change asks a node for a change of a member.
func (s *story) change(args []string) {
	s.ask(args[0], raftnode.Change{Op: raftnode.Op(args[1]), Member: raftnode.Member{ID: s.process(args[2]).id}})
}

// replace asks a node to let a new process, with an empty disk, take the place of another.
func (s *story) replace(args []string) {
	id := s.process(args[1]).id
	i := len(s.processes)
	for k, p := range s.processes {
		if p.name == args[2] {
			i = k
		}
	}
	if i == len(s.processes) {
		s.newProcess(id, args[2])
	}
	s.ask(args[0], raftnode.Change{
		Op:     raftnode.OpReplace,
		Member: raftnode.Member{ID: id, Incarnation: s.processes[i].inc},
	})
}

func (s *story) ask(at string, c raftnode.Change) {
	if why := s.process(at).steps.Change(c); why != "" {
		s.waiting = append(s.waiting, request{at, func() (bool, string) { return true, why }})
	}
}

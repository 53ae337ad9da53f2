package pubsub

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"redoubt/internal/command/census"
	"redoubt/internal/redis/glob"
)

const (
	// heartbeatInterval is the time between two heartbeats.
	heartbeatInterval = 250 * time.Millisecond
	// livenessTimeout is how long a node may be silent before its subscriptions are dropped.
	livenessTimeout = 2 * time.Second
	// ackTimeout is how long a new subscription waits for the acknowledgement of another node.
	ackTimeout = 250 * time.Millisecond
	// reportMax and patternBytesMax limit the size of a report. Each report is acknowledged before the next is sent, so
	// that a client with a million subscriptions cannot overflow the queues between nodes.
	reportMax       = 1 << 14
	patternBytesMax = 64 << 10
)

// Remote knows how many subscribers each channel has on other nodes, and tells those nodes about the local
// subscribers. PUBLISH can therefore count its receivers without asking any node. Nodes report changes in numbered
// messages outside the log. A node that misses a report asks for a full resynchronization. Only the hashes of
// channels are sent and kept, since there may be a million channels. Patterns have to be matched, so their text is
// sent.
type Remote struct {
	own       *Subscriptions
	broadcast func(message []byte)
	run       uint64 // identifies this process
	wake      chan struct{}
	answered  chan struct{}
	holds     holds

	mu      sync.RWMutex
	nodes   map[uint64]*remoteNode
	mirrors tally    // of this node
	changes []change // to be reported
	taken   uint64   // the number of changes reported so far
	settled uint64   // the number of changes that the other nodes have acknowledged
	settle  *sync.Cond
	closed  bool

	number   uint64 // of the last report
	asked    bool   // another node has asked for a full resynchronization
	first    bool   // the next report begins a full resynchronization
	listedAt uint64 // the number of the report that began the last resynchronization
	listedTo uint64 // the change that follows the resynchronization; 0 if it is complete
}

// change holds the new subscriber count for a channel or pattern.
type change struct {
	pattern   string
	hash      uint64 // of the channel; unused for a pattern
	count     uint32
	isPattern bool
	ofMirrors bool
}

// remoteNode is what is known of another node.
type remoteNode struct {
	run      uint64
	number   uint64 // of its last report
	complete bool   // no report is missing
	listing  bool   // a full resynchronization is in progress
	heard    time.Time

	acknowledged uint64 // the latest local report that it has acknowledged
	late         bool   // it missed an acknowledgement deadline, and has not answered since

	clients, mirrors tally
}

// NewRemote returns a Remote that reports own to the other nodes once Run is called. broadcast must not block.
func NewRemote(own *Subscriptions, broadcast func(message []byte)) *Remote {
	r := &Remote{
		own:       own,
		broadcast: broadcast,
		run:       rand.Uint64() | 1,
		wake:      make(chan struct{}, 1),
		answered:  make(chan struct{}, 1),
		nodes:     map[uint64]*remoteNode{},
		mirrors:   newTally(),
	}
	r.settle = sync.NewCond(&r.mu)
	own.changed = r.note
	return r
}

func hashOf(kind Kind, channel string) uint64 {
	if kind == ShardChannels {
		return census.Hash(census.ShardSubscribers, channel)
	}
	return census.Hash(census.Subscribers, channel)
}

// note records a change of the local subscriptions, and noteMirrors one of the local mirrors. Their lock is held.
func (r *Remote) note(kind Kind, name string, count int)        { r.record(kind, name, count, false) }
func (r *Remote) noteMirrors(kind Kind, name string, count int) { r.record(kind, name, count, true) }

func (r *Remote) record(kind Kind, name string, count int, ofMirrors bool) {
	c := change{count: uint32(count), isPattern: kind == Patterns, ofMirrors: ofMirrors}
	if c.isPattern {
		c.pattern = name
	} else {
		c.hash = hashOf(kind, name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if ofMirrors {
		r.mirrors.enter(c)
	}
	if !r.closed {
		r.changes = append(r.changes, c)
		signal(r.wake)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Await blocks until the other nodes have acknowledged all earlier local subscription changes. It waits only briefly
// for an unresponsive node.
func (r *Remote) Await() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for last := r.taken + uint64(len(r.changes)); r.settled < last && !r.closed; {
		r.settle.Wait()
	}
}

// Run sends reports until ctx ends.
func (r *Remote) Run(ctx context.Context) {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			r.mu.Lock()
			defer r.mu.Unlock()
			r.closed = true
			r.changes = nil
			r.settle.Broadcast()
			return
		case <-ticker.C:
			r.beat()
		case <-r.wake:
			r.report()
			r.awaitHolds()
			r.awaitAnswers(ctx)
		}
	}
}

// beat sends a heartbeat, and forgets the nodes that have been silent for livenessTimeout.
func (r *Remote) beat() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for id, n := range r.nodes {
		if time.Since(n.heard) > livenessTimeout {
			delete(r.nodes, id)
		}
	}
	r.send(&message{})
}

func (r *Remote) send(m *message) {
	m.Run = r.run
	m.Number = r.number
	data, err := json.Marshal(m)
	if err != nil { // every value of a message can be encoded
		panic(err)
	}
	r.broadcast(data)
}

// report reports the next changes.
func (r *Remote) report() {
	r.mu.Lock()
	list := r.asked && r.listedTo == 0
	r.mu.Unlock()
	if list {
		r.listAll()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.changes) == 0 && !r.first {
		return
	}
	m := message{Reports: true, First: r.first}
	n, size := 0, 0
	for ; n < len(r.changes) && n < reportMax && size < patternBytesMax; n++ {
		m.add(&r.changes[n])
		size += len(r.changes[n].pattern)
	}
	r.taken += uint64(n)
	r.changes = r.changes[n:]
	if len(r.changes) == 0 {
		r.changes = nil
	} else {
		signal(r.wake)
	}
	r.number++
	if r.first {
		r.first = false
		r.listedAt = r.number
	}
	if r.listedTo > 0 && r.taken+1 >= r.listedTo {
		m.Last = true
		r.listedTo = 0
		signal(r.wake) // a node may have asked for a resynchronization in the meantime
	}
	r.send(&m)
}

// listAll queues every local subscription as a change, for a full resynchronization.
func (r *Remote) listAll() {
	r.own.mu.Lock()
	defer r.own.mu.Unlock()
	r.mu.Lock()
	r.asked = false
	r.first = true
	r.mu.Unlock()
	for kind := range kinds {
		for name, subscribers := range r.own.clients[kind] {
			r.note(kind, name, subscribers.count())
		}
	}
	r.mu.Lock()
	for hash, count := range r.mirrors.channels {
		r.changes = append(r.changes, change{hash: hash, count: count, ofMirrors: true})
	}
	for pattern, count := range r.mirrors.patterns {
		r.changes = append(r.changes, change{pattern: pattern, count: count, isPattern: true, ofMirrors: true})
	}
	r.listedTo = r.taken + uint64(len(r.changes)) + 1
	r.mu.Unlock()
}

// awaitAnswers waits for all nodes to acknowledge the last report. A node that times out is skipped until it answers
// again.
func (r *Remote) awaitAnswers(ctx context.Context) {
	timeout := time.After(ackTimeout)
	for late := false; !r.isSettled(late); {
		select {
		case <-r.answered:
		case <-timeout:
			late = true
		case <-ctx.Done():
			return
		}
	}
}

// isSettled reports whether the last report needs no further acknowledgements.
func (r *Remote) isSettled(late bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.nodes {
		if n.acknowledged >= r.number || n.late {
			continue
		}
		if !late {
			return false
		}
		n.late = true
	}
	r.settled = r.taken
	r.settle.Broadcast()
	return true
}

// Nodes returns the other nodes that have sent a heartbeat recently.
func (r *Remote) Nodes() []uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return slices.Sorted(maps.Keys(r.nodes))
}

// Receivers returns how many deliveries a message to a channel causes at other nodes, including those of other shards.
func (r *Remote) Receivers(kind Kind, channel string) (count int) {
	count = r.Subscribers(kind, channel)
	if kind != Channels {
		return count
	}
	r.mu.RLock()
	defer r.mu.RUnlock()
	name := []byte(channel)
	r.eachRemotePattern(func(pattern string, subscribers uint32) {
		if glob.Match([]byte(pattern), name, false) {
			count += int(subscribers)
		}
	})
	return count
}

// Subscribers returns how many clients of other nodes are subscribed to a channel.
func (r *Remote) Subscribers(kind Kind, channel string) (count int) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	hash := hashOf(kind, channel)
	for _, n := range r.nodes {
		count += int(n.clients.channels[hash])
	}
	return count + int(r.mirrorsOf(hash))
}

// Patterns returns the patterns to which clients of other nodes are subscribed.
func (r *Remote) Patterns() (patterns []string) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	r.eachRemotePattern(func(pattern string, _ uint32) { patterns = append(patterns, pattern) })
	slices.Sort(patterns)
	return slices.Compact(patterns)
}

// message is what nodes tell each other about their subscriptions. Each message also serves as a heartbeat.
type message struct {
	Run    uint64 // identifies the process of the sender
	Number uint64 // of its last report

	Reports     bool   `json:",omitempty"` // this message is that report
	First, Last bool   `json:",omitempty"` // it begins, or ends, a full resynchronization
	counts             // of clients
	Mirrors     counts `json:",omitzero"`

	Of           uint64 `json:",omitempty"` // this is an answer to the process with that Run
	Acknowledged uint64 `json:",omitempty"` // the last report received from that process
	Lacks        bool   `json:",omitempty"` // earlier reports are missing
}

// counts encodes changes to a tally.
type counts struct {
	Channels []byte           `json:",omitempty"` // hashes and numbers of subscribers
	Patterns []patternChanged `json:",omitempty"`
}

type patternChanged struct {
	Pattern []byte
	Count   uint32
}

const channelBytes = 8 + 4 // of a channel in counts.Channels

func (m *message) add(c *change) {
	to := &m.counts
	if c.ofMirrors {
		to = &m.Mirrors
	}
	if c.isPattern {
		to.Patterns = append(to.Patterns, patternChanged{[]byte(c.pattern), c.count})
		return
	}
	to.Channels = binary.BigEndian.AppendUint64(to.Channels, c.hash)
	to.Channels = binary.BigEndian.AppendUint32(to.Channels, c.count)
}

// Heard processes another node's broadcast. It skips an undecodable one, which may come from a newer release.
func (r *Remote) Heard(from uint64, data []byte) {
	var m message
	if json.Unmarshal(data, &m) != nil || m.Run == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.nodes[from]
	if n == nil || n.run != m.Run {
		n = &remoteNode{run: m.Run, complete: true, clients: newTally(), mirrors: newTally()}
		r.nodes[from] = n
	}
	n.heard = time.Now()
	if m.Of == r.run {
		n.acknowledged = max(n.acknowledged, m.Acknowledged)
		n.late = false
		if m.Lacks && m.Acknowledged >= r.listedAt { // otherwise a resynchronization is already under way
			r.asked = true
			signal(r.wake)
		}
		signal(r.answered)
	}
	n.take(&m)
	lacks := !n.complete && !n.listing
	if m.Reports || lacks && m.Of == 0 {
		r.acknowledge(&message{Of: n.run, Acknowledged: n.number, Lacks: lacks})
	}
}

// take applies a node's report, and detects gaps in the report numbers.
func (n *remoteNode) take(m *message) {
	next := n.number
	if m.Reports {
		next++
	}
	if m.Number != next {
		n.complete = false
		n.listing = false
	}
	n.number = m.Number
	if m.First && !n.complete {
		n.listing = true
		n.clients = newTally()
		n.mirrors = newTally()
	}
	m.enterInto(n.clients)
	m.Mirrors.enterInto(n.mirrors)
	if m.Last && n.listing {
		n.complete = true
		n.listing = false
	}
}

func (c *counts) enterInto(t tally) {
	for b := c.Channels; len(b) >= channelBytes; b = b[channelBytes:] {
		enter(t.channels, binary.BigEndian.Uint64(b), binary.BigEndian.Uint32(b[8:]))
	}
	for _, p := range c.Patterns {
		enter(t.patterns, string(p.Pattern), p.Count)
	}
}

// tally counts the clients, or the mirrors, that subscribe on one node.
//
// Client counts are summed across nodes. A mirror subscribes on every live voter, so mirror counts use the maximum.
type tally struct {
	channels map[uint64]uint32 // by hash
	patterns map[string]uint32
}

func newTally() tally { return tally{map[uint64]uint32{}, map[string]uint32{}} }

func (t tally) enter(c change) {
	if c.isPattern {
		enter(t.patterns, c.pattern, c.count)
	} else {
		enter(t.channels, c.hash, c.count)
	}
}

func enter[K comparable](counts map[K]uint32, name K, count uint32) {
	if count == 0 {
		delete(counts, name)
	} else {
		counts[name] = count
	}
}

// The callers of the following methods have the lock.

// mirrorTallies yields the mirrors of each node. It omits a node that does not answer, whose mirrors may have
// unsubscribed.
func (r *Remote) mirrorTallies(yield func(tally) bool) {
	if !yield(r.mirrors) {
		return
	}
	for _, n := range r.nodes {
		if !n.late && !yield(n.mirrors) {
			return
		}
	}
}

// mirrorsOf returns the number of mirrors that subscribe to a channel.
func (r *Remote) mirrorsOf(hash uint64) (count uint32) {
	for t := range r.mirrorTallies {
		count = max(count, t.channels[hash])
	}
	return count
}

// eachRemotePattern visits the pattern subscriptions of remote clients and mirrors. It may visit a pattern more than
// once, in which case the counts must be summed.
func (r *Remote) eachRemotePattern(visit func(pattern string, subscribers uint32)) {
	for _, n := range r.nodes {
		for pattern, subscribers := range n.clients.patterns {
			visit(pattern, subscribers)
		}
	}
	mirrors := map[string]uint32{}
	for t := range r.mirrorTallies {
		for pattern, subscribers := range t.patterns {
			mirrors[pattern] = max(mirrors[pattern], subscribers)
		}
	}
	for pattern, subscribers := range mirrors {
		visit(pattern, subscribers)
	}
}

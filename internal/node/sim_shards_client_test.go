package node

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// The keys are in a few adjacent slots, so that each move has keys.
const simFirstSlot, simSlots = 8190, 6

// simTags returns a hash tag for each of these slots.
var simTags = sync.OnceValue(func() (tags [simSlots]string) {
	for i := 0; slices.Contains(tags[:], ""); i++ {
		tag := "{" + strconv.Itoa(i) + "}"
		if k := int(fsm.Slot([]byte(tag))) - simFirstSlot; k >= 0 && k < simSlots {
			tags[k] = tag
		}
	}
	return tags
})

// simNames are the lasting keys of each slot: strings that are set, a counter, and a hash with pages and a counter in a
// field.
var simNames = []string{"a", "b", "c", "d", "n", "h"}

// simClientele is the state of the clients.
type simClientele struct {
	sending  bool
	clients  [6]simShardClient
	keys     []*simKey
	volatile []*simKey
	requests []*simRequest
}

type simShardClient struct {
	request  *simRequest // nil: idle
	waiting  bool        // for a reply
	next     time.Duration
	number   int // of its last ONCE
	changes  int // of its session
	changing bool
	owners   [simSlots + 1]shard.ID // the last is for home keys
}

// simKey is a key with all writes to it.
type simKey struct {
	name   string
	db     int
	slot   uint16 // or slots.Home
	writes []*simRequest
}

// simRequest is a request of a client, which it sends until a shard has executed it or the outcome is unknown.
type simRequest struct {
	porcupine.Operation // Return is math.MaxInt64 until there is a reply
	span                simSpan
	key                 *simKey
	call                fsm.Call
	atomic, once        bool
	repeated            bool // an earlier attempt may have been executed
	void                bool // it has had no effect, or a power failure has undone it

	// The reply came from this shard. It depends on no entry after last, and a write is in an entry after before.
	shard        *simShard
	before, last uint64
}

func (r *simRequest) input() simInput { return r.Input.(simInput) }
func (r *simRequest) answered() bool  { return r.Return != math.MaxInt64 }

// counts reports whether the key holds a counter.
func (k *simKey) counts() bool { return k.name[0] == 'n' || k.name[0] == 'h' }

// read returns the call that reads the key.
func (k *simKey) read() fsm.Call {
	if k.name[0] == 'h' {
		return inDB(k.db, simCall(true, "HGET", k.name, "count"))
	}
	return inDB(k.db, simCall(true, "GET", k.name))
}

func inDB(db int, call fsm.Call) fsm.Call {
	call.DB = db
	return call
}

// fill opens the sessions and creates the keys. Each hash has pages.
func (s *simShards) fill() {
	req := &fsm.Request{Users: fsm.Unchecked}
	for i := range s.clients {
		req.Calls = append(req.Calls, simCall(false, "SESSION", "OPEN", simSessionName(i)))
	}
	for i, tag := range simTags() {
		for _, name := range simNames {
			s.keys = append(s.keys, &simKey{name: name + tag, db: s.rule().Database(), slot: simFirstSlot + uint16(i)})
		}
	}
	s.addHomeKeys()
	for _, k := range s.keys {
		if k.name[0] != 'h' {
			continue
		}
		args := []string{"HSET", k.name}
		for field := range 40 {
			args = append(args, strconv.Itoa(field), strings.Repeat("v", 200))
		}
		req.Calls = append(req.Calls, inDB(k.db, simCall(false, args...)))
	}
	n, ended := s.shard(shard.Home).leader(), false
	n.spawn(func() {
		if err := n.node.requests.Do(req); err != nil {
			s.fail("the first keys: %v", err)
		}
		ended = true
	})
	s.await("the first keys", func() bool { return ended })
	for _, k := range s.keys {
		if k.counts() {
			s.mustRequest(k, "incr")
		} else {
			s.mustRequest(k, "set")
		}
	}
}

// mustRequest lets a client make a request while the others are idle.
func (s *simShards) mustRequest(k *simKey, kind string) {
	s.beginRequest(0, k, kind)
	s.clients[0].next = 0
	s.await("a request for "+k.name, s.clientsIdle)
}

func (s *simShards) clientsIdle() bool {
	return !slices.ContainsFunc(s.clients[:], func(c simShardClient) bool { return c.request != nil })
}

// serveClients lets the clients send what is due.
func (s *simShards) serveClients() {
	for i := range s.clients {
		c := &s.clients[i]
		if c.waiting || s.now < c.next || s.changeSession(i) {
			continue
		}
		if c.request == nil && s.sending {
			s.drawRequest(i)
		}
		if c.request != nil {
			s.attempt(c)
		}
	}
}

// drawRequest begins a request, mostly for a slot that is moving. Most slots keep their size, so that a lost
// write does not show in the sums of the move.
func (s *simShards) drawRequest(client int) {
	if s.drawHomeRequest(client) {
		return
	}
	slot := s.rnd.IntN(simSlots)
	if r := s.shard(shard.Home).newest; r != nil && r.Map.Move != nil && s.chance(0.5) {
		slot = min(max(int(r.Map.Move.Range.First)-simFirstSlot, 0), simSlots-1)
	}
	key, kind := s.keys[slot*len(simNames)+s.rnd.IntN(len(simNames))], "set"
	switch p, varies := s.rnd.IntN(100), slot < simSlots/3; {
	case p < 6 && varies:
		key = &simKey{name: fmt.Sprintf("x%d%s", len(s.volatile), simTags()[slot]), db: key.db, slot: key.slot}
		kind = "setpx"
		s.volatile = append(s.volatile, key)
	case p < 18 && len(s.volatile) > 0:
		key, kind = s.volatile[len(s.volatile)-1-s.rnd.IntN(min(len(s.volatile), 2))], "get"
	case p < 35:
		kind = "get"
	case key.counts():
		kind = "incr"
	case p < 42 && varies:
		kind = "del"
	}
	s.beginRequest(client, key, kind)
}

func (s *simShards) beginRequest(client int, key *simKey, kind string) {
	c, in := &s.clients[client], simInput{kind: kind, key: key.name, value: fmt.Sprintf("v%05d", len(s.requests))}
	r := &simRequest{key: key, span: simSpan{from: s.now}, call: key.read(),
		Operation: porcupine.Operation{ClientId: client, Input: in, Call: s.events, Output: "", Return: math.MaxInt64}}
	c.request, s.requests = r, append(s.requests, r)
	if kind == "get" {
		return
	}
	r.call, key.writes = in.plain().Calls[0], append(key.writes, r)
	if key.name[0] == 'h' {
		r.call = simCall(false, "HINCRBY", key.name, "count", "1")
	}
	switch way := s.rnd.IntN(4); {
	case way == 0:
		r.atomic = true
	case way == 1 && key.name[0] == 'n':
		r.call = simCall(false, "EVAL", "return redis.call('INCR', KEYS[1])", "1", key.name)
		r.call.Script = true
	case kind == "incr":
		c.number++
		r.once = true
		r.call.Args = append(simCall(false, "ONCE", sessionName(client, c.changes), strconv.Itoa(c.number),
			strconv.Itoa(c.number-1)).Args, r.call.Args...)
	}
}

// attempt sends the request of a client to the shard that the client takes for the owner.
func (s *simShards) attempt(c *simShardClient) {
	r, owner := c.request, &c.owners[min(c.request.key.slot-simFirstSlot, simSlots)]
	if *owner == 0 {
		*owner = s.anyShard().id
	}
	h := s.shard(*owner)
	n := h.entry()
	c.next = s.now + s.between(1, 20)
	if n == nil {
		return
	}
	c.waiting, r.before = true, h.index
	n.spawn(func() {
		req := &fsm.Request{Calls: []fsm.Call{inDB(r.key.db, r.call)}, Atomic: r.atomic, Users: fsm.Unchecked}
		err := n.node.requests.Do(req)
		c.waiting = false
		if h.running.waited {
			s.seen["requests held"]++
			if r.key.slot == slots.Home {
				h.fail("client %d: %q has waited for a move", r.ClientId, r.call.Args)
			}
		}
		if !n.up() || n.node.IsClosing() || errors.Is(err, nodeinfo.ErrUncertain) {
			r.repeated = r.once
			if !r.once {
				c.request, r.void = nil, r.call.Read
			}
			return
		}
		reply := nodeinfo.ErrorReply(err)
		if err == nil {
			reply = req.Replies[0]
		}
		h.note("node %d answers client %d: %q: %q", n.id, r.ClientId, r.call.Args, reply.Append(nil, 2))
		if slot, moved := command.MovedSlot(&reply); moved {
			*owner, c.next = h.agents[n.id-1].applied().Owner(slot), s.now+s.between(0, 5)
			s.seen["requests moved"]++
		} else if !reply.IsError() {
			if s.repeatsAnswered(c) {
				return
			}
			r.Output = string(reply.Append(nil, 2))
			r.Return = s.events
			r.span.to = s.now
			r.shard, r.last = h, n.node.state.Machine().Applied().Index
			c.request, c.next = nil, s.now+s.between(1, 100)
			s.seen["requests done"]++
			if r.repeated {
				r.before = 0
				s.seen["repeated ONCE"]++
			}
		} else if !isSimRefusal(reply.Text) && !strings.HasPrefix(reply.Text, "TRYAGAIN") {
			h.fail("client %d: %q was answered with %s", r.ClientId, r.call.Args, reply.Text)
		}
	})
}

// forget takes back the replies that depend on the entries from an index on, which a shard has lost with its power.
func (s *simShards) forget(h *simShard, lost uint64) {
	for _, r := range h.doubted {
		if r.last >= lost {
			r.Output = ""
			r.Return = math.MaxInt64
			r.void = r.call.Read || r.before+1 >= lost
			r.shard = nil
			if !r.call.Read {
				s.seen["lost writes"]++
			}
		}
	}
}

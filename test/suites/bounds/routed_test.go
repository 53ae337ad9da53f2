package bounds

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/router"
)

// routedForm is a way in which a node forwards a call of a plain client to another shard.
type routedForm struct {
	name string
	send func(c *router.Client, call router.Call, take func(...resp.Reply))
	// streamed is the number of replies to a call on one slot that must reach the client, however long they are.
	streamed int64
}

// routedForms begins with the only form that takes calls of any scope.
var routedForms = []routedForm{
	{
		name:     "alone",
		send:     func(c *router.Client, call router.Call, take func(...resp.Reply)) { take(c.Do(call)) },
		streamed: 1,
	},
	{
		name: "in a pipeline",
		send: func(c *router.Client, call router.Call, take func(...resp.Reply)) {
			c.Run([]router.Call{call, call}, func(_ int, reply *resp.Reply) { take(*reply) })
		},
		streamed: 2,
	},
	{
		name:     "in MULTI",
		send:     routedMulti(true),
		streamed: 2,
	},
	{
		name: "in MULTI whose replies are kept",
		send: routedMulti(false),
	},
}

func routedMulti(streamed bool) func(*router.Client, router.Call, func(...resp.Reply)) {
	return func(c *router.Client, call router.Call, take func(...resp.Reply)) {
		replies, whole := c.Exec(router.Transaction{
			Calls:    []router.Call{call, call},
			Streamed: streamed,
		})
		take(append(replies, whole)...)
	}
}

// isRouted reports whether the case also runs through a router, whose memory depends on the reply alone. Small elements
// take long to read, and matter only where the router decodes them: in the replies about many keys.
func (c *testCase) isRouted(s shape) bool {
	return c.amounts[returned] > int64(10*trialShape.count) && (soaks() || c.keys || s.name == "large")
}

// throughRouter checks the memory of a node that forwards the case to another shard.
func (r *run) throughRouter() {
	node := r.value.open(r, tight(r.table.Exec))
	defer node.remove()
	call := router.Call{
		Spec: r.spec,
		Args: r.value.call(node, r.testCase.template, 0),
	}
	scope, _ := call.Scope(nil)
	if scope == router.Anywhere {
		return
	}
	far := &farShard{
		node:    node,
		spec:    r.spec,
		replies: map[[sha256.Size]byte][]byte{},
	}
	r.forward(far, routedForms[0], call, countAllocations) // records the replies
	allowed := routedForms
	if scope != router.BySlot {
		allowed = allowed[:1]
	}
	for _, f := range allowed {
		use, got := r.forward(far, f, call, countAllocations)
		if use.allocated > heapMax() {
			use, got = r.forward(far, f, call, measureHeap)
		}
		figures := fmt.Sprintf("%s, routed %s: heap %d KB, the shard replies %d bytes, the client gets %d",
			r.testCase.template, f.name, use.peak>>10, far.recorded, got)
		switch {
		case use.peak > heapMax():
			r.Errorf("%s: keeps too much memory", figures)
		case scope == router.BySlot && got < f.streamed*far.recorded:
			r.Errorf("%s: loses a reply", figures)
		default:
			r.Log(figures)
		}
	}
}

// forward sends a call through a new router, and returns what that takes and how many bytes the client has got.
func (r *run) forward(
	far *farShard, f routedForm, call router.Call, meter func(int64, func()) heapUse,
) (heapUse, int64) {
	near := &nearShard{
		far:  far,
		room: unitBytes(),
	}
	routing := router.NewClient(near, router.NewPool(context.Background()), near, time.Minute)
	defer near.sessions.Wait()
	defer routing.Close()
	var got int64
	use := meter(heapMax(), func() {
		f.send(routing, call, func(replies ...resp.Reply) { got += drain(r, replies) })
	})
	return use, got
}

// drain consumes replies and returns their size. Like a server, it passes the parts of another shard on as they are.
func drain(t testing.TB, replies []resp.Reply) int64 {
	var c client
	for _, reply := range replies {
		if reply.Kind != resp.Encoded || reply.Stream == nil {
			c.take(t, reply)
			continue
		}
		must(t, reply.Stream.EachPart(func(part []resp.Reply) error {
			c.got += int64(len(part[0].Bytes))
			return nil
		}))
	}
	return c.got
}

// nearShard is the node of the client. It has no slots, and implements router.Shards and router.Host.
type nearShard struct {
	far      *farShard
	room     int64 // for the replies that the router keeps
	sessions sync.WaitGroup
}

var nearView = &shard.View{Record: &shard.Record{
	Self: 2,
	Map: shard.Map{Shards: []shard.Shard{
		{
			ID:    shard.Home,
			Slots: slots.All.Set(),
		},
		{ID: 2},
	}},
}}

func (*nearShard) View() *shard.View             { return nearView }
func (*nearShard) Changed() <-chan struct{}      { return nil }
func (*nearShard) User() router.User             { return router.User{} }
func (*nearShard) Mode() router.Mode             { return 0 }
func (*nearShard) ShownAs() (_, _ string)        { return "", "" }
func (*nearShard) Abandoned() bool               { return false }
func (*nearShard) Invalidate(shard.ID, []string) {}

func (*nearShard) IsDownFor(shard.ID, time.Duration) bool { return false }

func (*nearShard) SplitsKeys() bool { return true }

func (*nearShard) HasLeft() bool { return false }

func (*nearShard) RecoverPop(fsm.PopID) resp.Reply { return resp.ArrayOf() }

// Do answers a call that concerns all shards, such as KEYS.
func (*nearShard) Do([]router.Call) []resp.Reply { return []resp.Reply{resp.NewArray(nil)} }

func (n *nearShard) DoSome(calls []router.Call) []resp.Reply { return n.Do(calls) }

func (n *nearShard) Transact(calls []router.Call) ([]resp.Reply, resp.Reply) {
	return n.Do(calls), resp.Reply{}
}

func (n *nearShard) Reserve(size int64) bool {
	if size > n.room {
		return false
	}
	n.room -= size
	return true
}

func (n *nearShard) ReserveMax() int64 { return n.room }

func (*nearShard) TryOrder(router.Call, shard.ID) bool { return true }
func (*nearShard) Order([]router.Call, ...shard.ID)    {}

func (n *nearShard) Visitor() router.Visit {
	return func(context.Context, shard.ID) (net.Conn, int64, error) {
		const pipelineMax = 4096
		here, there := net.Pipe()
		replies := make(chan []byte, pipelineMax) // a pipe has no buffer, and the router sends before it reads
		n.sessions.Go(func() { n.far.serve(there, replies) })
		n.sessions.Go(func() {
			for reply := range replies {
				_, _ = there.Write(reply) // fails only after the router has left
			}
		})
		return here, 1, nil
	}
}

// farShard has all slots. It executes each call once and then repeats the recorded reply, so that a measurement finds
// the memory of the router alone.
type farShard struct {
	node     *replica
	spec     *command.Spec
	replies  map[[sha256.Size]byte][]byte // by the hash of the call
	recorded int64                        // their size
}

// serve answers the calls of a router until it closes the connection.
func (s *farShard) serve(conn net.Conn, replies chan<- []byte) {
	defer close(replies)
	in := resp.NewReader(conn, valueBytes())
	var queued [][]byte // nil outside of MULTI
	for {
		args, err := in.ReadCommand(nil, func(size int64) ([]byte, error) { return make([]byte, size), nil })
		if err != nil {
			return
		}
		switch control := string(args[0]) == router.Command; {
		case !control && queued == nil:
			replies <- s.replyTo(args)
		case !control:
			queued = append(queued, s.replyTo(args))
			replies <- []byte("+QUEUED\r\n")
		case string(args[1]) == router.VerbSlots:
			replies <- resp.NewBulkString("0-16383").Append(nil, 2)
		case string(args[1]) == router.VerbMulti:
			queued = [][]byte{}
			replies <- []byte("+OK\r\n")
		case string(args[1]) == router.VerbExec:
			replies <- fmt.Appendf(nil, "*%d\r\n", len(queued))
			for _, reply := range queued {
				replies <- reply
			}
			queued = nil
		}
	}
}

func (s *farShard) replyTo(args [][]byte) []byte {
	id := sha256.Sum256(bytes.Join(args, []byte{0}))
	if s.replies[id] == nil {
		reply, err := s.execute(request(false, s.spec.CallOf(0, args)))
		if err != nil {
			reply = resp.NewError("ERR "+err.Error()).Append(nil, 2)
			if !errors.Is(err, errTooLong) {
				s.node.t.Error(err)
			}
		}
		s.replies[id] = reply
		s.recorded += int64(len(reply))
	}
	return s.replies[id]
}

func (s *farShard) execute(req *fsm.Request) (reply []byte, err error) {
	if req.Calls[0].Read {
		_, err = s.node.Read(req, 0)
	} else {
		err = s.node.Apply(s.node.entry(req, true))
	}
	if err != nil {
		return nil, err
	}
	return req.Replies[0].AppendTo(nil, 2, recording{})
}

// recording leaves a reply in one buffer, unless it repeats elements far beyond the size of their value.
type recording struct{}

var errTooLong = errors.New("the reply is too long to record")

func (recording) TakePart(part []byte, _ bool) ([]byte, error) {
	if int64(len(part)) > 4*valueBytes() {
		return nil, errTooLong
	}
	return part, nil
}

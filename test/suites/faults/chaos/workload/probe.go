package workload

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"time"
)

// probeReaders at each node leave one free to read while the other waits for a leader.
const probeReaders = 2

// Probe is a counter with clients at each node of a shard. They act on demand instead of in bursts, and every
// acknowledgement sets off a read at every node, so they notice a state that is stale for only a moment.
type Probe struct {
	counters
	record  record
	env     *environment
	cancel  context.CancelFunc
	running sync.WaitGroup
	key     string
	writers []chan struct{} // wake an idle client of each node
	readers []chan struct{}
	acks    chan *call
}

// StartProbe connects to healthy nodes, of which the first should be the leader. key must be new, and have a hash tag.
func (s *Set) StartProbe(nodes []Node, key string) *Probe {
	p := &Probe{record: record{name: "probe", seed: s.random.Uint64()}, key: key, acks: make(chan *call)}
	p.env, p.cancel = s.env.branch()
	var connecting sync.WaitGroup
	clients := 0
	start := func(count int, node Node, r role) chan struct{} {
		wake := make(chan struct{})
		for range count {
			clients++
			c := newClient(p.env, &p.record, strconv.Itoa(clients), clients)
			c.role = r
			connecting.Go(func() {
				c.connectTo(node)
				p.running.Go(func() { p.serve(c, wake) })
			})
		}
		return wake
	}
	for _, node := range nodes {
		p.writers = append(p.writers, start(1, node, role{step: p.write}))
		p.readers = append(p.readers, start(probeReaders, node, role{step: p.readAnyWay}))
	}
	looped := role{step: p.read, greet: func(c *client) bool { return c.enterLoop(key) }}
	p.readers = append(p.readers, start(1, nodes[0], looped))
	p.writers = append(p.writers, start(1, nodes[0], role{step: p.writeInParts}))
	connecting.Wait()
	return p
}

func (p *Probe) serve(c *client, wake <-chan struct{}) {
	defer c.disconnect()
	for {
		select {
		case <-p.env.ctx.Done():
			return
		case <-wake:
		}
		if c.conn != nil || c.connectTo(c.node) {
			c.conn.Timeout = patience() // a node does not repeat the writes of a client that has left
			c.role.step(c)
		}
	}
}

// offer sends a value on those channels that have a waiting receiver.
func offer[T any](value T, channels ...chan T) {
	for _, ch := range channels {
		select {
		case ch <- value:
		default:
		}
	}
}

func (p *Probe) write(c *client) {
	c.pause(jitter)
	k := c.do("APPEND", p.key, c.env.unique())
	p.noteWrite(k)
	if k.done() {
		offer(struct{}{}, p.readers...)
		offer(k, p.acks)
	}
}

// writeInParts lets faults and another client's write fall between the attempts of one request. It has a counter of its
// own, because more conflicts would make a draft lock the key.
func (p *Probe) writeInParts(c *client) {
	key := p.key + "parts"
	delay := time.Duration(c.random.Int64N(int64(Beat / 2)))
	rivalArgs := command("APPEND", key, c.env.unique())
	changesUsers := c.oneIn(3) // the rest of the pipeline must then be authorized again
	if changesUsers {
		rivalArgs = command("ACL", "SETUSER", "changing", "resetkeys", "~"+c.env.unique())
	}
	parts := &pipeline{client: c}
	parts.increment(key).other(rewrite(key)...).costly(key).increment(key)
	calls, rival := c.race(parts.commands, delay, rivalArgs)
	parts.note(&p.counters, calls)
	if !changesUsers {
		p.noteWrite(rival)
	}
}

func (p *Probe) noteWrite(k *call) {
	p.ops.add(counterOp{call: k, key: k.args[1], token: k.args[2], length: k.reply.number()})
}

func (p *Probe) read(c *client) { p.noteRead(c.do("STRLEN", p.key)) }

func (p *Probe) noteRead(k *call) {
	p.ops.add(counterOp{call: k, key: p.key, length: k.reply.number()})
}

// readAnyWay includes the reads that are linearizable even after READONLY.
func (p *Probe) readAnyWay(c *client) {
	read := command("STRLEN", p.key)
	switch c.random.IntN(6) {
	case 0:
		p.readDespiteReadOnly(c, command("EVAL", "return redis.call('STRLEN', KEYS[1])", "1", p.key))
	case 1:
		p.readDespiteReadOnly(c, command(pick(c.random, "DEL", "LPOP", "PERSIST"), p.key+"absent"), read)
	case 2:
		k := c.exec(read)
		p.ops.add(counterOp{call: k, key: p.key, length: k.reply.at(0).number()})
	default:
		p.read(c)
	}
}

func (p *Probe) readDespiteReadOnly(c *client, commands ...[]string) {
	calls := c.pipeline(slices.Concat([][]string{{"READONLY"}}, commands, [][]string{{"READWRITE"}})...)
	p.noteRead(calls[len(commands)])
	if !calls[len(commands)+1].done() {
		c.disconnect()
	}
}

// Send begins a write and a read at each node, unless earlier ones keep its clients busy.
func (p *Probe) Send() {
	offer(struct{}{}, p.writers...)
	offer(struct{}{}, p.readers...)
}

// WriteAt begins a write at one node, however busy its clients are.
func (p *Probe) WriteAt(node Node) {
	c := newClient(p.env, &p.record, p.env.unique(), 0)
	p.running.Go(func() {
		defer c.disconnect()
		c.connectTo(node)
		p.write(c)
	})
}

// AwaitWrite keeps sending. It returns at the instant at which a new write is acknowledged, or after limit.
func (p *Probe) AwaitWrite(limit time.Duration) {
	for since := now(); time.Since(since.at) < limit; {
		p.Send()
		select {
		case k := <-p.acks:
			if k.begin.seq > since.seq {
				return
			}
		case <-time.After(Beat):
		}
	}
}

// Finish stops the clients, and checks their history against the final value in a healthy cluster.
func (p *Probe) Finish() error {
	p.cancel()
	p.running.Wait()
	c := newClient(p.env.parent, &p.record, "final", 0)
	defer c.disconnect()
	p.record.report(p.finish(c, nil))
	return p.record.err()
}

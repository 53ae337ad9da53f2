package workload

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"redoubt/test/nodetest"
)

const (
	dialTimeout = 300 * time.Millisecond
	// loyalty is how long a client may wait for its node to return. Those that connect during a start get relayed.
	loyalty = 4 * time.Second
	// LoopStreak is enough consecutive plain calls for an event loop to take over a connection.
	LoopStreak = 33
)

// replyTimeouts lie on both sides of the default --request-timeout.
var replyTimeouts = []time.Duration{1500 * time.Millisecond, 3 * time.Second, 6 * time.Second}

var errNotSent = errors.New("not sent")

// A client makes and records calls. It belongs to one goroutine, and never reconnects or retries implicitly.
type client struct {
	env    *environment
	record *record
	name   string
	index  int
	role   role
	random *rand.Rand

	burst     *rand.Rand    // yields the same numbers for all clients of a burst, so that they can pick the same key
	age       time.Duration // of the workload when the burst began
	stepBegan moment

	conn       *conn // nil while disconnected
	conns      int
	node       Node // of the latest connection
	loyalUntil time.Time
	lure       *Node // the latest that it has considered
	second     *client
}

func newClient(env *environment, r *record, name string, index int) *client {
	return &client{
		env:    env,
		record: r,
		name:   r.name + "/" + name,
		index:  index,
		random: rand.New(rand.NewPCG(r.seed, uint64(index))),
	}
}

func command(args ...string) []string { return args }

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func (c *client) oneIn(n int) bool { return c.random.IntN(n) == 0 }

func (c *client) pause(limit time.Duration) {
	c.env.sleep(time.Duration(c.random.Int64N(int64(limit))))
}

// burstPrefix chooses between home keys and spread keys for the whole burst.
func (c *client) burstPrefix() string { return pick(c.burst, c.env.prefixes()...) }

func (c *client) reach(goal string, reached bool) {
	if reached {
		c.record.successes.add(success{goal: goal, seq: c.stepBegan.seq})
	}
}

func (c *client) require(holds bool, what string, evidence ...*call) {
	if !holds {
		c.record.report(violation(what, evidence...))
	}
}

func (c *client) awaitsNode() bool {
	return c.conn == nil && time.Now().Before(c.loyalUntil) && c.env.awaited.Load() == 0
}

func (c *client) followLure() {
	lure := c.env.lure.Load()
	if lure != c.lure && (c.oneIn(6) || c.role.settled && c.oneIn(3)) {
		c.disconnect()
		c.node = *lure
		c.loyalUntil = time.Now().Add(loyalty)
	}
	c.lure = lure
}

// connect makes one attempt to connect, unless the client is connected.
func (c *client) connect() bool {
	if c.conn != nil {
		return true
	}
	if c.awaitsNode() {
		return c.connectTo(c.node)
	}
	nodes := c.env.Nodes()
	for _, n := range nodes {
		c.env.addrs.LoadOrStore(n.Addr, true)
	}
	return len(nodes) > 0 && c.connectTo(pick(c.random, nodes...))
}

func (c *client) connectTo(node Node) bool {
	c.node = node
	dial := c.newCall(command("connect"), now())
	socket, err := nodetest.DialTCP(c.env.ctx, node.Addr, dialTimeout)
	if err != nil {
		if !c.awaitsNode() {
			dial.err = err
			dial.end = now()
			c.record.calls.add(dial)
			c.considerWaiting()
		}
		return false
	}
	c.conns++
	c.loyalUntil = time.Time{}
	c.conn = &conn{Conn: nodetest.NewConn(socket), node: node, proto: 2, proven: dial.begin.at}
	c.conn.release = context.AfterFunc(c.env.ctx, c.conn.Close)
	c.conn.Timeout = pick(c.random, replyTimeouts...)
	if c.env.realTime && c.role.step == nil { // not every call of a setup can be repeated
		c.conn.Timeout = patience()
	}
	if !c.logIn() || c.role.greet != nil && !c.role.greet(c) {
		c.disconnect()
	}
	return c.conn != nil
}

func (c *client) considerWaiting() {
	if c.role.step != nil && (c.oneIn(4) || c.role.settled && c.oneIn(2)) {
		c.loyalUntil = time.Now().Add(loyalty)
	}
}

func (c *client) logIn() bool {
	if c.env.Password != "" {
		if c.oneIn(8) {
			c.provoke("NOAUTH", "GET", "secret")
		}
		if !c.do("AUTH", c.env.Password).done() {
			return false
		}
	}
	return !c.role.resp3 && c.oneIn(2) || c.do("HELLO", "3").done()
}

func (c *client) disconnect() {
	if c.conn != nil {
		c.conn.release()
		c.conn.Close()
		c.conn = nil
	}
	if c.second != nil {
		c.second.disconnect()
	}
}

// elsewhere returns a second client for the same goroutine, which it tries to connect to another node.
func (c *client) elsewhere() *client {
	if c.second == nil {
		c.second = &client{env: c.env, record: c.record, name: c.name + "b", index: c.index, random: c.random}
	}
	if c.second.conn != nil && c.second.conn.proven.IsZero() {
		c.second.disconnect()
	}
	if c.second.conn == nil {
		others := filter(c.env.Nodes(), func(n Node) bool { return n != c.node })
		if len(others) == 0 {
			others = []Node{c.node}
		}
		c.second.connectTo(pick(c.random, others...))
	}
	return c.second
}

func (c *client) newCall(args []string, begin moment) *call {
	return &call{
		client:  c.name,
		conn:    c.conns,
		node:    c.node,
		args:    args,
		begin:   begin,
		end:     begin,
		err:     errNotSent,
		outcome: refused,
	}
}

type sendOptions struct {
	blocks       time.Duration // extends the reply timeout
	abandonAfter time.Duration // replaces it
	provoked     string        // the code of an error that counts as success
}

// send writes commands at once, and reads their replies. Without a connection, they count as refused.
func (c *client) send(opts sendOptions, commands ...[]string) (calls []*call) {
	var request []byte
	begin := now()
	for _, args := range commands {
		calls = append(calls, c.newCall(args, begin))
		request = append(request, nodetest.Command(args...)...)
	}
	if c.conn == nil {
		return calls
	}
	proven := c.conn.proven
	timeout := opts.blocks + c.conn.Timeout
	err := cmp.Or(c.conn.SetWriteDeadline(begin.at.Add(timeout)),
		c.conn.SetReadDeadline(begin.at.Add(cmp.Or(opts.abandonAfter, timeout))))
	if err == nil {
		_, err = c.conn.Write(request)
	}
	for i, k := range calls {
		if err == nil {
			k.reply, err = c.receive()
		}
		k.end = now()
		k.err = err
		k.outcome = unknown
		if c.env.stopping.Load().dismissed(k) {
			k.outcome = refused
		}
		k.proven = proven
		k.blocks = opts.blocks
		k.abandoned = opts.abandonAfter > 0 && errors.Is(err, os.ErrDeadlineExceeded)
		if errors.Is(err, errMalformed) || err == nil && !c.conn.judge(k, opts.provoked) {
			k.outcome = unknown
			c.record.report(violation("illegal reply", calls[:i+1]...))
			err = errors.New("closed after an illegal reply")
		}
		c.record.calls.add(k)
	}
	if err != nil {
		c.disconnect()
		c.considerWaiting()
	}
	return calls
}

// receive returns the next reply, and handles the pushes before it.
func (c *client) receive() (reply, error) {
	for {
		r, err := readReply(c.conn.In)
		if err != nil || !c.conn.isPush(r) {
			return r, err
		}
		push := c.newCall(nil, now())
		push.reply = r
		push.err = nil
		push.outcome = done
		c.record.calls.add(push)
		c.require(c.conn.onPush != nil, "a push that the client has not asked for", push)
		if c.conn.onPush != nil {
			c.conn.onPush(push)
		}
	}
}

func (c *client) pipeline(commands ...[]string) []*call { return c.send(sendOptions{}, commands...) }

func (c *client) do(args ...string) *call { return c.pipeline(args)[0] }

// provoke makes a call that must fail with an error code, unless a fault intervenes.
func (c *client) provoke(code string, args ...string) *call {
	k := c.send(sendOptions{provoked: code}, args)[0]
	c.require(!k.done() || k.reply.code() == code, "want the error "+code, k)
	return k
}

// exec sends a transaction, and returns its EXEC.
func (c *client) exec(commands ...[]string) *call {
	return c.pipeline(slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})...)[len(commands)+1]
}

// insist repeats an idempotent call at random nodes until it succeeds.
func (c *client) insist(args ...string) (*call, error) {
	for deadline := time.Now().Add(patience()); ; {
		c.connect()
		k := c.do(args...)
		if k.done() {
			return k, nil
		}
		c.disconnect()
		if time.Now().After(deadline) || !c.env.sleep(Beat) {
			return nil, violation("a call keeps failing in a healthy cluster", k)
		}
	}
}

func (c *client) insistOnAll(commands ...[]string) error {
	for _, args := range commands {
		if _, err := c.insist(args...); err != nil {
			return err
		}
	}
	return nil
}

// enterLoop makes enough cheap calls for an event loop to serve the next ones.
func (c *client) enterLoop(key string) bool {
	for range LoopStreak {
		if !c.do("EXISTS", key).done() {
			return false
		}
	}
	return true
}

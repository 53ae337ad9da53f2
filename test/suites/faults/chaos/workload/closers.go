package workload

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"redoubt/test/nodetest"
)

// Closers are writers that close their connections without reading a reply. Each has a twin, which has sent the same
// kind of write to the same node just before, and waits. If the twin's write succeeds, only the closed connection could
// keep the node from executing the other.
type Closers struct {
	env     *environment
	record  record
	key     string
	running sync.WaitGroup
	owed    journal[counterOp] // the closers' tokens, with the calls of their twins
	mayDrop bool
}

// NewClosers returns writers of key, which must be new.
func (s *Set) NewClosers(key string) *Closers {
	return &Closers{env: s.env, record: record{name: "closers", seed: s.random.Uint64()}, key: key}
}

// Write begins a write at a node, whose client closes at once.
func (g *Closers) Write(node Node) {
	g.begin(node, 0, command("APPEND", g.key))
}

// WriteHeavily begins a costly write at a node, whose client closes after a while, as one does that times out.
func (g *Closers) WriteHeavily(node Node) {
	g.begin(node, Beat, command("EVAL", heavyScript, "1", g.key))
}

// begin sends the command twice, each time with a new token as its last argument.
func (g *Closers) begin(node Node, linger time.Duration, args []string) {
	twinToken, token := g.env.unique(), g.env.unique()
	g.running.Go(func() {
		twin, closer := newClient(g.env, &g.record, twinToken, 0), newClient(g.env, &g.record, token, 1)
		defer twin.disconnect()
		defer closer.disconnect()
		if !twin.connectTo(node) || !closer.connectTo(node) {
			return
		}
		twin.conn.Timeout = patience()
		isSent := make(chan bool)
		go func() {
			time.Sleep(time.Millisecond)
			_, err := closer.conn.Write(nodetest.Command(slices.Concat(args, command(token))...))
			time.Sleep(linger)
			closer.disconnect()
			isSent <- err == nil
		}()
		k := twin.do(slices.Concat(args, command(twinToken))...)
		if <-isSent && k.done() {
			g.owed.add(counterOp{call: k, token: token})
		}
	})
}

// AllowDrops is for clients that have given up on writes that then waited for a leader. Those must still not run twice.
func (g *Closers) AllowDrops() { g.mayDrop = true }

// Finish checks in a healthy cluster that each write was executed once, if that of its twin was.
func (g *Closers) Finish() error {
	g.running.Wait()
	c := newClient(g.env, &g.record, "final", 0)
	defer c.disconnect()
	deadline := time.Now().Add(patience())
	for owed := g.owed.all(); len(owed) > 0; {
		final, err := c.insist("GET", g.key)
		if err != nil {
			return err
		}
		switch count := strings.Count(final.reply.text, owed[0].token); {
		case count == 1, count == 0 && g.mayDrop:
			owed = owed[1:]
		case count > 1 || time.Now().After(deadline):
			what := fmt.Sprintf("%s of a closed connection has run %d times, unlike its twin", owed[0].token, count)
			return violation(what, owed[0].call, final)
		default:
			time.Sleep(Beat)
		}
	}
	return g.record.err()
}

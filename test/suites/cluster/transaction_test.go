package cluster_test

import (
	"errors"
	"fmt"
	"math/rand"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

// The bank's clients move money between accounts with transactions only, so that the sum of all balances
// never changes.
const (
	accounts = 5
	balance  = 100
	bankSum  = accounts * balance
)

func accountKey(i int) string { return fmt.Sprint("account:", i) }

func accountKeys() (keys []string) {
	for i := range accounts {
		keys = append(keys, accountKey(i))
	}
	return keys
}

// bank counts what its clients do.
type bank struct {
	t         *testing.T
	pause     time.Duration // of each client after each step
	done      atomic.Int64  // acknowledged transfers
	moved     atomic.Int64  // acknowledged transfers with WATCH
	stale     atomic.Int64  // transfers aborted because a watched key had changed
	reads     atomic.Int64
	uncertain atomic.Int64

	mu    sync.Mutex
	tried []*attempt
}

// attempt is a transaction that moves money. It also increments its own key, which shows at the end how often
// the transaction was executed.
type attempt struct {
	token    string
	from, to int
	amount   int
	outcome  string
}

// attempt records a transfer before it is sent.
func (b *bank) attempt(from, to, amount int) *attempt {
	b.mu.Lock()
	defer b.mu.Unlock()
	a := &attempt{token: fmt.Sprint("transfer:", len(b.tried)), from: from, to: to, amount: amount, outcome: "not done"}
	b.tried = append(b.tried, a)
	return a
}

// settle checks the replies to the transfers, and the final balances, against the transfers that were
// executed.
func (b *bank) settle(p *harness.Node) {
	b.t.Helper()
	counts := []string{"MGET"}
	for _, a := range b.tried {
		counts = append(counts, a.token)
	}
	c, err := nodetest.Dial(p.Addr)
	if err != nil {
		b.t.Fatal(err)
	}
	defer c.Close()
	reply, err := c.Transaction(counts, append([]string{"MGET"}, accountKeys()...))
	if err != nil {
		b.t.Fatal(err)
	}
	replies := reply.([]any)
	want := [accounts]int{}
	for i := range want {
		want[i] = balance
	}
	outcomes := map[string]int{}
	for i, a := range b.tried {
		n := replies[0].([]any)[i]
		if n == "1" && a.outcome != "not done" {
			want[a.from] -= a.amount
			want[a.to] += a.amount
		} else if n != nil || a.outcome == "done" {
			b.t.Errorf("%s: the outcome is %q, and it was executed %v times", a.token, a.outcome, n)
		}
		outcomes[a.outcome]++
	}
	if got := fmt.Sprint(replies[1]); got != fmt.Sprint(want) {
		b.t.Errorf("the balances are %s, but the executed transfers make them %v", got, want)
	}
	b.t.Logf("transfers: %v", outcomes)
}

// repeat runs a client's steps on a node until stop and reconnects after each error.
func (b *bank) repeat(
	p *harness.Node, seed int64, stop <-chan struct{}, step func(c *nodetest.Conn, rnd *rand.Rand) error,
) {
	rnd := rand.New(rand.NewSource(seed))
	var c *nodetest.Conn
	defer func() { c.Close() }()
	for !harness.Ended(stop) {
		if c == nil {
			c = harness.DialUntil(p.Addr, stop)
			if c == nil {
				return
			}
		}
		time.Sleep(b.pause)
		if err := step(c, rnd); err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) {
				b.t.Errorf("node %d does not answer", p.ID)
			}
			if harness.Outcome(err) == "unknown" {
				b.uncertain.Add(1)
			}
			c.Close() // also discards an open transaction
			c = nil
		}
	}
}

// transfer moves money without reading first: MULTI alone keeps the sum.
func (b *bank) transfer(c *nodetest.Conn, rnd *rand.Rand) error {
	a := b.attempt(rnd.Intn(accounts), rnd.Intn(accounts), 1+rnd.Intn(9))
	amount := fmt.Sprint(a.amount)
	reply, err := c.Transaction([]string{"DECRBY", accountKey(a.from), amount},
		append([]string{"MGET"}, accountKeys()...),
		[]string{"INCRBY", accountKey(a.to), amount}, append([]string{"MGET"}, accountKeys()...),
		[]string{"INCR", a.token})
	a.outcome = harness.Outcome(err)
	if err != nil {
		return err
	}
	b.done.Add(1)
	replies := reply.([]any)
	b.check("between the writes", replies[1], bankSum-a.amount)
	b.check("after the writes", replies[3], bankSum)
	return nil
}

// move reads two balances and sets both, which is correct only with WATCH.
func (b *bank) move(c *nodetest.Conn, rnd *rand.Rand) error {
	i := rnd.Intn(accounts)
	j := (i + 1 + rnd.Intn(accounts-1)) % accounts
	from, to := accountKey(i), accountKey(j)
	if _, err := c.Do("WATCH", from, to); err != nil {
		return err
	}
	values, err := c.Do("MGET", from, to)
	if err != nil {
		return err
	}
	x, _ := strconv.Atoi(values.([]any)[0].(string))
	y, _ := strconv.Atoi(values.([]any)[1].(string))
	a := b.attempt(i, j, 1)
	reply, err := c.Transaction([]string{"SET", from, fmt.Sprint(x - 1)}, []string{"SET", to, fmt.Sprint(y + 1)},
		append([]string{"MGET"}, accountKeys()...), []string{"INCR", a.token})
	a.outcome = harness.Outcome(err)
	switch {
	case err != nil:
		return err
	case reply == nil:
		a.outcome = "not done"
		b.stale.Add(1)
		return nil
	}
	b.done.Add(1)
	b.moved.Add(1)
	b.check("after a move", reply.([]any)[2], bankSum)
	return nil
}

// look reads all balances, with MGET or in a transaction.
func (b *bank) look(c *nodetest.Conn, rnd *rand.Rand) error {
	mget := append([]string{"MGET"}, accountKeys()...)
	if rnd.Intn(2) == 0 {
		reply, err := c.Do(mget...)
		if err != nil {
			return err
		}
		b.reads.Add(1)
		b.check("MGET", reply, bankSum)
		return nil
	}
	var gets [][]string
	for _, key := range accountKeys() {
		gets = append(gets, []string{"GET", key})
	}
	reply, err := c.Transaction(gets...)
	if err != nil {
		return err
	}
	b.reads.Add(1)
	b.check("GETs of a transaction", reply, bankSum)
	return nil
}

func (b *bank) check(what string, reply any, want int) {
	sum := 0
	values, _ := reply.([]any)
	for _, v := range values {
		text, _ := v.(string)
		n, err := strconv.Atoi(text)
		if err != nil {
			b.t.Errorf("%s: %v", what, reply)
			return
		}
		sum += n
	}
	if sum != want {
		b.t.Errorf("%s: the accounts have %d, not %d: %v", what, sum, want, reply)
	}
}

// run starts three clients on each node. They end when stop is closed.
func (b *bank) run(c harness.Nodes, stop <-chan struct{}) *sync.WaitGroup {
	var wg sync.WaitGroup
	for _, p := range c {
		for i, step := range []func(*nodetest.Conn, *rand.Rand) error{b.transfer, b.move, b.look} {
			wg.Go(func() {
				b.repeat(p, int64(10*p.ID+i), stop, step)
			})
		}
	}
	return &wg
}

// openBank sets the initial balances.
func openBank(t *testing.T, c harness.Nodes) *bank {
	t.Helper()
	set := []string{"MSET"}
	for _, key := range accountKeys() {
		set = append(set, key, fmt.Sprint(balance))
	}
	c.Leader(t).MustDo(set...)
	return &bank{t: t, pause: harness.Pace}
}

// TestLongTransfers moves money through all nodes while leaders are killed and paused.
func TestLongTransfers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := harness.StartCluster(t)
	b := openBank(t, c)
	stop := make(chan struct{})
	clients := b.run(c, stop)
	for round := range 4 {
		harness.AwaitProgress(t, &b.moved, 30)
		harness.AwaitProgress(t, &b.done, 200)
		harness.AwaitProgress(t, &b.reads, 100)
		p := c.Leader(t)
		if round%2 == 0 {
			p.Kill()
			harness.AwaitProgress(t, &b.done, 50)
			p.Start()
			continue
		}
		p.Signal(syscall.SIGSTOP)
		harness.AwaitProgress(t, &b.done, 50) // the other nodes have elected a new leader
		p.Signal(syscall.SIGCONT)
	}
	harness.AwaitProgress(t, &b.moved, 30)
	close(stop)
	clients.Wait()
	for _, p := range c {
		b.check(fmt.Sprintf("node %d in the end", p.ID), p.MustDo(append([]string{"MGET"}, accountKeys()...)...),
			bankSum)
		b.settle(p)
	}
	t.Logf("%d transfers, %d of them with WATCH, %d more stale, %d unknown, %d reads",
		b.done.Load(), b.moved.Load(), b.stale.Load(),
		b.uncertain.Load(), b.reads.Load())
}

// TestWatchAcrossFailover watches keys through the followers, kills the leader, and then executes the
// transactions. A transaction must abort if the next leader has changed its key meanwhile, and must run if
// not.
func TestWatchAcrossFailover(t *testing.T) {
	tier.E2E(t)
	t.Parallel()
	c := harness.StartCluster(t)
	for round := range 3 {
		old := c.Leader(t)
		old.MustDo("MSET", "changed", fmt.Sprint(round), "kept", fmt.Sprint(round))
		var watchers []*nodetest.Conn
		for _, p := range c.Others(old) {
			for _, key := range []string{"changed", "kept"} {
				conn, err := nodetest.Dial(p.Addr)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				if reply, err := conn.Do("WATCH", key, "never"); err != nil || reply != "OK" {
					t.Fatal(reply, err)
				}
				watchers = append(watchers, conn)
			}
		}
		old.Kill()
		nodetest.Eventually(t, "the key is changed through the next leader", func() bool {
			_, err := c.Others(old)[round%2].Do("SET", "changed", fmt.Sprint(round))
			return err == nil
		})
		for i, conn := range watchers {
			reply, err := conn.Transaction([]string{"INCR", "ran"}, []string{"GET", "kept"})
			if unknown := nodetest.ReplyError(""); errors.As(err, &unknown) &&
				strings.HasPrefix(string(unknown), "UNCERTAIN") {
				continue
			}
			if err != nil || (reply == nil) != (i%2 == 0) {
				t.Errorf("round %d: EXEC of watcher %d answers %v, %v", round, i, reply, err)
			}
		}
		old.Start()
		old.AwaitCaughtUp() // or its next watchers could be relayed to the leader that is killed
	}
}

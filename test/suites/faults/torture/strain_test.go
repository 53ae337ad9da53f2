package torture_test

import (
	"fmt"
	"math/rand"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/test/nodetest"
)

// The workload "strained" is a ledger whose requests take several attempts. Large calls copy its groups, and hold their
// keys when transfers get in between. Its transactions arrive in two halves, so that a node may finish its start
// between them.

const (
	strained = "strained"
	// slotList begins with the indexes of a group's keys. The rest makes sorting it large enough to run beside the log.
	slotList = "slots"
	// burnScript costs more than an entry of the log may, so that what follows it there is postponed. It writes,
	// because it would not be logged otherwise.
	burnScript = "redis.call('SET', 'burnt', '') for i = 1, 11000000 do end"
)

// storeSlotList stores slotList.
func (c *cluster) storeSlotList() {
	c.t.Helper()
	call := []string{"EVAL", `redis.call('DEL', KEYS[1])
for i = 0, ARGV[1] - 1 do redis.call('RPUSH', KEYS[1], i) end
for i = 1, 70 do redis.call('RPUSH', KEYS[1], string.rep('x', 65536)) end
return 1`, "1", slotList, strconv.Itoa(slots)}
	nodetest.Eventually(c.t, "the large list is stored", func() bool {
		_, err := c.nodes[0].Do(call...)
		return err == nil
	})
}

// strainedRequest is ledgerRequest, or a copy of the group by a large call.
func strainedRequest(rnd *rand.Rand, key []string, token string) [][]string {
	if rnd.Intn(20) > 0 {
		return ledgerRequest(rnd, key, token)
	}
	made, pattern := "made:"+token, strings.TrimSuffix(key[0], "0")+"*"
	return [][]string{{"SORT", slotList, "ALPHA", "LIMIT", "0", strconv.Itoa(slots), "GET", pattern, "STORE", made},
		{"LRANGE", made, "0", "-1"}, {"DEL", made}}
}

// isCopy reports whether the operation copies its group, which it does not change.
func (op *operation) isCopy() bool { return op.Commands[0][0] == "SORT" }

// explainsCopy reports whether a copy is one of this state.
func (op *operation) explainsCopy(k keys) bool {
	var values []string
	for _, c := range k {
		values = append(values, "$"+c.value)
	}
	return op.Replies[0] == number(slots).text && op.Replies[1] == "["+strings.Join(values, " ")+"]"
}

// send sends the commands of an operation and returns their replies.
func (c *client) send(commands [][]string) ([]string, error) {
	if c.load.name != strained || commands[0][0] != "MULTI" {
		return c.conn.pipeline(commands)
	}
	half := len(commands) / 2
	first, err := c.conn.pipeline(commands[:half])
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(first, notExecuted) {
		c.load.counts.torn.Add(1)
		time.Sleep(time.Duration(1500+c.rnd.Intn(2500)) * time.Millisecond) // perhaps until the node has started
	}
	second, err := c.conn.pipeline(commands[half:])
	return append(first, second...), err
}

// fillEntries has a new client fill entries of the log: before a transfer in a pipeline, and in the middle of a
// transaction.
func (m *nemesis) fillEntries() {
	c := m.all.add(m.random(), m.all.load(strained))
	defer c.hangUp()
	burn := []string{"EVAL", burnScript + " return 0", "0"}
	for i := range 4 {
		group, token := c.nextGroup(i)
		key := groupKeys(group)
		if i%2 == 0 {
			from, to, amount := parties(c.rnd, key)
			c.perform(group, [][]string{burn, transfer(from, to, key, amount, token)})
		} else {
			c.perform(group, slices.Insert(transferInSteps(c.rnd, key, token), 2, burn))
		}
	}
}

// nextGroup returns the group and the token for the n-th request of a client that a fault has added.
func (c *client) nextGroup(n int) (group, token string) {
	return c.load.group((c.load.issued.Add(1) - 1) / groupOps), fmt.Sprintf("%02d-%05d;", c.id, n)
}

// transferInSteps returns a transaction that transfers an amount. A part of it would make or destroy money.
func transferInSteps(rnd *rand.Rand, key []string, token string) [][]string {
	from, to, amount := parties(rnd, key)
	return multi([]string{"INCRBY", from, "-" + amount}, []string{"SET", key[lastTransfer], token},
		[]string{"INCRBY", to, amount},
		[]string{"APPEND", key[journal], token})
}

// isBurn reports whether a call is the script of fillEntries, which changes no key of a group.
func isBurn(args []string) bool { return args[0] == "EVAL" && strings.HasPrefix(args[1], burnScript) }

// slowStart kills all nodes, which then sync slowly. The first one to start takes so long to open its data that its
// clients get sessions meanwhile. The others start later, since it would wait for them to serve its clients.
func (m *nemesis) slowStart() {
	const slowSyncs = "REDOUBT_FAILPOINTS=log-sync-before=delay 40ms"
	for _, n := range m.c.nodes {
		n.Kill()
		n.Env = []string{slowSyncs}
	}
	first, w := m.random(), m.all.load(strained)
	first.Env = []string{slowSyncs + ",open-before=delay 3500ms"}
	first.Launch()
	var visits sync.WaitGroup
	var ended atomic.Bool
	torn := w.counts.torn.Load()
	for range 3 {
		c := m.all.add(first, w)
		nodetest.Eventually(m.c.t, "the node listens", c.connect)
		visits.Go(func() {
			defer ended.Store(true)
			defer c.hangUp()
			group, token := c.nextGroup(0)
			c.perform(group, transferInSteps(c.rnd, groupKeys(group), token))
		})
	}
	nodetest.Eventually(m.c.t, "the node answers", func() bool { return w.counts.torn.Load() > torn || ended.Load() })
	for _, n := range m.c.nodes {
		if n != first {
			n.Launch()
		}
	}
	visits.Wait()
	m.c.awaitAnswers()
	for _, n := range m.c.nodes {
		n.Env = nil
		_, _ = n.DoInTime("DEBUG", "FAILPOINT", "log-sync-before", "off")
	}
}

// countHolds adds the holds that are in the log of the leader. Snapshots take most of them out before they are seen.
func (m *nemesis) countHolds() {
	n := m.c.leader(nil)
	if conn, err := dial(n.Addr); err == nil {
		defer conn.Close()
		log, _ := conn.do("RAFT", "LOG", strconv.Itoa(max(n.status("first"), m.counted+1)),
			strconv.Itoa(n.status("applied")))
		m.holds, m.counted = m.holds+strings.Count(log, "HOLDKEYS"), n.status("applied")
	}
}

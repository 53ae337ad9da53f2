package torture_test

import (
	"errors"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"redoubt/test/nodetest"
)

// A group of the ledger has four keys: two accounts, which exchange amounts; the token of the last transfer, which
// changes with every transfer; and a journal of the tokens of all transfers.
const (
	lastTransfer = 2
	journal      = 3
)

// transferScript moves an amount unless the balance of the paying account is negative. It deletes and recreates that
// account, which must abort transactions that watch it.
const transferScript = `local from = tonumber(redis.call('GET', KEYS[1]) or '0')
if from < 0 then return {from} end
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], from - ARGV[1])
redis.call('INCRBY', KEYS[2], ARGV[1])
redis.call('SET', KEYS[3], ARGV[2])
return {from, redis.call('GET', KEYS[1]), redis.call('APPEND', KEYS[4], ARGV[2])}`

// ledgerRequest returns a transfer or a read of the whole group, or nil to have ledgerSteps called.
func ledgerRequest(rnd *rand.Rand, key []string, token string) [][]string {
	from, to, amount := parties(rnd, key)
	accounts := []string{"MGET", key[0], key[1]}
	switch rnd.Intn(8) {
	case 0, 1:
		return ledgerTotal(key)
	case 2:
		return multi(accounts, []string{"INCRBY", from, "-" + amount}, accounts, []string{"INCRBY", to, amount},
			[]string{"SET", key[lastTransfer], token}, []string{"APPEND", key[journal], token}, accounts)
	case 3:
		return one(transfer(from, to, key, amount, token)...)
	}
	return nil
}

// parties chooses the two accounts and the amount of a transfer at random.
func parties(rnd *rand.Rand, key []string) (from, to, amount string) {
	giver := rnd.Intn(2)
	return key[giver], key[1-giver], strconv.Itoa(1 + rnd.Intn(99))
}

func transfer(from, to string, key []string, amount, token string) []string {
	return []string{"EVAL", transferScript, "4", from, to, key[lastTransfer], key[journal], amount, token}
}

// ledgerTotal reads the whole group in one transaction.
func ledgerTotal(key []string) [][]string {
	return multi([]string{"MGET", key[0], key[1], key[lastTransfer]}, []string{"GET", key[journal]})
}

// multi wraps commands in MULTI and EXEC.
func multi(commands ...[]string) [][]string {
	return slices.Concat(one("MULTI"), commands, one("EXEC"))
}

// ledgerSteps makes a transfer in one of two ways: by a transaction with WATCH, or by a ONCE call that is retried
// until a node replies.
func ledgerSteps(c *client, group string, key []string, token string) {
	from, to, amount := parties(c.rnd, key)
	if c.rnd.Intn(2) == 0 {
		c.once(group, transfer(from, to, key, amount, token))
		return
	}
	seen, ok := c.watch(key)
	if !ok {
		return
	}
	giver := slotOf(from)
	has, n := seen[giver], atoi(amount)
	calls := [][]string{{"DEL", from}, {"INCRBY", to, strconv.Itoa(balance(has))}}
	if c.rnd.Intn(3) > 0 {
		calls = [][]string{
			{"SET", from, strconv.Itoa(balance(has) - n)}, {"SET", to, strconv.Itoa(balance(seen[1-giver]) + n)},
		}
	}
	time.Sleep(time.Duration(c.rnd.Intn(40)) * time.Millisecond) // time for other clients to change the accounts
	c.attempt(&operation{Group: group, Seen: seen[lastTransfer],
		Commands: multi(append(calls, []string{"SET", key[lastTransfer], token},
			[]string{"APPEND", key[journal], token})...)})
}

// balance parses the reply to GET of an account.
func balance(reply string) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(reply, "$"))
	return n
}

// watch watches both accounts and returns the values of the group. It fails if they changed around WATCH.
func (c *client) watch(key []string) (seen []string, ok bool) {
	if !c.connect() {
		return nil, false
	}
	all := append([]string{"MGET"}, key...)
	replies, err := c.conn.pipeline([][]string{all, {"WATCH", key[0], key[1]}, all})
	if err != nil || replies[0] != replies[2] || replies[1] != replyOK {
		c.hangUp() // this also ends the WATCH
		return nil, false
	}
	seen = strings.Fields(strings.Trim(replies[0], "[]"))
	return seen, len(seen) == len(key)
}

func (c *client) sessionName() string { return fmt.Sprintf("client%d", c.id) }

// openSession tries to open the client's session unless it is open, and reports whether it is open now.
func (c *client) openSession() bool {
	if c.session || !c.connect() {
		return c.session
	}
	reply, err := c.conn.do("SESSION", "OPEN", c.sessionName())
	c.session = err == nil && reply == ":0"
	if !c.session {
		c.hangUp()
		if err == nil && !notExecuted(reply) && !uncertain(reply) {
			c.load.counts.wrong.Add(1)
		}
	}
	return c.session
}

// once sends a call by ONCE, to one node after another until one replies. If the nodes execute the call more than
// once, the history is not linearizable.
func (c *client) once(group string, call []string) {
	if !c.openSession() {
		return
	}
	c.number++
	prefix := []string{"ONCE", c.sessionName(), strconv.Itoa(c.number), strconv.Itoa(c.number - 1)}
	op := &operation{Group: group, Commands: one(append(prefix, call...)...)}
	c.begin(op)
	for end := time.Now().Add(nodetest.Patience); time.Now().Before(end); {
		if c.try(op) {
			return
		}
		c.load.counts.retried.Add(1)
		c.switchNode()
		time.Sleep(20 * time.Millisecond)
	}
	c.load.counts.forgotten.Add(1)
	op.Unknown = true
	c.history = append(c.history, op)
}

// try sends a ONCE call and reports whether it got a definite reply.
func (c *client) try(op *operation) bool {
	if !c.connect() {
		return false
	}
	var err error
	op.Replies, err = c.conn.pipeline(op.Commands)
	switch {
	case err != nil:
		if errors.Is(err, os.ErrDeadlineExceeded) {
			c.load.counts.forgotten.Add(1)
		}
		return false
	case uncertain(op.Replies[0]), notExecuted(op.Replies[0]):
		return false
	}
	c.end(op)
	c.recordReply(op)
	return true
}

// switchNode moves the client to the next node.
func (c *client) switchNode() {
	c.hangUp()
	if len(c.nodes) > 0 {
		c.node = c.nodes[(slices.Index(c.nodes, c.node)+1)%len(c.nodes)]
	}
}

// queueRequest pushes a job, takes one, or reads both lists.
func queueRequest(rnd *rand.Rand, key []string, token string) [][]string {
	push := []string{"RPUSH", key[0], token}
	return pick(rnd, one(push...), one(push...), one(push...), one("BLPOP", key[0], "0.05"),
		one("BLPOP", key[0], "0.05"),
		one("BLMOVE", key[0], key[1], "LEFT", "RIGHT", "0.05"), queueAll(key), multi([]string{"LPOP", key[0]}, push))
}

// queueAll reads both lists in one transaction.
func queueAll(key []string) [][]string {
	return multi([]string{"LRANGE", key[0], "0", "-1"}, []string{"LRANGE", key[1], "0", "-1"})
}

package node

import (
	"fmt"
	"strconv"
	"strings"

	"redoubt/internal/redis/resp"
)

// simAccounts is how many accounts the ledger has.
const simAccounts = 3

// simLedger is what the transactions of a simulation work on. Accounts only exchange money, so that their sum
// is always 0. Each has a stamp, which is the token of the last transfer that touched it. A journal has the
// tokens of all transfers. simLedger is also the state of porcupine's model.
type simLedger struct {
	balance [simAccounts]int
	open    [simAccounts]bool // there is a key
	stamp   [simAccounts]string
	journal string
}

// simTransfer describes a transaction of the ledger.
type simTransfer struct {
	from, to, amount int
	seen             simLedger // what WATCH found; without the journal
}

const simJournal = "journal"

func simAccount(i int) string { return "account" + strconv.Itoa(i) }
func simStamp(i int) string   { return "stamp" + strconv.Itoa(i) }

// simAll makes a command on one key of every account.
func simAll(command string, name func(int) string) []string {
	args := []string{command}
	for i := range simAccounts {
		args = append(args, name(i))
	}
	return args
}

// simScript moves an amount if the giver has no debt, and otherwise only reads. It creates the giver's account
// again, which clients that watch the account must notice.
const simScript = `local from = tonumber(redis.call('GET', KEYS[1]) or '0')
if from < 0 then return {from} end
redis.call('DEL', KEYS[1])
redis.call('SET', KEYS[1], from - ARGV[1])
redis.call('INCRBY', KEYS[2], ARGV[1])
redis.call('SET', KEYS[3], ARGV[2])
redis.call('SET', KEYS[4], ARGV[2])
return {from, redis.call('GET', KEYS[1]), redis.call('APPEND', KEYS[5], ARGV[2])}`

// script is the call of simScript.
func (in *simInput) script() []string {
	return []string{"EVAL", simScript, "5", simAccount(in.from), simAccount(in.to), simStamp(in.from), simStamp(in.to),
		simJournal, strconv.Itoa(in.amount), in.value}
}

// marks are the writes that end each transfer.
func (in *simInput) marks() [][]string {
	return [][]string{
		{"SET", simStamp(in.from), in.value}, {"SET", simStamp(in.to), in.value}, {"APPEND", simJournal, in.value},
	}
}

// readLedger parses the replies of simAll for the accounts and the stamps.
func readLedger(balances, stamps *resp.Reply) (l simLedger) {
	for i := range simAccounts {
		b := text(&balances.Elems[i])
		l.balance[i], _ = strconv.Atoi(b)
		l.open[i], l.stamp[i] = b != "", text(&stamps.Elems[i])
	}
	return l
}

// text returns the text of a bulk string.
func text(r *resp.Reply) string { return r.Text + string(r.Bytes) }

// total returns the sum of all accounts.
func (l *simLedger) total() (sum int) {
	for _, b := range l.balance {
		sum += b
	}
	return sum
}

// unchanged reports whether an account is as it was seen. For WATCH, a key that was missing and is missing has
// not changed: see docs/concepts/guarantees.md.
func (l *simLedger) unchanged(seen *simLedger, i int) bool {
	return l.stamp[i] == seen.stamp[i] || !l.open[i] && !seen.open[i]
}

// put gives an account a balance.
func (l *simLedger) put(i, balance int) { l.balance[i], l.open[i] = balance, true }

// balances returns the answer of an MGET of all accounts.
func (l *simLedger) balances() string {
	out := fmt.Sprintf("*%d\r\n", simAccounts)
	for i, b := range l.balance {
		out += simBulk(strconv.Itoa(b), l.open[i])
	}
	return out
}

// stamps returns the answer of an MGET of all stamps.
func (l *simLedger) stamps() string {
	out := fmt.Sprintf("*%d\r\n", simAccounts)
	for _, s := range l.stamp {
		out += simBulk(s, s != "")
	}
	return out
}

func simBulk(s string, exists bool) string {
	if !exists {
		return "$-1\r\n"
	}
	return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s)
}

// mark applies the marks of a transfer, and returns their answers.
func (l *simLedger) mark(in *simInput) string {
	l.stamp[in.from], l.stamp[in.to] = in.value, in.value
	l.journal += in.value
	return fmt.Sprintf("+OK\r\n+OK\r\n:%d\r\n", len(l.journal))
}

// simStale stands for the nil of an EXEC.
const simStale = "*-1\r\n"

// apply does what Redis would do, and returns its answer.
func (l simLedger) apply(in *simInput) (after simLedger, out string) {
	switch {
	case in.watches() && !(l.unchanged(&in.seen, in.from) && l.unchanged(&in.seen, in.to)):
		return l, simStale
	case in.kind == "script" || in.kind == "once":
		return l.applyScript(in)
	}
	from, to := l.balance[in.from], l.balance[in.to]
	switch in.kind {
	case "look":
		return l, l.balances() + l.stamps()
	case "total", "lookagain":
		return l, l.balances() + l.stamps() + simBulk(l.journal, l.journal != "")
	case "copy":
		if l.journal == "" {
			return l, ":0\r\n" + simBulk("", false)
		}
		return l, ":1\r\n" + simBulk(l.journal, true)
	case "move":
		out = l.balances()
		l.put(in.from, from-in.amount)
		out += fmt.Sprintf(":%d\r\n", l.balance[in.from]) + l.balances()
		l.put(in.to, to+in.amount)
		out += fmt.Sprintf(":%d\r\n", l.balance[in.to])
	case "exec":
		l.put(in.from, from-in.amount)
		l.put(in.to, to+in.amount)
		out = "+OK\r\n+OK\r\n"
	case "close":
		out = ":0\r\n"
		if l.open[in.from] {
			out = ":1\r\n"
		}
		l.balance[in.from], l.open[in.from] = 0, false
		l.put(in.to, to+from)
		out += fmt.Sprintf(":%d\r\n", l.balance[in.to])
	}
	out += l.mark(in)
	return l, out + l.balances()
}

func (l simLedger) applyScript(in *simInput) (after simLedger, out string) {
	from, to := l.balance[in.from], l.balance[in.to]
	if from < 0 {
		return l, fmt.Sprintf("*1\r\n:%d\r\n", from)
	}
	l.put(in.from, from-in.amount)
	l.put(in.to, to+in.amount)
	l.mark(in)
	return l, fmt.Sprintf("*3\r\n:%d\r\n%s:%d\r\n", from, simBulk(strconv.Itoa(from-in.amount), true), len(l.journal))
}

// watches reports whether the transaction depends on what was seen before.
func (in *simInput) watches() bool {
	return in.kind == "exec" || in.kind == "close" || in.kind == "lookagain"
}

// checkLedger checks that all transactions that read the whole ledger saw the sum 0.
func (op *simOp) checkLedger() {
	for i := range op.req.Replies {
		args, reply := op.req.Calls[i].Args, &op.req.Replies[i]
		if string(args[0]) != "MGET" || string(args[1]) != simAccount(0) || op.input.kind == "move" && i == 2 {
			continue // the last: in the middle of a transfer
		}
		if l := readLedger(reply, reply); l.total() != 0 {
			op.node.w.fail("client %d: %s: %d were made of nothing: %+v", op.client, op.input.kind, l.total(), l)
		}
	}
}

// checkJournal checks that each acknowledged transfer is in the journal at the end, and that none is there
// twice.
func (w *world) checkJournal() {
	journal, found := map[string]int{}, false
	for _, op := range w.history {
		in := op.Input.(simInput)
		if out := op.Output.(string); in.kind == "total" && out != "" {
			found, journal = true, map[string]int{}
			out = out[strings.LastIndex(strings.TrimSuffix(out, "\r\n"), "\r\n")+2:]
			for _, token := range strings.SplitAfter(strings.TrimSpace(out), ".") {
				journal[token]++
			}
		}
	}
	if !found {
		w.fail("nobody has read the journal")
	}
	for token, times := range journal {
		if times != 1 && token != "" {
			w.fail("the transfer %s was executed %d times", token, times)
		}
	}
	for _, op := range w.history {
		in := op.Input.(simInput)
		out := op.Output.(string)
		if !in.transfers() || out == "" {
			continue
		}
		done := out != simStale && !strings.HasPrefix(out, "*1\r\n")
		if done != (journal[in.value] == 1) {
			w.fail("client %d: %s of %s was answered with %q, and is %d times in the journal",
				op.ClientId, in.kind, in.value, out,
				journal[in.value])
		}
	}
}

// transfers reports whether the request leaves a token in the journal.
func (in *simInput) transfers() bool {
	switch in.kind {
	case "move", "exec", "close", "script", "once":
		return true
	}
	return false
}

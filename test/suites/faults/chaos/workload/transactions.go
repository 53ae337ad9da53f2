package workload

import (
	"crypto/sha1"
	"fmt"
	"slices"
	"strconv"
	"time"
)

// watchTurn is how long WATCH may wait for the transactions before it.
const watchTurn = 500 * time.Millisecond

const (
	transferScript = "return {redis.call('DECRBY', KEYS[1], ARGV[1]), redis.call('INCRBY', KEYS[2], ARGV[1]), " +
		"redis.call('INCR', KEYS[3])}"
	transferLibrary = "#!lua name=bank\nredis.register_function('transfer', function(KEYS, ARGV) " +
		transferScript + " end)"
	auditScript = "return redis.call('MGET', unpack(KEYS))"
)

// transactions moves amounts between two accounts whose sum is zero, and numbers the transfers. A transaction that
// must not run changes only one account, so every later call would notice it.
type transactions struct {
	ops journal[bankOp]
}

// bankOp is a transfer or an audit. Either returns both balances and the number of transfers.
type bankOp struct {
	*call
	bank     bank
	transfer bool
}

func (op bankOp) serial() int { return op.reply.at(2).number() }

// bank names keys of one slot.
type bank struct{ from, to, serial string }

func newBank(prefix string, seed uint64) bank {
	tag := fmt.Sprintf("%s{bank%d}", prefix, seed%100)
	return bank{from: tag + "from", to: tag + "to", serial: tag + "serial"}
}

func (b bank) audit() []string     { return command("MGET", b.from, b.to, b.serial) }
func (b bank) unbalance() []string { return command("INCR", b.from) }

func (b bank) transfer(amount string) [][]string {
	return [][]string{{"DECRBY", b.from, amount}, {"INCRBY", b.to, amount}, {"INCR", b.serial}}
}

func newTransactions() *workload {
	t := &transactions{}
	held := role{step: new(heldWatch).step, settled: true}
	return &workload{
		record: record{name: "transactions"},
		rate:   0.8,
		goals:  []string{"transaction", "script"},
		roles:  []role{{step: t.transact}, {step: t.transact}, {step: t.script}, {step: t.abort}, held},
		setup: func(c *client) error {
			if c.env.SplitTransactions {
				if _, err := c.insist("SHARD", "SPLIT-KEYS", "ON"); err != nil {
					return err
				}
			}
			return c.insistOnAll(
				command("SCRIPT", "LOAD", transferScript), command("FUNCTION", "LOAD", "REPLACE", transferLibrary))
		},
		finish: t.finish,
	}
}

func (t *transactions) transact(c *client) {
	if c.env.SplitTransactions && c.oneIn(2) {
		t.split(c)
	}
	b := newBank(c.burstPrefix(), c.env.Seed)
	var audit *call
	if !c.oneIn(4) {
		calls := c.send(sendOptions{blocks: watchTurn}, command("WATCH", pick(c.random, b.from, b.serial)), b.audit())
		audit = calls[1]
		t.ops.add(bankOp{call: audit, bank: b})
		if !calls[0].done() || !audit.done() {
			c.disconnect()
			return
		}
		c.pause(pick(c.random, jitter, jitter, 6*Beat))
	}
	op := bankOp{call: c.exec(b.transfer(strconv.Itoa(1 + c.random.IntN(9)))...), bank: b, transfer: true}
	if op.reply.null() {
		c.require(audit != nil, "a transaction without WATCH had a conflict", op.call)
		return
	}
	t.ops.add(op)
	c.reach("transaction", op.done())
	if op.done() && audit != nil {
		c.require(op.serial() == audit.reply.at(2).number()+1, "WATCH missed a transfer", audit, op.call)
	}
}

// split interleaves transfers and audits at the banks of several slots in one transaction. The share of each bank is
// checked as a transaction of its own.
func (t *transactions) split(c *client) {
	const banks, steps = 4, 3
	var ops [banks]bankOp
	commands := make([][]string, banks*steps)
	for i := range ops {
		b := newBank(SpreadPrefix, c.env.Seed+uint64(i))
		ops[i] = bankOp{bank: b, transfer: !c.oneIn(3)}
		for step, args := range b.transfer("3") {
			if !ops[i].transfer {
				args = command("GET", args[1])
			}
			commands[step*banks+i] = args
		}
	}
	k := c.exec(commands...)
	for i, op := range ops {
		share := *k
		if k.reply.is("*") {
			first := k.reply.at(i)
			share.reply.elems = []reply{first, k.reply.at(banks + i), k.reply.at(2*banks + i)}
			share.outcome, _ = classify(commands[i], first)
			c.require(!slices.ContainsFunc(share.reply.elems, func(r reply) bool { return r.code() != first.code() }),
				"the calls on one slot have different outcomes", k)
		}
		op.call = &share
		t.ops.add(op)
	}
}

func (t *transactions) script(c *client) {
	b := newBank(c.burstPrefix(), c.env.Seed)
	args := pick(c.random,
		command("EVAL", transferScript+" -- sent in full"),
		command("EVALSHA", fmt.Sprintf("%x", sha1.Sum([]byte(transferScript)))),
		command("FCALL", "transfer"),
		command("EVAL_RO", auditScript))
	k := c.do(append(args, "3", b.from, b.to, b.serial, "5")...)
	t.ops.add(bankOp{call: k, bank: b, transfer: args[0] != "EVAL_RO"})
	c.reach("script", k.done())
}

// abort makes a transaction that must not run.
func (t *transactions) abort(c *client) {
	b := newBank(c.burstPrefix(), c.env.Seed)
	switch c.random.IntN(7) {
	case 0:
		if !c.pipeline(command("MULTI"), b.unbalance(), command("DISCARD"))[2].done() {
			c.disconnect()
		}
	case 1:
		c.pipeline(command("MULTI"), b.unbalance())
		c.provoke("ERR", "GET")
		c.provoke("EXECABORT", "EXEC")
	case 2:
		c.pipeline(command("MULTI"), b.unbalance())
		c.pause(3 * Beat)
		c.disconnect()
	default:
		t.watchAbsent(c, b)
	}
}

// watchAbsent watches a key that another client creates, and may delete again.
func (t *transactions) watchAbsent(c *client, b bank) {
	key, other := b.serial+c.env.unique(), c.elsewhere()
	watch := c.do("WATCH", key)
	c.pause(pick(c.random, jitter, 4*Beat))
	write := other.do("SET", key, "present")
	if !watch.done() || !write.done() {
		c.disconnect()
		return
	}
	if !c.oneIn(3) {
		other.do("DEL", key)
	}
	if !c.oneIn(3) {
		k := c.exec(b.unbalance())
		c.require(!k.done() || k.reply.null(), "WATCH missed the creation of a key", watch, write, k)
	} else if !c.do("UNWATCH").done() {
		c.disconnect()
	}
	// Either way the watch has ended, so this cannot have a conflict.
	t.ops.add(bankOp{call: c.exec(command("GET", b.from), command("GET", b.to), command("GET", b.serial)), bank: b})
}

// heldWatch keeps a WATCH open from each step to the next, so that every fault meets one. Another client changes the
// key at the start or at the end of that time.
type heldWatch struct {
	key          string
	watch, write *call
}

func (h *heldWatch) step(c *client) {
	if h.watch != nil && h.watch.conn == c.conns {
		if h.write == nil {
			h.change(c)
		}
		k := c.exec(pick(c.random, command("GET", h.key), command("DEL", h.key)))
		c.require(!h.write.done() || !k.done() || k.reply.null(), "WATCH missed a write", h.watch, h.write, k)
	}
	h.key = fmt.Sprint(c.burstPrefix(), "watched:", c.env.Seed%100)
	h.write = nil
	h.watch = c.send(sendOptions{blocks: watchTurn}, command("WATCH", h.key))[0]
	if !h.watch.done() {
		c.disconnect()
	} else if c.oneIn(2) {
		h.change(c)
	}
}

func (h *heldWatch) change(c *client) {
	commands := [][]string{{"SET", h.key, "present"}, {"DEL", h.key}}
	h.write = c.elsewhere().pipeline(commands[:1+c.random.IntN(2)]...)[0]
}

func (t *transactions) finish(c *client) error {
	for _, ops := range groupBy(t.ops.all(), func(op bankOp) string { return op.bank.serial }) {
		final, err := c.insist(ops[0].bank.audit()...)
		if err != nil {
			return err
		}
		c.record.report(checkBank(append(ops, bankOp{call: final})))
	}
	return nil
}

func checkBank(ops []bankOp) error {
	answered := filter(ops, bankOp.done)
	for i, op := range answered {
		if len(op.reply.elems) != 3 || op.reply.at(0).number()+op.reply.at(1).number() != 0 {
			return violation("want two balances that cancel out", answered[max(i-1, 0)].call, op.call)
		}
		possible := filter(ops, func(other bankOp) bool { return other.transfer && other.mayAffect(op.call) })
		if op.serial() > len(possible) {
			return violation(fmt.Sprintf("at most %d transfers can have run", len(possible)), op.call)
		}
		missed := slices.IndexFunc(answered, func(other bankOp) bool {
			if other.serial() == op.serial() {
				return other != op && op.transfer && (other.transfer || other.precedes(op.call))
			}
			return other.serial() > op.serial() && other.precedes(op.call)
		})
		if missed >= 0 {
			return violation("a call missed a transfer", answered[missed].call, op.call)
		}
	}
	return nil
}

package workload

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

const (
	registerClients = 4
	// registerLife is the time after which the clients turn to new keys, which keeps each history short.
	registerLife = 5 * time.Second
	// searchSteps bounds the search for a linearization, since no timeout fires while the fake clock stands still.
	searchSteps = 2_000_000
)

// registers checks that strings are linearizable, and that pipelines keep their order on each key.
type registers struct {
	ops journal[registerOp]
}

// registerOp is what a call does to one key. The empty string stands for a missing key.
type registerOp struct {
	*call
	key           string
	process       int
	reads, writes bool
	saw, value    string
	ifEqual       string // the condition of the write, if any
	rank          int    // the position among the done operations of its process
}

func newRegisters() *workload {
	r := &registers{}
	looped := role{step: r.step, settled: true, greet: func(c *client) bool {
		return c.oneIn(3) || c.enterLoop(c.burstPrefix()+"register")
	}}
	return &workload{
		record: record{name: "registers"},
		rate:   2,
		goals:  []string{"read", "write"},
		roles:  slices.Repeat([]role{{step: r.step}, looped}, registerClients/2),
		finish: r.finish,
	}
}

func (r *registers) step(c *client) {
	var keys []string
	for i, prefix := range c.env.prefixes() {
		for n := range 2 + 2*i {
			keys = append(keys, fmt.Sprintf("%sregister:%d:%d:%d", prefix, c.env.Seed%100, c.age/registerLife, n))
		}
	}
	hot := pick(c.burst, keys...)
	switch c.random.IntN(7) {
	case 0:
		var commands [][]string
		for range 3 + c.random.IntN(4) {
			commands = append(commands, r.singleKey(c, pick(c.random, hot, pick(c.random, keys...))))
		}
		r.run(c, commands...)
	case 1:
		if !c.env.SplitKeys {
			keys = keys[:2]
		}
		r.run(c, multiKey(c, keys), multiKey(c, keys))
	case 2, 3:
		reader := c.elsewhere()
		r.run(c, command("SET", hot, registerValue(c)))
		r.run(reader, command("GET", hot))
	case 4:
		writer := c.elsewhere()
		r.run(writer, command("SET", hot, registerValue(c)))
		r.run(c, command("GET", hot))
	case 5:
		r.run(c, command("GET", hot))
	default:
		r.run(c, r.singleKey(c, hot))
	}
}

func registerValue(c *client) string {
	if c.oneIn(16) {
		return strings.Repeat(c.env.unique(), 200+c.random.IntN(800))
	}
	return c.env.unique()
}

func (r *registers) singleKey(c *client, key string) []string {
	switch c.random.IntN(10) {
	case 0:
		return command("GETDEL", key)
	case 1, 2:
		return command("SET", key, registerValue(c))
	case 3, 4:
		return command("SET", key, registerValue(c), "GET")
	case 5:
		for _, op := range slices.Backward(r.ops.all()) {
			if op.key == key && op.saw != "" {
				return command("SET", key, registerValue(c), "GET", "IFEQ", op.saw)
			}
		}
	}
	return command("GET", key)
}

func multiKey(c *client, keys []string) []string {
	args := command(pick(c.random, "MGET", "MGET", "MGET", "MSET", "MSET", "DEL"))
	for _, i := range last(c.random.Perm(len(keys)), 4) {
		args = append(args, keys[i])
		if args[0] == "MSET" {
			args = append(args, registerValue(c))
		}
	}
	return args
}

func (r *registers) run(c *client, commands ...[]string) {
	for _, k := range c.pipeline(commands...) {
		for _, op := range registerOps(k, c.index) {
			r.ops.add(op)
			c.reach("read", op.saw != "")
			c.reach("write", op.writes && k.done())
		}
	}
}

func registerOps(k *call, process int) (ops []registerOp) {
	add := func(op registerOp, seen reply) {
		op.call = k
		op.process = process
		op.reads = op.reads && k.done()
		if op.reads {
			op.saw = seen.text
		}
		ops = append(ops, op)
	}
	switch name, args := k.args[0], k.args[1:]; name {
	case "GET", "GETDEL":
		add(registerOp{key: args[0], reads: true, writes: name == "GETDEL"}, k.reply)
	case "SET":
		op := registerOp{key: args[0], reads: len(args) > 2, writes: true, value: args[1]}
		if i := slices.Index(args, "IFEQ"); i >= 0 {
			op.ifEqual = args[i+1]
		}
		add(op, k.reply)
	case "MSET":
		for pair := range slices.Chunk(args, 2) {
			add(registerOp{key: pair[0], writes: true, value: pair[1]}, reply{})
		}
	case "MGET", "DEL":
		for i, key := range args {
			add(registerOp{key: key, reads: name == "MGET", writes: name == "DEL"}, k.reply.at(i))
		}
	}
	return ops
}

func (r *registers) finish(c *client) error {
	for key, ops := range groupBy(r.ops.all(), func(op registerOp) string { return op.key }) {
		final, err := c.insist("GET", key)
		if err != nil {
			return err
		}
		c.record.report(checkRegister(append(ops, registerOps(final, 0)...), searchSteps))
	}
	return nil
}

type registerState struct {
	value string
	ranks [registerClients]int // of each process's next operation; the calls of a pipeline overlap, but are ordered
}

func (s registerState) apply(op *registerOp) (legal bool, next registerState) {
	if op.done() {
		if op.rank != s.ranks[op.process] || op.reads && op.saw != s.value {
			return false, s
		}
		s.ranks[op.process]++
	}
	if op.writes && (op.ifEqual == "" || op.ifEqual == s.value) {
		s.value = op.value
	}
	return true, s
}

// checkRegister checks the history of one key within a number of steps.
func checkRegister(ops []registerOp, steps int) error {
	var history []porcupine.Operation
	var calls []*call
	var ranks [registerClients]int
	for _, op := range ops {
		calls = append(calls, op.call)
		end := op.end.seq
		observes := func(read registerOp) bool { return read.reads && read.saw == op.value && op.mayAffect(read.call) }
		switch {
		case op.done():
			op.rank = ranks[op.process]
			ranks[op.process]++
		case op.writes && slices.ContainsFunc(ops, observes):
			end = math.MaxInt64
		default: // an unknown write that nobody has seen explains nothing, and would double the search
			continue
		}
		history = append(history, porcupine.Operation{Input: &op, Call: op.begin.seq, Return: end})
	}
	model := porcupine.Model{
		Init: func() any { return registerState{} },
		Step: func(state, input, _ any) (bool, any) {
			steps--
			legal, next := state.(registerState).apply(input.(*registerOp))
			return legal && steps >= 0, next
		},
	}
	switch {
	case porcupine.CheckOperations(model, history):
		return nil
	case steps < 0:
		return violation("the checker gave up on "+ops[0].key, calls...)
	}
	return violation(ops[0].key+" is not linearizable", calls...)
}

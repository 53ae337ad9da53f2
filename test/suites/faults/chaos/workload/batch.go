package workload

import (
	"fmt"

	"redoubt/test/suites/faults/chaos/model"
)

// A batch is a list of commands, with the checks for their replies.
type batch struct {
	state    *model.State // after the commands
	commands [][]string
	checks   []model.Check
}

func (b *batch) add(commands ...[]string) {
	for _, args := range commands {
		b.commands = append(b.commands, args)
		b.checks = append(b.checks, b.state.Apply(args...))
	}
}

// send sends the commands as a pipeline. A key has another type than planned if a write has intervened, or has failed.
func (b *batch) send(c *client) []*call {
	return c.send(sendOptions{provoked: "WRONGTYPE"}, b.commands...)
}

// check checks the reply to one command, which is part of call k.
func (b *batch) check(c *client, i int, r reply, k *call) {
	if err := b.checks[i](r.flatten(nil)); err != nil {
		args := b.commands[i]
		what := fmt.Sprintf("the reply to %.20q differs from the model: %v", args[:min(len(args), 4)], err)
		c.record.report(violation(what, k))
	}
}

// checkPipeline checks the replies up to the first failure, and reports whether there was none.
func (b *batch) checkPipeline(c *client, calls []*call) bool {
	for i, k := range calls {
		if !k.done() {
			return false
		}
		b.check(c, i, k.reply, k)
	}
	return true
}

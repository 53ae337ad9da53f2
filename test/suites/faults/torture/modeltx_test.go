package torture_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// explainMulti is explain for a transaction.
func (op *operation) explainMulti(k keys) (keys, bool) {
	last := len(op.Commands) - 1
	before := k
	var replies []string
	for _, args := range op.Commands[1:last] {
		replies = append(replies, k.execute(args, op).text)
	}
	want := "[" + strings.Join(replies, " ") + "]"
	if op.Seen != "" &&
		(before[lastTransfer].bulk() != op.Seen || slotsMove && !op.Unknown && op.Replies[last] == "(nil)") {
		k, want = before, "(nil)"
	}
	if op.Unknown {
		return k, true
	}
	queued := op.Replies[0] == replyOK &&
		!slices.ContainsFunc(op.Replies[1:last], func(r string) bool { return r != "+QUEUED" })
	return k, queued && op.Replies[last] == want
}

// script has the effect of transferScript.
func (k *keys) script(args []string, op *operation) expected {
	from, to := args[3], args[4]
	has := balance(k[slotOf(from)].bulk())
	if has < 0 {
		return text(fmt.Sprintf("[:%d]", has))
	}
	amount, token := args[7], args[8]
	k.execute([]string{"INCRBY", from, "-" + amount}, op)
	k.execute([]string{"INCRBY", to, amount}, op)
	k.execute([]string{"SET", args[5], token}, op)
	return text(fmt.Sprintf("[:%d %s %s]",
		has, k[slotOf(from)].bulk(), k.execute([]string{"APPEND", args[6], token}, op).text))
}

// lists runs a list command. The value of a list is the text of its elements, each followed by a space.
func (k *keys) lists(args []string) expected {
	c := &k[slotOf(args[1])]
	switch args[0] {
	case "RPUSH":
		return number(c.push(args[2]))
	case "LRANGE":
		if !c.set {
			return text("[]")
		}
		return text("[$" + strings.Join(strings.Fields(c.value), " $") + "]")
	}
	if !c.set {
		return text("(nil)")
	}
	first := c.pop()
	switch args[0] {
	case "BLPOP":
		return text(fmt.Sprintf("[$%s $%s]", args[1], first))
	case "BLMOVE":
		k[slotOf(args[2])].push(first)
	}
	return text("$" + first)
}

func (c *cell) push(element string) (length int) {
	c.set, c.value = true, c.value+element+" "
	return strings.Count(c.value, " ")
}

func (c *cell) pop() (first string) {
	first, c.value, _ = strings.Cut(c.value, " ")
	c.set = c.value != ""
	return first
}

// timedOut reports whether a blocking call timed out. That may happen while the list has an element, if another blocked
// client is due to get it.
func timedOut(args []string, reply string) bool {
	return (args[0] == "BLPOP" || args[0] == "BLMOVE") && reply == "(nil)"
}

func atoi(s string) int {
	n, err := strconv.Atoi(s)
	if err != nil {
		panic(err)
	}
	return n
}

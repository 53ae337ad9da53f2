package workload

import (
	"slices"
	"strings"
	"time"

	"redoubt/test/nodetest"
)

// refusalMemory is how long a router keeps refusing a connection's calls for a shard that it could not reach.
const refusalMemory = time.Second

// conn is a connection, with the state that the server should have for it.
type conn struct {
	*nodetest.Conn
	node      Node
	release   func() bool // detaches it from the context
	onPush    func(*call) // nil if no push is expected
	proven    time.Time
	refusedAt moment

	proto      int
	localReads bool
	inMulti    bool
	queued     int
	doomed     bool // a command of the open transaction was rejected
}

func (c *conn) isPush(r reply) bool {
	kind := r.at(0).text
	if c.proto == 3 {
		return r.is(">") && !strings.HasSuffix(kind, "subscribe")
	}
	return r.is("*") && slices.Contains([]string{"message", "pmessage", "smessage"}, kind)
}

// judge sets the outcome of an answered call, and reports whether the reply is legal in the connection's state. An
// error with the code provoked counts as success.
func (c *conn) judge(k *call, provoked string) (legal bool) {
	name, code := k.args[0], k.reply.code()
	k.outcome, legal = classify(k.args, k.reply)
	switch {
	case code != "" && code == provoked:
		k.outcome, legal = done, true
	case code == "EXECABORT":
		k.outcome, legal = refused, c.doomed
	case code == "MASTERDOWN":
		legal = c.localReads
	case code != "":
		legal = legal && (!strings.HasSuffix(name, "SUBSCRIBE") || strings.Contains(k.reply.text, "shard was removed"))
	case name == "EXEC":
		legal = legal && !c.doomed && (k.reply.null() || len(k.reply.elems) == c.queued)
	case c.inMulti && name != "DISCARD":
		k.outcome, legal = done, k.reply.text == "QUEUED"
	}
	c.advance(k)
	return legal && k.reply.fitsProtocol(c.proto)
}

func (c *conn) advance(k *call) {
	if !k.done() {
		c.refusedAt = k.end
		c.proven = time.Time{}
	} else if k.begin.at.Sub(c.refusedAt.at) > refusalMemory {
		c.proven = k.begin.at
	}
	switch name := k.args[0]; {
	case name == "EXEC" || name == "DISCARD":
		c.inMulti = false
		c.doomed = false
	case c.inMulti:
		c.queued++
		c.doomed = c.doomed || k.reply.is("-")
	case k.reply.is("-"):
	case name == "MULTI":
		c.inMulti = true
		c.queued = 0
	case name == "HELLO":
		c.proto = int(k.args[1][0] - '0')
	case name == "READONLY" || name == "READWRITE":
		c.localReads = name == "READONLY"
	}
}

package fsm

import (
	"fmt"

	"redoubt/internal/gate"
	"redoubt/internal/resp"
)

// Gathered counts the memory of elements that a command needs all at once, for example to sort them. The count must be the
// same on all nodes, so a command adds lengths and constants, never capacities.
type Gathered struct {
	tx           *Txn
	bytes, limit int64
}

// Gather begins a count whose limit is UnitBytes.
func (tx *Txn) Gather() Gathered {
	if tx.write && tx.Version() < gate.GatheredBytes {
		return Gathered{}
	}
	return Gathered{tx: tx, limit: tx.UnitBytes()}
}

// Add counts bytes that the command is about to keep. It ends the call with an error if the count exceeds the limit.
func (g *Gathered) Add(bytes int64) {
	if g.bytes += bytes; g.bytes > g.limit && g.limit > 0 {
		g.tx.refuse(resp.NewError(fmt.Sprintf("ERR this would gather more than %d MB of elements in memory, and was not executed: "+
			"do it in several steps, or give all nodes larger caches (cache-bytes)", g.limit>>20)))
	}
	if g.limit > 0 {
		g.tx.awaitTurn(g.bytes, g.limit)
	}
}

// A read that keeps more than 1/turnShare of the limit in memory is large. It must first acquire the turn, a semaphore
// that admits one large read per node.
const turnShare = 64

// awaitTurn lets large reads run one at a time. The limit applies to a single call, and a node does not have enough memory
// for several calls that reach it. Logged calls run one at a time anyway.
func (tx *Txn) awaitTurn(bytes, limit int64) {
	if bytes <= limit/turnShare || tx.InLog() || tx.replies.hasTurn {
		return
	}
	if tx.detach(); tx.rows.MustRetry() || tx.failed() { // release the read lock first, or the log would wait as well
		panic(cutOff{})
	}
	tx.env.largeRead <- struct{}{}
	tx.replies.hasTurn = true
}

// EndTurn releases the semaphore for large reads, if the command holds it. It is called when a command has ended. From
// then on, the reply is charged to the quota of the request (Request.Room) or to the memory of the calling script.
func (tx *Txn) EndTurn() {
	if tx.replies.hasTurn {
		<-tx.env.largeRead
		tx.replies.hasTurn = false
	}
}

// Holding adds the gathered bytes to the memory of a streamed reply, which retains the elements until it has been sent.
func (g *Gathered) Holding(reply resp.Reply) resp.Reply {
	if reply.Stream != nil {
		reply.Stream.Held += g.bytes
	}
	return reply
}

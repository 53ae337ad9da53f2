package follow

import (
	"context"
	"fmt"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/command/following"
)

const (
	// batchBytes is the size threshold for logging a batch. Reads wait while a batch is applied.
	batchBytes = 512 << 10
	// argBytes is the memory overhead per argument.
	argBytes = 24
	// chunkBytes is how much memory a batch gets at a time for short arguments.
	chunkBytes = 16 << 10
)

// batch holds the steps of one logged call. It must not change once it is logged, because the engine may retain its
// memory.
type batch struct {
	args  [][]byte
	stops []stop
	bytes int
	// mayMigrate is set if any step could belong to a key migration between masters or touch a migrated key.
	mayMigrate bool
}

// stop is a boundary between transactions, at which a logged call may end.
type stop struct {
	offset int64 // the replication offset
	args   int   // the index in batch.args
}

// batcher collects steps, and hands over batches.
type batcher struct {
	batch
	ctx   context.Context
	to    chan<- *batch
	chunk []byte
}

// alloc allocates memory for an argument.
func (b *batcher) alloc(size int) []byte {
	b.bytes += size + 1
	if size > chunkBytes/4 {
		return make([]byte, size)
	}
	if size > len(b.chunk) || b.chunk == nil {
		b.chunk = make([]byte, chunkBytes)
	}
	room := b.chunk[:size:size]
	b.chunk = b.chunk[size:]
	return room
}

// keep returns a copy of arg that belongs to the batch.
func (b *batcher) keep(arg []byte) []byte { return append(b.alloc(len(arg))[:0], arg...) }

// add adds a step, whose arguments then belong to the batch.
func (b *batcher) add(s following.Step) {
	var head [64]byte
	b.args = append(append(b.args, b.keep(s.AppendHead(head[:0]))), s.Args...)
	if !s.Joined {
		b.stops = append(b.stops, stop{s.Offset, len(b.args)})
	}
}

// loss returns the step that records a key or a command that cannot be replicated.
func (b *batcher) loss(what string) following.Step {
	return following.Step{Kind: following.StepLoss, Args: [][]byte{b.keep([]byte(what))}}
}

// dropJoined removes the trailing steps of an incomplete transaction.
func (b *batcher) dropJoined() {
	end := 0
	if n := len(b.stops); n > 0 {
		end = b.stops[n-1].args
	}
	b.args = b.args[:end]
}

// flushFull is flush if the batch is large enough.
func (b *batcher) flushFull() error {
	if b.bytes < batchBytes {
		return nil
	}
	return b.flush()
}

// flush hands over all steps except those of an incomplete transaction. It waits until the previous batch is logged.
func (b *batcher) flush() error {
	b.dropJoined()
	if len(b.args) == 0 {
		return nil
	}
	full := b.batch
	b.batch = batch{args: make([][]byte, 0, len(full.args)*9/8), stops: make([]stop, 0, len(full.stops)*9/8)}
	select {
	case b.to <- &full:
		return nil
	case <-b.ctx.Done():
		return context.Cause(b.ctx)
	}
}

// logBatch logs all steps of a batch. The reply to each call is the offset at which the next call has to begin. That
// holds whether the call has executed all steps, some of them, or none because an earlier attempt did.
func (l *link) logBatch(ctx context.Context, b *batch) error {
	if b.mayMigrate {
		if err := l.checkSlots(ctx); err != nil {
			return err
		}
	}
	for done := 0; done < len(b.args); {
		from := l.applied.Load()
		reply, err := l.log(ctx, func() fsm.Call {
			return following.StepsCall(l.number, l.index, from, b.args[done:])
		})
		if err != nil {
			return err
		}
		at := slices.IndexFunc(b.stops, func(s stop) bool { return s.offset == reply.Int && s.args > done })
		if at < 0 {
			return fmt.Errorf("the cluster is at unexpected offset %d after a batch from %d", reply.Int, from)
		}
		done = b.stops[at].args
		l.applied.Store(reply.Int)
	}
	l.acknowledge()
	return nil
}

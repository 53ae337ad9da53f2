package replica

import (
	"slices"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/system/await"
	"redoubt/internal/system/memory"
	"redoubt/raftnode"
)

// Apply implements raftnode.StateMachine.
func (r *Replica) Apply(entries []raftnode.Entry) error {
	for i := range entries {
		if meta := entries[i].Meta; meta != nil {
			if err := r.dir.RecordPeers(meta); err != nil {
				return err
			}
		}
	}
	converted := r.buffer.convert(entries)
	start := time.Now()
	if len(entries) > 0 {
		r.applying.Store(entries[0].Index)
	}
	m := r.machine.Load() // only Restore replaces the machine, and it runs on this goroutine
	err := m.Apply(converted)
	r.NoteRows(m.TakeGrowth())
	r.applying.Store(0)
	if err == nil {
		err = r.clearStuck()
	}
	took := time.Since(start)
	r.timeApply(took)
	waited := r.LastDiskWait()
	if waited > 0 {
		r.NoteDiskWait(waited)
	}
	r.unflushed.Add(int64(took-waited) + m.TakeWriteWaits()/replayOverlap)
	r.buffer.clear()
	if err == nil {
		err = r.followFsync()
	}
	if m.Memory().Excess > 0 {
		await.Notify(r.overLimit)
	}
	return err
}

// LastDiskWait returns how much of the last Apply was spent waiting for cold rows.
func (r *Replica) LastDiskWait() time.Duration {
	return time.Duration(r.machine.Load().LastDiskWait())
}

// LocalReadTime returns the total time that Apply has spent on reads for this node's clients.
func (r *Replica) LocalReadTime() time.Duration {
	return time.Duration(r.machine.Load().LocalReadTime())
}

// Convert converts Raft entries to state machine entries, for replay.
func Convert(entries []raftnode.Entry) []fsm.Entry { return new(entryBuffer).convert(entries) }

// entryBuffer converts the entries of the Raft group to those of the machine, and reuses its memory.
type entryBuffer struct {
	entries []fsm.Entry
	batches []fsm.Batch
}

// convert returns entries that are valid until clear.
func (b *entryBuffer) convert(entries []raftnode.Entry) []fsm.Entry {
	b.entries, b.batches = b.entries[:0], b.batches[:0]
	n, size := 0, 0
	for _, e := range entries {
		n += len(e.Proposals)
		for _, p := range e.Proposals {
			size += len(p.Payload)
		}
	}
	memory.MakeRoom(size)
	if cap(b.batches) < n {
		b.batches = make([]fsm.Batch, 0, 2*n)
	}
	for _, e := range entries {
		first := len(b.batches)
		for _, p := range e.Proposals {
			batch := fsm.Batch{Payload: p.Payload}
			if p.Local != nil {
				batch.Local = p.Local.Context.(*fsm.Request)
				dropLongPayload(p.Local)
			}
			b.batches = append(b.batches, batch)
		}
		b.entries = append(b.entries, fsm.Entry{
			Position:    fsm.Position{Index: e.Index, Term: e.Term},
			Time:        e.Time,
			Ahead:       e.Ahead,
			Seed:        e.Seed,
			Batches:     slices.Clip(b.batches[first:]),
			Meta:        e.Meta,
			AcceptsLoss: e.AcceptsLoss,
		})
	}
	return b.entries
}

// dropLongPayload frees the proposer's copy of a committed payload before its calls need memory. Short ones are reused.
func dropLongPayload(p *raftnode.Proposal) {
	const long = 1 << 20
	if p.Size() >= long {
		p.Payload = nil
		p.Rest = nil
	}
}

// clear drops the references to payloads and requests.
func (b *entryBuffer) clear() {
	clear(b.entries)
	clear(b.batches)
}

// Progress is how far the running Apply has come. It is zero while no Apply runs.
type Progress struct {
	First uint64 // the index of the first entry that was passed to Apply
	Entry uint64 // the index of the entry that is being executed; 0 while rows are prefetched or written
}

// Progress returns the progress of Apply at this moment.
func (r *Replica) Progress() Progress {
	return Progress{r.applying.Load(), r.Executing()}
}

// Executing is fsm.Machine.Executing. The Raft group uses it to tell a long batch from a stuck entry.
func (r *Replica) Executing() uint64 { return r.machine.Load().Executing() }

// MarkStuck records that an entry is about to be reported as stuck. It returns false if Apply has moved on.
func (r *Replica) MarkStuck(at Progress) bool {
	r.markedStuck.Store(true) // first, so that clearStuck sees it if the next line finds the entry still running
	return r.Progress() == at
}

// clearStuck flushes the state if an entry that was reported as stuck has finished after all. Apply calls it before any
// of the entry's writes are acknowledged. From then on "redoubt skip" rejects the entry, so acting on the stale report
// cannot lose them.
func (r *Replica) clearStuck() error {
	if !r.markedStuck.Load() {
		return nil
	}
	r.markedStuck.Store(false)
	return r.machine.Load().Flush()
}

// IsUpkeep tells the Raft group which proposals hold no writes.
func (*Replica) IsUpkeep(payload []byte) bool { return command.IsUpkeep(payload) }

package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/command"
	"redoubt/internal/node/oneline"
	"redoubt/internal/node/replica"
	"redoubt/internal/redis/resp"
	"redoubt/internal/storage/engine"
	"redoubt/internal/system/memory"
	"redoubt/raftnode"
)

// replayBatch is the number of entries applied at once. It must not exceed the state machine's hash history.
const replayBatch = 1024

// errCommands explains why a replay can fail although the archive is intact.
var errCommands = errors.New("if the cluster belongs to a program with commands of its own, only that program can " +
	"replay its log, with Archive.Restore of package redoubt")

// replayer applies the archived log to the state of a base snapshot.
type replayer struct {
	history  *archive.History
	progress *progress
	machine  *fsm.Machine
	decoder  *raftnode.Decoder
	warming  sync.WaitGroup
	unknown  []byte // a logged command that this binary does not know
	hashes   int    // how many were checked
	checked  archive.Moment
	// dispute is the first hash mismatch since the last match. A corrupt node running release 0.8.0 may have archived
	// wrong hashes, so the replay continues, and a later match overrules the mismatch.
	dispute   error
	overruled int          // the number of overruled disputes
	observe   func() error // if not nil, called after every entry; an error ends the replay
}

// progress counts the bytes of an archive that were processed.
type progress struct {
	report func(done, total int64) // may be nil

	mu          sync.Mutex
	done, total int64
}

func (p *progress) add(bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done += bytes
	if p.report != nil {
		p.report(min(p.done, p.total), p.total)
	}
}

// openBase downloads a base snapshot into dir, which it replaces, verifies it, and returns its replayer.
func openBase(
	ctx context.Context, opts Options, h *archive.History, m archive.Manifest, dir string, p *progress,
) (*replayer, error) {
	if err := opts.FS.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := h.Download(ctx, m, opts.FS, dir, p.add); err != nil {
		return nil, fmt.Errorf("base snapshot %s: %w", m.Name(), err)
	}
	pos, meta, err := fsm.Inspect(opts.FS, dir)
	if err == nil {
		// Check the version first: rows from an unknown cluster version could look like damage.
		if _, err := raftnode.StateVersion(meta); err != nil {
			return nil, fmt.Errorf("base snapshot %s: %w", m.Name(), err)
		}
		err = fsm.Verify(opts.FS, dir)
	}
	if err == nil && pos.Index != m.Index {
		err = fmt.Errorf("its files have the state at index %d", pos.Index)
	}
	if err != nil {
		return nil, fmt.Errorf("base snapshot %s is %w: %w", m.Name(), archive.ErrDamaged, oneline.Error(err))
	}
	r := &replayer{history: h, progress: p, checked: archive.Moment(m.Base)}
	if r.decoder, err = raftnode.NewDecoder(meta); err != nil {
		return nil, err
	}
	return r, r.openState(opts, dir)
}

func (r *replayer) openState(opts Options, dir string) error {
	table, err := command.NewTable(opts.Commands...)
	if err != nil {
		return err
	}
	o, start := opts.Memory, time.Now()
	o.FS = opts.FS
	o.Dir = dir
	o.MustExist = true
	o.Logger = engine.Quiet{}
	o.Prefetcher = table.Prefetches
	o.LongRow = memory.MakeRoom
	o.Clock = func() int64 { return int64(time.Since(start)) }
	o.Exec = func(tx *fsm.Txn, args [][]byte) resp.Reply {
		reply := table.Exec(tx, args)
		if tx.Aborted() && len(args) > 0 && table.Find(args) == nil {
			r.unknown = slices.Clone(args[0])
		}
		return reply
	}
	r.machine, err = fsm.Open(o)
	return err
}

// warm loads the caches in the background, as a node does at startup.
func (r *replayer) warm() {
	r.warming.Go(func() {
		r.machine.WarmCache(unpaced)
		r.machine.WarmInfos(unpaced)
	})
}

// close makes the state durable.
func (r *replayer) close() error {
	defer r.warming.Wait()
	return r.machine.Close()
}

// moment returns the state's current index and time.
func (r *replayer) moment() archive.Moment {
	m := archive.Moment{Index: r.machine.Applied().Index}
	if now, ahead := r.machine.Time(); now != 0 {
		m.Time = time.UnixMilli(now - ahead)
	}
	return m
}

// replay applies the log up to an index, and checks the hashes on the way.
func (r *replayer) replay(ctx context.Context, last uint64) error {
	err := r.advance(ctx, last)
	if r.dispute != nil && (err == nil || archive.IsLoss(err)) {
		return r.dispute
	}
	return err
}

// advance is like replay, but does not fail on an unresolved hash mismatch.
func (r *replayer) advance(ctx context.Context, last uint64) error {
	for chunk, err := range r.history.Read(ctx, r.machine.Applied().Index+1, last) {
		if fork, ok := errors.AsType[*archive.ForkError](err); ok {
			return archive.WithLastGood(err, archive.Moment{Index: fork.Index - 1})
		}
		if archive.IsLoss(err) {
			return archive.WithLastGood(err, r.moment())
		}
		if err == nil {
			err = r.applyChunk(chunk)
		}
		if err != nil {
			return err
		}
		r.progress.add(chunk.Bytes)
	}
	return nil
}

func (r *replayer) applyChunk(chunk archive.Chunk) error {
	batch := replayBatch
	if r.observe != nil {
		batch = 1
	}
	for logged := range slices.Chunk(chunk.Entries, batch) {
		entries, err := r.decoder.Decode(logged)
		if err == nil {
			err = r.machine.Apply(replica.Convert(entries))
		}
		if r.unknown != nil {
			return fmt.Errorf("%s has the command %.48q, which this program lacks: %w",
				chunk.Name, r.unknown, errCommands)
		}
		if err != nil {
			return fmt.Errorf("replay %s: %w", chunk.Name, oneline.Error(err))
		}
		first := entries[0].Index
		last := entries[len(entries)-1].Index
		for _, want := range chunk.Hashes {
			if want.Index >= first && want.Index <= last {
				err := r.check(want, chunk.Name)
				r.dispute = cmp.Or(r.dispute, err)
			}
		}
		if r.observe != nil {
			if err := r.observe(); err != nil {
				return err
			}
		}
	}
	return nil
}

// errDiverged means that replay produced a different state from the cluster's.
var errDiverged = errors.New("the replay does not lead to the state that the cluster had")

// check compares the state hash at a recent entry with the hash stored in the named object.
func (r *replayer) check(want archive.Hash, name string) error {
	if got, _ := r.machine.Hash(want.Index); got != want.Sum {
		return archive.WithLastGood(fmt.Errorf("%w after entry %d, according to %s (%w)",
			errDiverged, want.Index, name, errCommands), r.checked)
	}
	r.hashes++
	if r.dispute != nil {
		r.dispute = nil
		r.overruled++
	}
	r.checked = r.moment()
	if r.checked.Index != want.Index {
		r.checked = archive.Moment{Index: want.Index}
	}
	return nil
}

func unpaced(int64) {}

package dropin

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/interop/redisdata"
	"redoubt/internal/node"
	"redoubt/internal/redis/saving"
	"redoubt/internal/system/failpoint"
	"redoubt/internal/system/lastknown"
	"redoubt/internal/system/memory"
	"redoubt/internal/system/osenv"
)

// slowSave is the duration above which a drain and a save may not fit into the 10 s that docker stop allows.
const slowSave = 4 * time.Second

// store is the saving.Store of a node.
type store struct {
	env         *osenv.Env
	engine      *node.Node
	dir         *redisdata.Dir
	incarnation uint64
	log         *zap.Logger

	saved    atomic.Pointer[baseline]
	changes  lastknown.Value[int64]
	progress atomic.Int64 // when a save last wrote something, in Unix nanoseconds
}

// counts is how far the node's state has advanced. Each write of a key raises the version.
type counts struct{ index, version uint64 }

func (s *store) counts() (c counts) {
	c.index, c.version = s.engine.Published()
	return c
}

// baseline is a state whose keys the files hold. It moves past upkeep, so that each entry is only examined once.
type baseline struct {
	counts
	outdated bool // a write has followed
}

// Changes is part of saving.Store. An entry that only deletes keys counts as one change.
func (s *store) Changes() int64 {
	changes, _ := s.changes.Get(func() int64 {
		saved := s.saved.Load()
		now := s.counts()
		if !saved.outdated {
			if s.engine.LastWrite(saved.index) == saved.index {
				s.saved.CompareAndSwap(saved, &baseline{counts: now})
				return 0
			}
			s.saved.CompareAndSwap(saved, &baseline{counts: saved.counts, outdated: true})
		}
		return int64(max(now.index-saved.index, now.version-saved.version))
	})
	return changes
}

func (s *store) position(c counts) redisdata.Position {
	return redisdata.Position{Incarnation: s.incarnation, Index: c.index}
}

// Save is part of saving.Store.
func (s *store) Save(ctx context.Context, o saving.Options) error {
	begun := time.Now()
	at := s.counts() // first, so that the file has at least these writes
	if o.IfChanged && s.dir.IsCurrent(s.position(at), o.AppendOnly) {
		return nil
	}
	out := &pacedWriter{ctx: ctx, store: s, urgent: o.Urgent, copies: 1, reserve: s.reserve()}
	if o.Dump && o.AppendOnly {
		out.copies++
	}
	kinds := redisdata.Kinds{Dump: o.Dump, AppendOnly: o.AppendOnly}
	err := s.dir.Save(s.position(at), kinds, func(to io.Writer) (redisdata.Content, error) {
		out.to = to
		return s.export(out)
	})
	if err != nil {
		return err
	}
	if o.Dump || s.dir.DumpName == "" { // otherwise it was a rewrite of files that Redis would not load
		s.saved.Store(&baseline{counts: at})
	}
	s.report(out.written, time.Since(begun))
	return nil
}

func (s *store) export(to io.Writer) (redisdata.Content, error) {
	req := &fsm.Request{Calls: []fsm.Call{command.SaveCall(s.dir.Loader())}, Latest: true, Users: fsm.Unchecked}
	if err := s.engine.Do(req); err != nil {
		return redisdata.Content{}, err
	}
	summary, err := command.CopySave(to, req.Replies[0])
	return redisdata.Content(summary), err
}

func (s *store) report(size int64, took time.Duration) {
	fields := []zap.Field{zap.Int64("bytes", size), zap.Duration("took", took)}
	s.log.Info("DB saved on disk", fields...) // scripts wait for this Redis log message
	if took > slowSave {
		s.log.Warn("a save may outlast the 10 s that docker stop allows, which would leave the previous files: "+
			"raise stop_grace_period", fields...)
	}
	if data, limit := s.engine.Memory().DataBytes, memory.Available(); limit > 0 && data > limit {
		s.log.Warn("a rollback needs more memory: Redis could not hold the data here",
			zap.Int64("bytes", data), zap.Int64("memory", limit))
	}
}

func (s *store) reserve() uint64 { return s.engine.BriefStatus().MinFreeDisk }

// checkRoom fails if more bytes would bring the volume close to the reserve. The margin is for the writes that arrive
// before a failed save has removed its files.
func (s *store) checkRoom(bytes int64, reserve uint64) error {
	if free, err := s.env.FreeBytes(s.dir.Dir); err != nil || free >= reserve+reserve/8+uint64(bytes) {
		return nil
	}
	return fmt.Errorf("the new files do not fit above min-free-disk (%s): enlarge the volume, delete old copies in "+
		"redoubt-kept and redoubt-data/set-aside, or lower REDOUBT_MIN_FREE_DISK", humanize.IBytes(reserve))
}

// pacedWriter keeps a save from taking the disk bandwidth and the space that clients' writes need.
type pacedWriter struct {
	ctx     context.Context
	store   *store
	to      io.Writer
	copies  int64 // files that get each byte
	urgent  bool
	reserve uint64 // min-free-disk
	written int64
}

func (w *pacedWriter) Write(b []byte) (int, error) {
	if err := cmp.Or(w.ctx.Err(), failpoint.SaveWrite.Err()); err != nil {
		return 0, err
	}
	size := w.copies * int64(len(b))
	if err := w.store.checkRoom(size, w.reserve); err != nil {
		return 0, err
	}
	if !w.urgent {
		w.store.engine.PaceBulk(size)
	}
	n, err := w.to.Write(b)
	w.written += int64(n)
	w.store.progress.Store(time.Now().UnixNano())
	return n, err
}

package archiver

import (
	"context"
	"io"
	"iter"
	"sync/atomic"

	"redoubt/internal/archive"
	"redoubt/internal/archive/objectstore"
)

// shardStore is the part of the configured location that belongs to the node's shard. A new shard learns its number
// only after the archiver has started.
type shardStore struct {
	location objectstore.Store
	existed  func(dir string) bool // reports whether a directory is known to have held an archive
	current  atomic.Pointer[place]
}

type place struct {
	objectstore.Store
	shard uint32
	dir   string // empty if the store is no directory
}

// moveTo selects the part of a shard, and reports whether that is a change.
func (s *shardStore) moveTo(shard uint32) bool {
	shard = max(shard, 1)
	if old := s.current.Load(); old != nil && old.shard == shard {
		return false
	}
	p := &place{Store: archive.ShardStore(s.location, shard), shard: shard}
	if dir, isDir := p.Store.(objectstore.Dir); isDir {
		p.Store, p.dir = archive.Volume(dir, s.existed(dir.String())), dir.String()
	}
	s.current.Store(p)
	return true
}

func (s *shardStore) String() string { return s.current.Load().String() }

func (s *shardStore) Put(ctx context.Context, name string, r io.Reader, size int64) error {
	return s.current.Load().Put(ctx, name, r, size)
}

func (s *shardStore) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	return s.current.Load().Get(ctx, name)
}

func (s *shardStore) List(ctx context.Context, prefix, after string) iter.Seq2[objectstore.Object, error] {
	return s.current.Load().List(ctx, prefix, after)
}

func (s *shardStore) Delete(ctx context.Context, name string) error {
	return s.current.Load().Delete(ctx, name)
}

func (s *shardStore) Sweep(ctx context.Context, name string) error {
	return s.current.Load().Sweep(ctx, name)
}

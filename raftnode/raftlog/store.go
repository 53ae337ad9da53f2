package raftlog

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2"

	"redoubt/internal/system/await"
)

// store is the Pebble engine of a log. Its commit and set are durable even while the log is synced late.
type store struct {
	db    *pebble.DB
	syncs *walSyncs

	closeMu await.Mutex // excludes metrics and close from each other
	closed  bool
}

// commit makes a batch durable, and with it all earlier writes.
func (s *store) commit(b *pebble.Batch) error {
	s.syncs.urgent.Add(1)
	defer s.syncs.urgent.Add(-1)
	return b.Commit(pebble.Sync)
}

// set is commit for a single row.
func (s *store) set(key, value []byte) error {
	b := s.db.NewBatch()
	defer b.Close()
	return errors.Join(b.Set(key, value, nil), s.commit(b))
}

// get returns a copy of a row's value, or nil if there is no such row.
func (s *store) get(key []byte) ([]byte, error) {
	v, closer, err := s.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return append([]byte{}, v...), closer.Close()
}

// getNumbers decodes the row of a kind. If the row does not exist, the numbers keep their values.
func (s *store) getNumbers(kind byte, what string, into ...*uint64) error {
	v, err := s.get(logKey(kind))
	if err == nil && v != nil && !decodeNumbers(v, into...) {
		return fmt.Errorf("malformed %s", what)
	}
	return err
}

// metrics returns Pebble's metrics, or nil after close.
func (s *store) metrics() *pebble.Metrics {
	s.closeMu.Lock()
	defer s.closeMu.Unlock()
	if s.closed {
		return nil
	}
	return s.db.Metrics()
}

func (s *store) close() error {
	s.closeMu.Lock()
	defer s.closeMu.Unlock()
	s.closed = true
	return s.db.Close()
}

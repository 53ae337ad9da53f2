package engine

import (
	"cmp"
	"io"

	"github.com/cockroachdb/pebble/v2"
)

// Reader is a pebble.Reader that returns a PanicError where Pebble panics. Commands read through it, because a panic
// would unwind through the script interpreter and the functions of embedding applications, which might recover it.
type Reader struct{ r pebble.Reader }

// NewReader returns a Reader of an engine or a snapshot.
func NewReader(r pebble.Reader) Reader { return Reader{r} }

// Get wraps pebble.Reader.Get.
func (r Reader) Get(key []byte) (value []byte, _ io.Closer, err error) {
	defer Catch(&err)
	value, c, err := r.r.Get(key)
	if err != nil {
		return nil, nil, err
	}
	return value, closer{c}, nil
}

type closer struct{ c io.Closer }

func (c closer) Close() (err error) {
	defer Catch(&err)
	return c.c.Close()
}

// NewIter wraps pebble.Reader.NewIter.
func (r Reader) NewIter(options *pebble.IterOptions) (_ *Iterator, err error) {
	defer Catch(&err)
	it, err := r.r.NewIter(options)
	if err != nil {
		return nil, err
	}
	return &Iterator{it: it}, nil
}

// Iterator wraps a pebble.Iterator and makes its first error or panic sticky; Error and Close return it. Pebble clears
// the error on each seek, so a caller that seeks again would mistake unreadable rows for missing ones.
type Iterator struct {
	it  *pebble.Iterator
	err error
}

// moved returns valid, and records the iterator's error if the move failed.
func (i *Iterator) moved(valid bool) bool {
	if !valid {
		i.err = i.it.Error()
	}
	return valid
}

// First moves to the first key.
func (i *Iterator) First() bool {
	defer Catch(&i.err)
	return i.err == nil && i.moved(i.it.First())
}

// Next moves to the next key.
func (i *Iterator) Next() bool {
	defer Catch(&i.err)
	return i.err == nil && i.moved(i.it.Next())
}

// SeekGE moves to the first key that is not before key.
func (i *Iterator) SeekGE(key []byte) bool {
	defer Catch(&i.err)
	return i.err == nil && i.moved(i.it.SeekGE(key))
}

// SeekPrefixGE is SeekGE among the keys with the prefix of key, and uses bloom filters.
func (i *Iterator) SeekPrefixGE(key []byte) bool {
	defer Catch(&i.err)
	return i.err == nil && i.moved(i.it.SeekPrefixGE(key))
}

// Key returns the current key, which is in memory.
func (i *Iterator) Key() []byte { return i.it.Key() }

// ValueAndErr returns the current value, which may require I/O.
func (i *Iterator) ValueAndErr() (value []byte, err error) {
	defer func() {
		if i.err == nil {
			i.err = err
		}
	}()
	defer Catch(&err)
	return i.it.ValueAndErr()
}

// Steps returns the number of forward moves, and the number of stored rows that they stepped over. The latter includes
// deleted and overwritten rows that no compaction has removed yet.
func (i *Iterator) Steps() (moves, passed int64) {
	stats := i.it.Stats()
	moves = int64(stats.ForwardSeekCount[pebble.InterfaceCall] + stats.ForwardStepCount[pebble.InterfaceCall])
	return moves, int64(stats.InternalStats.PointCount)
}

// Error returns the error that ended the iteration early, if any.
func (i *Iterator) Error() error { return i.err }

// Close releases the iterator, and returns the same as Error.
func (i *Iterator) Close() (err error) {
	defer Catch(&err)
	return cmp.Or(i.err, i.it.Close())
}

package objectstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"sync"
)

// Op is a method of Store.
type Op string

// The methods that a Fault can make fail.
const (
	OpPut    Op = "put"
	OpGet    Op = "get"
	OpList   Op = "list"
	OpDelete Op = "delete"
)

// Fault is called before each operation of a Memory. It may block, or use the store. If it returns an error, the
// operation fails with that error, and has no effect unless the error is ErrReplyLost.
type Fault func(op Op, name string) error

// ErrReplyLost simulates a lost reply: the operation takes effect, but the caller sees an error.
var ErrReplyLost = errors.New("the reply of the store was lost")

// Memory is a Store for tests and simulations. It uses no clock and no goroutine. The zero value is an empty store.
type Memory struct {
	mu      sync.Mutex
	objects map[string][]byte
	cold    map[string]bool
	fault   Fault
}

func (m *Memory) String() string { return "memory" }

// SetFault sets the function that injects faults. nil injects none.
func (m *Memory) SetFault(f Fault) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.fault = f
}

// Freeze moves an object to cold storage, until a Put replaces the object.
func (m *Memory) Freeze(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cold == nil {
		m.cold = map[string]bool{}
	}
	m.cold[name] = true
}

// do runs an operation under the lock, unless a fault prevents it.
func (m *Memory) do(ctx context.Context, op Op, name string, effect func()) error {
	m.mu.Lock()
	fault := m.fault
	m.mu.Unlock()
	err := ctx.Err()
	if err == nil && fault != nil {
		err = fault(op, name)
	}
	if err == nil || errors.Is(err, ErrReplyLost) {
		m.mu.Lock()
		defer m.mu.Unlock()
		effect()
	}
	return err
}

// Put implements Store.
func (m *Memory) Put(ctx context.Context, name string, r io.Reader, _ int64) error {
	content, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return m.do(ctx, OpPut, name, func() {
		if m.objects == nil {
			m.objects = map[string][]byte{}
		}
		m.objects[name] = content
		delete(m.cold, name)
	})
}

// Get implements Store.
func (m *Memory) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	var content []byte
	var found, cold bool
	err := m.do(ctx, OpGet, name, func() {
		content, found = m.objects[name]
		cold = m.cold[name]
	})
	if err != nil {
		return nil, 0, err
	}
	if !found {
		return nil, 0, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	if cold {
		return nil, 0, fmt.Errorf("%s: %w", name, ErrCold)
	}
	return io.NopCloser(bytes.NewReader(content)), int64(len(content)), nil
}

// List implements Store.
func (m *Memory) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		var found []Object
		err := m.do(ctx, OpList, prefix, func() {
			for name, content := range m.objects {
				if strings.HasPrefix(name, prefix) && name > after {
					found = append(found, Object{Name: name, Size: int64(len(content)), Cold: m.cold[name]})
				}
			}
		})
		if err != nil {
			yield(Object{}, err)
			return
		}
		slices.SortFunc(found, func(a, b Object) int { return strings.Compare(a.Name, b.Name) })
		for _, o := range found {
			if !yield(o, nil) {
				return
			}
		}
	}
}

// Delete implements Store.
func (m *Memory) Delete(ctx context.Context, name string) error {
	return m.do(ctx, OpDelete, name, func() { delete(m.objects, name) })
}

// Sweep implements Store. A Put leaves nothing behind.
func (m *Memory) Sweep(context.Context, string) error { return nil }

package load

import (
	"context"
	"sync"
)

// stack holds the numbers of the idle connections of a pool, with the one that was used last on top.
type stack struct {
	tokens chan struct{} // one for each number

	mu      sync.Mutex
	numbers []int // needs mu
}

func newStack(conns int) *stack {
	s := &stack{tokens: make(chan struct{}, conns)}
	for conn := range conns {
		s.push(conn)
	}
	return s
}

func (s *stack) push(conn int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.numbers = append(s.numbers, conn)
	s.tokens <- struct{}{}
}

// pop waits until a connection is idle.
func (s *stack) pop(ctx context.Context) (conn int, err error) {
	select {
	case <-s.tokens:
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	top := len(s.numbers) - 1
	conn, s.numbers = s.numbers[top], s.numbers[:top]
	return conn, nil
}

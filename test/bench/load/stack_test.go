package load

import (
	"context"
	"testing"

	"redoubt/test/nodetest"
)

func TestStackReturnsTheLatestConnection(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := newStack(3)
	expect := func(conns ...int) {
		t.Helper()
		for _, want := range conns {
			if got, err := s.pop(ctx); err != nil || got != want {
				t.Fatalf("got %d, %v; want %d", got, err, want)
			}
		}
	}
	expect(2, 1)
	s.push(2)
	s.push(1)
	expect(1, 2, 0)
	cancel()
	if conn, err := s.pop(ctx); err == nil {
		t.Errorf("got the busy connection %d", conn)
	}
}

func TestExhaustedPoolLosesNoRequest(t *testing.T) {
	addr := nodetest.Serve(t, func([]any) string { return "$-1\r\n" })
	l := Load{Addr: addr, Conns: 2, Pooled: true, Rate: 1e9, Requests: 100, Request: Get(Random(5))}
	if result, err := Run(t.Context(), l); err != nil || result.Nils != l.Requests {
		t.Errorf("%d replies, %v", result.Nils, err)
	}
}

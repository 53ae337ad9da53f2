package await

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestBackoff(t *testing.T) {
	var b Backoff
	for _, want := range []time.Duration{2, 4, 8, 10, 10} {
		b.Fail(100, 2, 10)
		if b.Delay != want || b.RetryAt != 100+want {
			t.Fatalf("got %+v, want a delay of %v", b, want)
		}
	}
}

func TestUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, want := range []time.Duration{0, 3 * time.Second} {
			start := time.Now()
			ok := Until(ctx, time.Second, func() bool { return time.Since(start) >= want })
			if !ok || time.Since(start) != want {
				t.Errorf("got %v after %v, want true after %v", ok, time.Since(start), want)
			}
		}
		if Until(ctx, time.Second, func() bool { return false }) {
			t.Error("Until succeeded although the condition never held")
		}
	})
}

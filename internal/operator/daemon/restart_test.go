package daemon

import (
	"testing"
	"time"

	"redoubt/internal/system/await"
)

func TestRestartsSlowDown(t *testing.T) {
	var backoff await.Backoff
	for restarts, step := range []struct{ age, pause time.Duration }{
		{1, 0}, {1, 1}, {1, 3}, {9, 0}, {1, 15}, {1, 15}, {30, 0}, {1, 1},
	} {
		pause := restartPause(&backoff, step.age*time.Second)
		if pause != step.pause*time.Second {
			t.Errorf("after %d restarts, at the age of %d s: a pause of %v", restarts, step.age, pause)
		}
	}
}

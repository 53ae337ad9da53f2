package datadir

import (
	"maps"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestEndpointsServeOnePromptStart(t *testing.T) {
	d, now := &Dir{fs: vfs.NewMem(), root: "/"}, time.Now()
	left := map[string]string{"peer:1": "127.0.0.2:1"}
	for age, want := range map[time.Duration]map[string]string{time.Minute: left, time.Hour: nil} {
		if err := d.LeaveEndpoints(left, now); err != nil {
			t.Fatal(err)
		}
		if got := d.TakeEndpoints(now.Add(age)); !maps.Equal(got, want) {
			t.Errorf("after %v: %v", age, got)
		}
		if got := d.TakeEndpoints(now); got != nil {
			t.Errorf("at the second start: %v", got)
		}
	}
}

package rollout

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestSuccessDoesNotEndWithWaiting(t *testing.T) {
	var out strings.Builder
	r := &Rollout{Out: &out}
	err := r.until(t.Context(), time.Hour, func() error {
		if out.Len() == 0 {
			return errors.New("CLUSTERDOWN")
		}
		return nil
	})
	if err != nil || out.String() != "waiting: CLUSTERDOWN\nthe wait is over\n" {
		t.Errorf("the output is %q: %v", &out, err)
	}
}

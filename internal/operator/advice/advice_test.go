package advice

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/gomodule/redigo/redis"

	"redoubt"
	"redoubt/internal/storage/damage"
	"redoubt/internal/system/fault"
	"redoubt/snapshot"
)

// TestAdviceOfTools: what an import can't read is not the directory of a node.
func TestAdviceOfTools(t *testing.T) {
	for _, err := range []error{syscall.EACCES, damage.Errorf("it is damaged")} {
		if got := Explain(toolError{err}); got != err.Error() || Explain(err) == got {
			t.Errorf("%v: %q", err, got)
		}
	}
}

func TestAdvice(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{syscall.EADDRINUSE, "--listen"},
		{redis.Error("NOAUTH Authentication required."), "REDOUBT_PASSWORD"},
		{damage.Errorf("%w 7: 1.sst: checksum mismatch", fault.ErrApply), "redoubt help damage"},
		{fmt.Errorf("%w 7: damaged log entry payload", fault.ErrApply), "redoubt skip"},
		{fmt.Errorf("open /damaged/NODE: %w", syscall.EACCES), "lacks the permission"},
		{fmt.Errorf("the backup has format 9: %w", fault.ErrNewerCopy), "use the version of redoubt that made it"},
		{fmt.Errorf("header: %w", snapshot.ErrCorrupt), "redoubt backup verify"},
		{stoppedError{errors.New("raft: it has failed")}, "start it again"},
		{stoppedError{&redoubt.CopyError{}}, ""},
		{errors.New("open /apply entry/written by a newer version"), ""},
		{stoppedError{errors.New("open /start here")}, "start it again"},
		{stoppedError{fault.Remedyf("%w: do this", fault.ErrNewerData)}, ""},
		{redis.Error("ERR unknown command"), ""},
	} {
		if got := advise(fmt.Errorf("RAFT NODES: %w", c.err)); !strings.Contains(got, c.want) ||
			c.want == "" && got != "" {
			t.Errorf("%v: %q, want %q in it", c.err, got, c.want)
		}
	}
}

func TestUnreadableKey(t *testing.T) {
	got := Explain(ToolError(&fs.PathError{Op: "open", Path: "/etc/node.key", Err: syscall.EACCES}))
	if !strings.Contains(got, "chown") || strings.Contains(got, "--data-dir") {
		t.Errorf("the advice is %q", got)
	}
}

package compare

import (
	"testing"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/remote"
)

// moduleConn is a server whose keys all have the type of a module, and never expire.
type moduleConn struct {
	redis.Conn
	replies chan any
}

func (c moduleConn) Send(command string, _ ...any) error {
	c.replies <- map[string]any{"TYPE": "TSDB-TYPE", "PTTL": int64(-1)}[command]
	return nil
}

func (c moduleConn) Flush() error          { return nil }
func (c moduleConn) Receive() (any, error) { return <-c.replies, nil }

// TestUnknownTypes checks that keys whose values were not read are counted, whichever check clears them.
func TestUnknownTypes(t *testing.T) {
	c := &comparison{here: newSide(remote.Server{}), there: newSide(remote.Server{})}
	c.here.conns[""], c.there.conns[""] = moduleConn{replies: make(chan any)}, moduleConn{replies: make(chan any)}
	if err := c.firstCheck(t.Context(), []string{"a", "b"}); err != nil || c.Unread != 2 {
		t.Errorf("after the first check, %d keys are unread: %v", c.Unread, err)
	}
	if left, err := c.recheck([]suspect{{key: "c"}}, 0, false); err != nil || left != nil || c.Unread != 3 {
		t.Errorf("after another check, %d keys are unread and %d are left: %v", c.Unread, len(left), err)
	}
}

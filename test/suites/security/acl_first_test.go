//go:build e2e

package security_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

// TestACLFileHoldsFromTheFirstCall makes one call as soon as a new node takes it, which is before the node offers its
// users to the log by itself.
func TestACLFileHoldsFromTheFirstCall(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rights string
		call   []string
		want   string
	}{
		"script": {"-flushall", []string{"EVAL", "return redis.pcall('FLUSHALL')", "0"}, "ERR ACL failure in script"},
		"sort": {"resetkeys ~own:*", []string{"SORT", "own:list", "GET", "*", "STORE", "own:out"},
			"ERR GET option of SORT denied"},
		"new user": {"", []string{"ACL", "SETUSER", "new"}, "OK"},
		"save":     {"", []string{"ACL", "SAVE"}, "OK"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "users.acl")
			if err := os.WriteFile(file, []byte("user default on nopass ~* +@all "+c.rights+"\nuser low on >secret\n"),
				0o600); err != nil {
				t.Fatal(err)
			}
			p := harness.NewNode(t, 1, "--aclfile", file)
			p.Launch()
			var got string
			nodetest.Eventually(t, "the node takes the call", func() bool {
				reply, err := p.Do(c.call...)
				got = fmt.Sprint(reply)
				if err != nil {
					got = err.Error()
				}
				return err == nil || strings.HasPrefix(got, "ERR ")
			})
			if !strings.HasPrefix(got, c.want) {
				t.Errorf("got %s, want %s", got, c.want)
			}
			if text, err := os.ReadFile(file); err != nil || !strings.Contains(string(text), "user low") {
				t.Errorf("the file has %q, %v", text, err)
			}
			if users := fmt.Sprint(p.MustDo("ACL", "USERS")); !strings.Contains(users, "low") {
				t.Errorf("the users are %s", users)
			}
		})
	}
}

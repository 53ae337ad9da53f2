//go:build e2e

package migrate_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
)

// TestImportUnusual imports files that Redis loads, too, but whose keys can't all be written as they are.
func TestImportUnusual(t *testing.T) {
	t.Parallel()
	p := harness.NewNode(t, 1)
	p.Start()
	c := typesConn(t, p.Addr)
	harness.DoAll(t, c, []string{"SELECT", "0"})
	for _, file := range []struct {
		name, flags, body, says string
		ok                      bool
		keys                    int
	}{
		{"expired", "", "\xfd\x01\x00\x00\x00\x00\x01e\x01v", "1 keys that had expired", true, 0},
		{"empty", "", "\x04\x01h\x00\x02\x01s\x00", "2 keys without elements", true, 0},
		{"metadata", "", "\xf7\x05\x02\x02\x05\x03abc\x00\x00\x01m\x01v", "1 pieces of data of modules", true, 1},
		{"module", "", "\x07\x01k\x05\x02\x05\x00\x00\x01a\x01v", `key "k" of database 0 is of type module`, false, 1},
		{"skipped", "--skip-unknown", "\x07\x01k\x05\x02\x05\x00\x00\x01a\x01v",
			`key "k" of database 0 is of type module`, true, 1},
		{"database", "", "\xfe\x10\x00\x01d\x01v", "database 16 (--move-db moves them)", false, 0},
		{"moved", "--move-db=16=0", "\xfe\x10\x00\x01d\x01v", "1 keys written", true, 1},
		{"mixed", "--move-db=16=0", "\x00\x01c\x01v\xfe\x10\x00\x01d\x01v", "would both go to database 0", false, 0},
		{"library", "", "\xf5\x04junk\x00\x01a\x01v", `library "junk" is refused`, false, 1},
		{"damaged", "--skip-unknown", "\x10\x01h\x02xx\x00\x01a\x01v", `key "h" of database 0 is damaged`, false, 1},
		{"nowhere", "--move-db=16=-1", "\xfe\x10\x00\x01d\x01v", "there is no database -1", false, 0},
	} {
		harness.DoAll(t, c, []string{"FLUSHALL"})
		path := filepath.Join(t.TempDir(), file.name)
		if err := os.WriteFile(path, []byte("REDIS0011"+file.body+"\xff"+strings.Repeat("\x00", 8)),
			0o600); err != nil {
			t.Fatal(err)
		}
		args := append([]string{"import", "--addr", p.Addr}, strings.Fields(file.flags)...)
		out, err := harness.Run(append(args, path)...)
		if (err == nil) != file.ok || !strings.Contains(out, file.says) {
			t.Errorf("%s: %v: %s", file.name, err, out)
		}
		if keys, err := c.Do("KEYS", "*"); err != nil || len(keys.([]any)) != file.keys {
			t.Errorf("%s: %v, %v", file.name, keys, err)
		}
	}
}

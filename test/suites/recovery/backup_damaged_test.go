//go:build e2e

package recovery_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
)

// TestBackupOfDamagedTable flips a bit in a table of a running node. Its checksum would be right in a backup, which
// nobody could restore.
func TestBackupOfDamagedTable(t *testing.T) {
	scenario.Run(t, func(t *testing.T) {
		p := harness.NewNode(t, 1)
		p.Start()
		for i := range 8 {
			p.MustDo("SET", fmt.Sprint("large", i), harness.Incompressible(uint64(i), 1<<20))
		}
		p.MustDo("RAFT", "SNAPSHOT") // now they are in tables
		tables, err := filepath.Glob(filepath.Join(p.Dir, "state-1", "*.sst"))
		if err != nil || len(tables) == 0 {
			t.Fatalf("tables %v, %v", tables, err)
		}
		for _, table := range tables {
			info, err := os.Stat(table)
			if err != nil || info.Size() < 1<<20 {
				continue
			}
			f, err := os.OpenFile(table, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			b := make([]byte, 1)
			_, err = f.ReadAt(b, info.Size()/2) // in a value
			b[0] ^= 1
			if err == nil {
				_, err = f.WriteAt(b, info.Size()/2)
			}
			if err = errors.Join(err, f.Close()); err != nil {
				t.Fatal(err)
			}
		}
		file := filepath.Join(t.TempDir(), "backup")
		if out, err := harness.Run("backup", "--addr", p.Addr, "--out", file); err == nil ||
			!strings.Contains(out, "is damaged") {
			t.Errorf("backup of a damaged table: %v, %s", err, out)
		}
		if _, err := os.Stat(file); err == nil {
			t.Error("the failed backup has left a file")
		}
	})
}

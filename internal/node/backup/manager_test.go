package backup

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"redoubt/internal/storage/atomicfile"
	"redoubt/raftnode"
)

// newTestManager returns a manager whose checkpoints have one file, and a function that counts the checkpoints on disk.
func newTestManager() (m *Manager, checkpoints func() int) {
	fs, id := vfs.NewMem(), uint64(0)
	m = NewManager(Env{FS: fs, Dir: "backups", Logger: zap.NewNop(), NewHeader: func() Header {
		id++
		return Header{ID: id}
	},
		Origin: func() Origin { return Origin{} },
		Checkpoint: func(dir string) (raftnode.Position, error) {
			return raftnode.Position{Index: 7}, errors.Join(fs.MkdirAll(dir, 0o700),
				atomicfile.WriteIn(fs, fs.PathJoin(dir, "file"), []byte("data"), func() error { return nil }))
		}})
	return m, func() int {
		synctest.Wait()
		names, _ := fs.List("backups")
		return len(names)
	}
}

func TestReadInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, checkpoints := newTestManager()
		defer m.Close()
		handle := m.Begin().Elems[1].Text
		for _, wrong := range [][2]string{{handle, "1"}, {handle, "-1"}, {handle, "x"}, {"none", "0"}} {
			if !m.Read(wrong[0], wrong[1]).IsError() {
				t.Errorf("READ %v succeeds", wrong)
			}
		}
		if h, err := Check(bytes.NewReader(m.Read(handle, "0").Bytes)); err != nil || h.Index != 7 ||
			checkpoints() != 0 {
			t.Errorf("header %+v, %v, %d checkpoints", h, err, checkpoints())
		}
		if m.End(handle).IsError() || !m.End(handle).IsError() || !m.Read(handle, "0").IsError() {
			t.Error("END does not end the backup once")
		}
	})
}

func TestBackupsAreLimitedAndEnd(t *testing.T) {
	for name, end := range map[string]func(*Manager){
		"idle":   func(*Manager) { time.Sleep(idleTimeout) },
		"EndAll": func(m *Manager) { m.EndAll() },
		"Close":  (*Manager).Close,
	} {
		synctest.Test(t, func(t *testing.T) {
			m, checkpoints := newTestManager()
			defer m.Close()
			for i := range runningMax + 1 {
				if refused := m.Begin().IsError(); refused != (i == runningMax) {
					t.Errorf("%s: backup %d: refused %v", name, i, refused)
				}
			}
			end(m)
			if checkpoints() != 0 {
				t.Errorf("%s: %d checkpoints are left", name, checkpoints())
			}
			if refused := m.Begin().IsError(); refused != (name == "Close") {
				t.Errorf("%s: the next backup: refused %v", name, refused)
			}
		})
	}
}

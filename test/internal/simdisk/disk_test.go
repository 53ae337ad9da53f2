package simdisk

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/internal/storage/atomicfile"
)

const missing = "-"

func value[T any](v T, err error) T {
	must(err)
	return v
}

func expect[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// start returns a disk and a mount, and changes to an empty directory.
func start(t *testing.T, seed uint64) (*Disk, *Mount) {
	t.Chdir(t.TempDir())
	d := New(t.TempDir(), seed)
	m := d.Mount()
	t.Cleanup(d.Forget)
	t.Cleanup(m.Release)
	return d, m
}

func create(m *Mount, name, data string) vfs.File {
	f := value(m.Create(name, walCategory))
	value(f.Write([]byte(data)))
	return f
}

func contents(names ...string) string {
	var all []string
	for _, name := range names {
		data, err := os.ReadFile(name)
		if err != nil {
			data = []byte(missing)
		}
		all = append(all, string(data))
	}
	return strings.Join(all, " ")
}

func TestPowerCutOutcomes(t *testing.T) {
	long := strings.Repeat("x", 2*sectorBytes)
	for name, c := range map[string]struct {
		run  func(m *Mount, a vfs.File)
		want []string // all possible contents of a and b
	}{
		"torn write": {
			run: func(_ *Mount, a vfs.File) {
				value(a.WriteAt([]byte(long), 0))
				value(a.SyncTo(int64(len(long))))
			},
			want: []string{"old -", long[:sectorBytes] + " -", long + " -"},
		},
		"replacement": {
			run:  func(m *Mount, _ vfs.File) { must(errors.Join(create(m, "b", "new").Sync(), m.Rename("b", "a"))) },
			want: []string{"new -", "old -", "old new"},
		},
		"synced name of unsynced data": {
			run: func(m *Mount, _ vfs.File) {
				must(errors.Join(create(m, "b", "new").Close(), m.Rename("b", "a"), atomicfile.SyncDir(m, ".")))
			},
			want: []string{" -", "new -"},
		},
		"removed tree": {
			run: func(m *Mount, _ vfs.File) {
				must(errors.Join(m.Link("a", "b"), m.MkdirAll("d", 0o700), m.Rename("a", "d/a"), m.RemoveAll("d")))
			},
			want: []string{"- old", "old -", "old old"},
		},
		"foreign changes": {
			run: func(m *Mount, a vfs.File) {
				value(a.Write([]byte("er")))
				must(errors.Join(create(m, "b", "new").Close(), os.Remove("b")))
				must(errors.Join(os.WriteFile("a", []byte("alien"), 0o600), os.WriteFile("b", []byte("new"), 0o600)))
			},
			want: []string{"alien new"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			seen := map[string]bool{}
			for seed := range uint64(32) {
				d, m := start(t, seed)
				a := create(m, "a", "old")
				must(errors.Join(a.Sync(), atomicfile.SyncDir(m, ".")))
				c.run(m, a)
				m.Release()
				d.CutPower()
				seen[contents("a", "b")] = true
				expect(t, "pinned inodes", len(d.journal.inodes), 0)
			}
			expect(t, "outcomes", strings.Join(slices.Sorted(maps.Keys(seen)), "|"), strings.Join(c.want, "|"))
		})
	}
}

func TestDetachIsolatesTheProcess(t *testing.T) {
	_, next := start(t, 0)
	d, m := start(t, 0)
	lock := value(m.Lock("LOCK"))
	a := create(m, "a", "live")
	_, err := next.Lock("LOCK")
	expect[error](t, "lock of a live process", err, syscall.EAGAIN)

	m.Detach()
	value(next.Lock("LOCK"))
	must(lock.Close())
	_, err = next.Lock("LOCK")
	expect[error](t, "lock of the successor", err, syscall.EAGAIN)

	elsewhere := m.PathJoin(t.TempDir(), "c")
	value(a.Write([]byte(" dead")))
	must(errors.Join(m.Rename("a", "b"), create(m, elsewhere, "dead").Close()))
	expect(t, "real files", contents("a", "b", elsewhere), "live - -")
	must(os.Truncate("a", 0))
	expect(t, "private file", string(value(atomicfile.ReadIn(m, "b"))), "live dead")
	expect(t, "open files", strings.Join(m.OpenFiles(), " "), "a")

	m.Release()
	expect(t, "stragglers fail", a.Sync() != nil && m.Remove("a") != nil, true)
	expect(t, "leftovers", len(value(os.ReadDir(d.scratch))), 0)
}

func TestDelayedSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, m := start(t, 0)
		a := create(m, "a", "before")
		n := a.(*file).inode
		done := make(chan error, 1)
		beginSync := func() {
			go func() { done <- a.Sync() }()
			time.Sleep(time.Second)
			expect(t, "finished syncs", len(done), 0)
		}
		d.Slow(time.Minute)
		began := time.Now()
		beginSync()
		value(a.Write([]byte("during")))
		must(<-done)
		expect(t, "duration", time.Since(began), time.Minute)
		expect(t, "unsynced writes after a slow sync", len(n.writes), 1)

		d.Repair()
		d.Hang()
		beginSync()
		d.Repair()
		must(<-done)
		expect(t, "unsynced writes after a repair", len(n.writes), 0)

		d.Hang()
		value(a.Write([]byte("last")))
		beginSync()
		m.Detach()
		must(<-done)
		expect(t, "unsynced writes after a kill", len(n.writes), 1)
	})
}

func TestFill(t *testing.T) {
	d, m := start(t, 0)
	free := func() uint64 { return value(m.GetDiskUsage(".")).AvailBytes }
	d.Fill(5)
	a := create(m, "a", "1234")
	value(a.WriteAt([]byte("4321"), 0))
	_, err := a.Write([]byte("56"))
	expect(t, "ENOSPC", errors.Is(err, syscall.ENOSPC), true)
	must(errors.Join(a.Close(), m.Link("a", "b"), m.Remove("a")))
	expect(t, "free with a link left", free(), 1)
	must(m.Remove("b"))
	expect(t, "free after the removal", free(), 5)
	d.Repair()
	expect(t, "free after the repair", free(), defaultCapacity)
}

func TestCapacity(t *testing.T) {
	d, m := start(t, 0)
	must(errors.Join(create(m, "a", "1234").Close(), m.Link("a", "b")))
	d.SetCapacity(".", 2*blockBytes)
	expect(t, "usage", value(m.GetDiskUsage(".")),
		vfs.DiskUsage{AvailBytes: blockBytes, TotalBytes: 2 * blockBytes, UsedBytes: blockBytes})
	_, err := create(m, "c", "5").Write(make([]byte, blockBytes))
	expect(t, "ENOSPC", errors.Is(err, syscall.ENOSPC), true)
	must(errors.Join(os.Remove("a"), os.Remove("b")))
	next := d.Mount()
	defer next.Release()
	expect(t, "free after the test has removed files", value(next.GetDiskUsage(".")).AvailBytes, blockBytes)
}

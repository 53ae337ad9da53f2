package objectstore

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

func listing(t *testing.T, s Store, prefix, after string) string {
	var names []string
	for o, err := range s.List(t.Context(), prefix, after) {
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, o.Name)
	}
	return strings.Join(names, " ")
}

func TestStores(t *testing.T) {
	t.Parallel()
	for _, s := range []Store{&Memory{}, Dir(filepath.Join(t.TempDir(), "new", "store"))} {
		for _, name := range []string{"a/b/2", "a0", "a/b/1", "a/b.json", "a.json", "a/c/1", "gone/1"} {
			if err := s.Put(t.Context(), name, strings.NewReader(name), 0); err != nil {
				t.Fatal(err)
			}
		}
		broken := io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrClosedPipe))
		if err := s.Put(t.Context(), "a0", broken, 0); !errors.Is(err, io.ErrClosedPipe) {
			t.Errorf("%s: a broken source: %v", s, err)
		}
		if got, err := ReadAll(t.Context(), s, "a0"); string(got) != "a0" || err != nil {
			t.Errorf("%s: got %q, %v", s, got, err)
		}
		if err := errors.Join(s.Delete(t.Context(), "gone/1"), s.Delete(t.Context(), "gone/1")); err != nil {
			t.Error(err)
		}
		if _, _, err := s.Get(t.Context(), "gone/1"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s: a deleted object: %v", s, err)
		}
		for _, c := range [][3]string{{"", "", "a.json a/b.json a/b/1 a/b/2 a/c/1 a0"}, {"a/", "a/b/1", "a/b/2 a/c/1"},
			{"a/b", "", "a/b.json a/b/1 a/b/2"}, {"a/", "a/b0", "a/c/1"}, {"none/", "", ""}} {
			if got := listing(t, s, c[0], c[1]); got != c[2] {
				t.Errorf("%s: prefix %q after %q: got %q, want %q", s, c[0], c[1], got, c[2])
			}
		}
	}
}

func TestDirSweep(t *testing.T) {
	t.Parallel()
	d, long := Dir(t.TempDir()), time.Now().Add(-2*leftoverAge)
	for name, modified := range map[string]time.Time{"object": long, "old.incomplete-1": long, "running.incomplete-1": time.Now()} {
		if err := errors.Join(os.WriteFile(d.path(name), nil, 0o600), os.Chtimes(d.path(name), modified, modified)); err != nil {
			t.Fatal(err)
		}
	}
	if err := d.Sweep(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	left, err := d.readDir("")
	if got := strings.Join(left, " "); err != nil || got != "object running.incomplete-1" || listing(t, d, "", "") != "object" {
		t.Errorf("the directory has %s, %v", got, err)
	}
}

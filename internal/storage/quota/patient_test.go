package quota

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// trickle is a file that takes one byte of each write before it exceeds the quota.
type trickle struct {
	vfs.File
	content *[]byte
}

func (f trickle) Write(p []byte) (int, error) {
	*f.content = append(*f.content, p[0])
	if len(p) > 1 {
		return 1, syscall.EDQUOT
	}
	return 1, nil
}

func TestPartialWriteContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var content []byte
		n, err := patientFile{trickle{content: &content}}.Write([]byte("abc"))
		if n != 3 || err != nil || string(content) != "abc" {
			t.Errorf("wrote %d bytes, %q: %v", n, content, err)
		}
	})
}

func TestBriefRefusalsPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls, period := 0, 3
		fs := Wrap(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error {
			calls++
			if calls%period != 0 {
				return syscall.EDQUOT
			}
			return nil
		})), "data", 1<<20)
		f, err := fs.Create("a", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_, writeErr := f.Write([]byte("a"))
		_, writeAtErr := f.WriteAt([]byte("b"), 1)
		err = errors.Join(writeErr, writeAtErr, fs.MkdirAll("data", 0o700), fs.Link("a", "b"), fs.Rename("b", "c"))
		if err != nil {
			t.Error(err)
		}
		period = 10 * retries
		if _, err := f.Write([]byte("c")); !errors.Is(err, syscall.EDQUOT) {
			t.Errorf("a lasting refusal gives %v", err)
		}
	})
}

package datadir

import (
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"redoubt/internal/system/osenv"
)

func TestLockShutsOthersOut(t *testing.T) {
	for name, c := range map[string]struct {
		mode, want fs.FileMode
		other      string // a directory of the operator
		isForeign  bool
	}{
		"made by mkdir": {mode: 0o755, want: 0o700},
		"own volume":    {mode: 0o775, want: 0o700, other: "lost+found"},
		"project":       {mode: 0o755, want: 0o755, other: "src"},
		"shared":        {mode: 0o777 | fs.ModeSticky, want: 0o777},
		"bind mount":    {mode: 0o777, want: 0o777, isForeign: true},
	} {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			want := map[string]fs.FileMode{LogDir: 0o700, FirstState: 0o700, c.other: 0o755}
			for name := range want {
				path := filepath.Join(root, name)
				err := errors.Join(os.MkdirAll(path, 0o755), os.Chmod(path, 0o755), os.Chmod(root, c.mode))
				if err != nil {
					t.Fatal(err)
				}
			}
			if c.isForeign && os.Chown(root, os.Geteuid()+1, -1) != nil {
				t.Skip("only root can give a directory away")
			}
			d, err := Lock(osenv.System.FS, rand.Uint64, root)
			if err != nil {
				t.Fatal(err)
			}
			defer d.Close()
			want[""] = c.want
			for name, mode := range want {
				if info, err := os.Stat(d.Path(name)); err != nil || info.Mode().Perm() != mode {
					t.Errorf("%q is %v, %v, want the mode %v", name, info, err, mode)
				}
			}
		})
	}
}

package node

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"redoubt/fsm"
	"redoubt/internal/system/osenv"
)

// TestNoHardLinks makes a snapshot on a file system that refuses hard links as exFAT does.
func TestNoHardLinks(t *testing.T) {
	t.Parallel()
	refused := 0
	n := openOnDisk(t, osenv.LinkingFS{FS: errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind != errorfs.OpLink {
			return nil
		}
		refused++
		return &os.LinkError{Op: "link", Old: op.Path, Err: syscall.EPERM}
	}))})
	defer n.Close()
	for i := range 2 { // the second one has tables in it
		if err := n.requests.Do(&fsm.Request{
			Calls: []fsm.Call{call("SET", fmt.Sprint("key", i), "value")},
		}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.group.MakeSnapshot(); err != nil {
			t.Fatal(err)
		}
	}
	if refused == 0 {
		t.Error("nothing was linked")
	}
}

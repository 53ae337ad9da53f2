package replica

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"redoubt/fsm"
	"redoubt/internal/storage/tablefs"
)

// TransferFS returns the file system through which the Raft group sends and receives snapshots. It is paced, and it
// verifies each received table while that is still in the page cache.
func (r *Replica) TransferFS() vfs.FS {
	return verifyingFS{FS: r.Bulk.FS(tablefs.New(r.dir.FS())), unpaced: r.dir.FS()}
}

// Verify implements raftnode.StateMachine, for a state that was received through TransferFS.
func (r *Replica) Verify(dir string) error {
	return r.machine.Load().VerifyRows(r.Bulk.FS(r.dir.FS()), dir)
}

// verifyingFS verifies each table that it has created when the table is closed.
type verifyingFS struct {
	vfs.FS
	unpaced vfs.FS
}

func (fs verifyingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	return verifiedFile{File: f, fs: fs.unpaced, name: name}, nil
}

type verifiedFile struct {
	vfs.File
	fs   vfs.FS
	name string
}

func (f verifiedFile) Close() error {
	if err := f.File.Close(); err != nil {
		return err
	}
	return fsm.VerifyTable(f.fs, f.name)
}

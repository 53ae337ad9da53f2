package nodetest

import (
	"os"
	"path/filepath"
	"testing/synctest"

	"redoubt/test/internal/simnet"
)

// Machine returns the node's simulated machine, with the faults of its disk, clock and network. On processes, which
// have no such faults, it skips the test.
func (p *Process) Machine() Machine {
	p.T.Helper()
	if p.machine == nil {
		p.T.Skip("needs a simulated machine")
	}
	return p.machine
}

// LinkTo returns the link that carries packets from p to another node.
func (p *Process) LinkTo(to *Process) *simnet.Link {
	p.T.Helper()
	return p.Machine().Host().LinkTo(to.Machine().Host())
}

// CutPower ends the node as a power failure does. Its next start is in another boot.
func (p *Process) CutPower() {
	p.T.Helper()
	p.Machine().CutPower()
	p.Kill()
}

// DropVolume kills the node and removes its directory.
func (p *Process) DropVolume() {
	p.T.Helper()
	p.Kill()
	if err := os.RemoveAll(p.Dir); err != nil {
		p.T.Fatal(err)
	}
	if p.machine != nil {
		p.machine.Disk().Forget()
	}
}

// SnapshotVolume returns a copy of the node's directory as of one instant. The node may be running.
func (p *Process) SnapshotVolume() (snapshot string) {
	p.T.Helper()
	switch {
	case p.machine != nil:
		synctest.Wait() // nothing runs again until this goroutine blocks
	case p.Running():
		p.Suspend()
		defer p.Thaw()
	}
	snapshot = filepath.Join(p.T.TempDir(), "snapshot")
	if err := os.CopyFS(snapshot, os.DirFS(p.Dir)); err != nil {
		p.T.Fatal(err)
	}
	return snapshot
}

// RestoreVolume kills the node and rolls its directory back to a snapshot.
func (p *Process) RestoreVolume(snapshot string) {
	p.T.Helper()
	p.DropVolume()
	if err := os.CopyFS(p.Dir, os.DirFS(snapshot)); err != nil {
		p.T.Fatal(err)
	}
}

// Silence stops the node from sending and answering, but leaves its connections open. It isolates a simulated machine,
// and freezes a process.
func (p *Process) Silence() (resume func()) {
	p.T.Helper()
	p.frozen.Store(true)
	if p.machine == nil {
		p.Suspend()
		return p.Thaw
	}
	p.machine.Host().Isolate()
	return func() {
		p.machine.Host().Rejoin()
		p.frozen.Store(false)
	}
}

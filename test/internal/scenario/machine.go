package scenario

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/operator/cli"
	"redoubt/internal/system/await"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
	"redoubt/test/internal/simdisk"
	"redoubt/test/internal/simnet"
	"redoubt/test/nodetest"
)

// machine is a nodetest.Machine.
type machine struct {
	host    *simnet.Host
	disk    *simdisk.Disk
	reaping *sync.WaitGroup
	crashed *atomic.Bool

	boots       atomic.Int64
	skew        atomic.Int64
	archiveDown atomic.Bool
	noPoller    atomic.Bool
	observer    atomic.Pointer[func(step string)]

	// mu makes the start, the end and the replacement of a process atomic.
	mu      await.Mutex
	running map[*process]bool
	sizes   sizes.Overrides
}

func (m *machine) Host() *simnet.Host        { return m.host }
func (m *machine) Disk() nodetest.Disk       { return m.disk }
func (m *machine) SkewClock(d time.Duration) { m.skew.Store(int64(d)) }
func (m *machine) SetArchiveDown(down bool)  { m.archiveDown.Store(down) }
func (m *machine) SetEventLoops(on bool)     { m.noPoller.Store(!on) }

func machineOf(p *nodetest.Process) *machine { return p.Machine().(*machine) }

// DiskOf returns a node's disk, with the methods that the released interface nodetest.Disk lacks.
func DiskOf(p *nodetest.Process) *simdisk.Disk { return machineOf(p).disk }

// Resize sets the internal sizes of a node's next runs.
func Resize(p *nodetest.Process, s sizes.Overrides) {
	m := machineOf(p)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sizes = s
}

func (m *machine) Start(in nodetest.Invocation) nodetest.Run {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.host.PowerOn()
	r := m.newRun(in)
	m.exec(r)
	return r
}

func (m *machine) newRun(in nodetest.Invocation) *run {
	in.Args = slices.Clone(in.Args)
	in.Env = append(os.Environ(), in.Env...)
	return &run{machine: m, in: in, code: make(chan int, 1)}
}

// exec gives a run a new process. m.mu is held.
func (m *machine) exec(r *run) {
	p := m.newProcess(r)
	env, overrides := m.envOf(p), m.sizes
	go func() {
		defer close(p.returned)
		p.Exit(cli.Main(env, cli.Stamp{}, overrides, r.in.Args))
	}()
}

// embed returns the environment of a process whose code the test runs itself.
func (m *machine) embed() *osenv.Env {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.newProcess(m.newRun(nodetest.Invocation{}))
	close(p.returned)
	return m.envOf(p)
}

func (m *machine) newProcess(r *run) *process {
	r.current = &process{
		run:       r,
		variables: slices.Clone(r.in.Env),
		sockets:   m.host.NewStack(),
		files:     m.disk.Mount(),
		returned:  make(chan struct{}),
		handlers:  make(map[chan<- os.Signal][]os.Signal),
	}
	m.running[r.current] = true
	return r.current
}

func (m *machine) envOf(p *process) *osenv.Env {
	return &osenv.Env{
		Process: p,
		Network: sockets{Stack: p.sockets, hasPoller: !m.noPoller.Load()},
		FS:      p.files,
		Mount: func(s objectstore.Store) objectstore.Store {
			return mountedStore{Store: s, down: func() bool { return p.dead.Load() || m.archiveDown.Load() }}
		},
		Wall: func() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) },
		// Machines that have not lost power share an id, as the nodes and tools of a test on processes do.
		Boot: func() string { return fmt.Sprint("boot-", m.boots.Load()) },
	}
}

// end ends a process, and reports whether it was running. m.mu is held.
func (m *machine) end(p *process) bool {
	if !m.running[p] {
		return false
	}
	delete(m.running, p)
	p.isolate()
	m.reaping.Go(func() {
		if !p.reap() {
			m.crashed.Store(true)
		}
	})
	return true
}

// exit ends a process and its run. m.mu is held.
func (m *machine) exit(p *process, code int) {
	if m.end(p) {
		p.run.code <- code
	}
}

func (m *machine) killAll() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.killLocked()
}

func (m *machine) killLocked() {
	for _, p := range slices.Collect(maps.Keys(m.running)) {
		m.exit(p, killed)
	}
}

func (m *machine) CutPower() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for p := range m.running {
		p.dead.Store(true)
	}
	m.host.PowerOff()
	m.killLocked()
	m.disk.CutPower()
	m.boots.Add(1)
}

func (m *machine) Descriptors() (conns, files []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for p := range m.running {
		conns = append(conns, p.sockets.OpenConns()...)
		files = append(files, p.files.OpenFiles()...)
	}
	return conns, files
}

// Observe makes a node call observe after each line of output, and with "sync " and a path before each sync. It must
// not block. nil ends the calls.
func Observe(p *nodetest.Process, observe func(step string)) {
	m := machineOf(p)
	m.observer.Store(&observe)
	m.disk.ObserveSyncs(func(name string) { m.announce("sync " + name) })
}

func (m *machine) announce(step string) {
	if observe := m.observer.Load(); observe != nil && *observe != nil {
		(*observe)(step)
	}
}

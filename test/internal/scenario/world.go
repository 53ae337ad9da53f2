package scenario

import (
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
	"redoubt/test/internal/simdisk"
	"redoubt/test/internal/simnet"
	"redoubt/test/nodetest"
)

// lingerMax is how long a goroutine may outlive its process, for example to wait for a timeout.
const lingerMax = time.Minute

// world has the machines of one simulation. It is a nodetest.Simulation.
type world struct {
	scratch string
	seed    uint64 // decides what power cuts lose
	network *simnet.Network
	clients *simnet.Stack
	reaping sync.WaitGroup // counts the processes that still have goroutines
	crashed atomic.Bool    // a process has a broken engine, whose goroutines cannot be stopped

	mu       sync.Mutex
	machines []*machine
	sizes    sizes.Overrides // of new machines
}

// current is the world of the simulation that is running.
var current *world

// Network returns the network of the calling test, which must be simulated.
func Network() *simnet.Network { return current.network }

// Env returns an environment for a node, a transport or a client that the test creates through Go interfaces.
func Env() *osenv.Env {
	if !nodetest.Simulated() {
		return osenv.System
	}
	return current.newMachine("127.0.0.1").embed()
}

// SetSizes sets the internal sizes of the machines that are created from now on, including those that run tools.
func SetSizes(s sizes.Overrides) {
	current.mu.Lock()
	defer current.mu.Unlock()
	current.sizes = s
}

func (w *world) open() {
	current = w
	w.network = simnet.New()
	w.clients = w.network.NewHost("127.0.0.1").NewStack()
}

func (w *world) close() {
	w.mu.Lock()
	machines := w.machines
	w.mu.Unlock()
	for _, m := range machines {
		m.killAll()
	}
	w.clients.Close()
	w.reaping.Wait()
	time.Sleep(lingerMax)
	current = nil
}

func (w *world) Clients() *simnet.Stack { return w.clients }

func (w *world) NewMachine(ip string) nodetest.Machine { return w.newMachine(ip) }

func (w *world) newMachine(ip string) *machine {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := &machine{
		host:    w.network.NewHost(ip),
		disk:    simdisk.New(filepath.Join(w.scratch, fmt.Sprint(len(w.machines))), w.seed+uint64(len(w.machines))),
		reaping: &w.reaping,
		crashed: &w.crashed,
		running: make(map[*process]bool),
		sizes:   w.sizes,
	}
	w.machines = append(w.machines, m)
	return m
}

package nodetest

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// Process is one node. It may be started again after it has ended; its output goes on in the same file.
type Process struct {
	T       *testing.T
	ID      int
	Addr    string   // for clients
	Prefix  []string // words in front of the program
	Program string   // see Invocation
	Args    []string
	Env     []string // beside that of the test
	Dir     string   // of its data

	Cmd      *exec.Cmd     // nil: it was never started, or is simulated
	Exited   chan struct{} // closed when the present run has ended
	ExitCode int

	machine Machine  // nil unless the node is simulated
	run     Run      // nil: it was never started
	out     *os.File // what all its runs printed
	from    int64    // where the output of the present run begins
	frozen  atomic.Bool
}

// NewProcess prepares a node without starting it. When the test ends the node is killed, and what it printed is logged
// if the test has failed.
func NewProcess(t *testing.T, program string, id int, addr string, args ...string) *Process {
	t.Helper()
	return NewProcessIn(t, t.TempDir(), program, id, addr, args...)
}

// NewProcessIn is NewProcess with a given directory for the output and the data, which it creates.
func NewProcessIn(t *testing.T, root, program string, id int, addr string, args ...string) *Process {
	t.Helper()
	if err := os.MkdirAll(root, 0o755); err != nil {
		t.Fatal(err)
	}
	out, err := os.Create(filepath.Join(root, "output"))
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{T: t, ID: id, Addr: addr, Program: program, Dir: filepath.Join(root, "data"), out: out}
	p.machine = newMachine(sourceIP(addr))
	p.Args = append([]string{"--listen", p.Addr, "--data-dir", p.Dir}, args...)
	t.Cleanup(func() {
		p.saveCoverage()
		p.Kill()
		out.Close()
		if t.Failed() {
			t.Logf("node %d printed:\n%s", id, Tail(p.Output(), 6000))
		}
	})
	return p
}

// sourceIP returns the address from which the connections of a node come. As on Linux, all of loopback shares one.
func sourceIP(listen string) string {
	if addr, err := netip.ParseAddrPort(listen); err == nil && addr.Addr().IsGlobalUnicast() {
		return addr.Addr().String()
	}
	return "127.0.0.1"
}

// saveCoverage lets the process exit by itself under make cover, because only then does it write its counters.
func (p *Process) saveCoverage() {
	if os.Getenv("GOCOVERDIR") == "" || !p.Running() {
		return
	}
	_ = p.run.Signal(syscall.SIGTERM)
	select {
	case <-p.Exited:
	case <-time.After(15 * time.Second):
	}
}

// Tail returns the last n bytes of a text.
func Tail(s string, n int) string { return s[max(0, len(s)-n):] }

// Output is what all runs have printed.
func (p *Process) Output() string {
	data, _ := os.ReadFile(p.out.Name())
	return string(data)
}

// LastOutput is what the present run has printed, or the last one.
func (p *Process) LastOutput() string {
	all := p.Output()
	return all[min(p.from, int64(len(all))):]
}

// Launch starts the process and does not wait for it to answer.
func (p *Process) Launch() {
	p.T.Helper()
	p.frozen.Store(false)
	p.from, _ = p.out.Seek(0, io.SeekEnd)
	run, err := Invocation{
		Prefix:  p.Prefix,
		Program: p.Program,
		Args:    p.Args,
		Env:     p.Env,
		Stdout:  p.out,
		Stderr:  p.out,
	}.startOn(p.machine)
	if err != nil {
		p.T.Fatal(err)
	}
	if c, isReal := run.(child); isReal {
		p.Cmd = c.cmd
	}
	exited := make(chan struct{})
	p.Exited = exited
	p.run = run
	go func() {
		p.ExitCode = run.Wait()
		close(exited)
	}()
}

// Start starts the process and waits until it answers.
func (p *Process) Start() {
	p.T.Helper()
	p.Launch()
	p.AwaitAnswer()
}

// AwaitAnswer waits until the node answers PING, be it by asking for a password, or as part of a removed shard.
func (p *Process) AwaitAnswer() {
	p.T.Helper()
	Eventually(p.T, "node at "+p.Addr+" answers", func() bool {
		reply, err := p.Do("PING")
		if err != nil {
			return strings.HasPrefix(err.Error(), "NOAUTH") || strings.Contains(err.Error(), "shard was removed")
		}
		return reply == "PONG"
	})
}

// AwaitCaughtUp waits until a node has been up to date once since its start. Before that it may answer LOADING, even
// after it has answered PING, or relay a new connection to another node. It does not wait for a node that refuses INFO
// to the default user.
func (p *Process) AwaitCaughtUp() {
	p.T.Helper()
	Eventually(p.T, fmt.Sprintf("node %d has caught up", p.ID), func() bool {
		reply, err := p.Do("INFO", "raft")
		if err != nil {
			return strings.HasPrefix(err.Error(), "NOAUTH") || strings.HasPrefix(err.Error(), "NOPERM")
		}
		_, rest, _ := strings.Cut(fmt.Sprint(reply), "raft_staleness_ms:")
		var millis int
		_, err = fmt.Sscan(rest, &millis)
		// A node that takes longer to apply what it lacks is still loading.
		return err == nil && millis >= 0 && millis < 1000
	})
}

// Running reports whether the process was started and has not ended.
func (p *Process) Running() bool {
	if p.run == nil {
		return false
	}
	select {
	case <-p.Exited:
		return false
	default:
		return true
	}
}

// Kill ends the process as kill -9 does, if it runs.
func (p *Process) Kill() {
	if p.run == nil {
		return
	}
	_ = p.run.Signal(syscall.SIGKILL)
	<-p.Exited
}

// Signal sends a signal.
func (p *Process) Signal(sig syscall.Signal) {
	p.T.Helper()
	if err := p.run.Signal(sig); err != nil {
		p.T.Fatal(err)
	}
}

// Freeze suspends the process. Its connections stay open, and nothing answers on them. A simulated node cannot be
// suspended: see Silence.
func (p *Process) Freeze() {
	p.T.Helper()
	p.frozen.Store(true)
	p.Signal(syscall.SIGSTOP)
}

// Suspend sends SIGSTOP and waits until all threads have stopped, so that the process reads nothing sent after
// the call before it continues.
func (p *Process) Suspend() {
	p.T.Helper()
	p.Signal(syscall.SIGSTOP)
	Eventually(p.T, "the process is stopped", func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.Cmd.Process.Pid))
		for _, name := range threads {
			stat, err := os.ReadFile(name)
			if _, state, found := strings.Cut(string(stat), ") "); err != nil || !found || state[0] != 'T' {
				return false
			}
		}
		return err == nil && len(threads) > 0
	})
}

// Frozen reports whether the node is frozen or silenced.
func (p *Process) Frozen() bool { return p.frozen.Load() }

// Thaw lets a frozen process continue.
func (p *Process) Thaw() {
	p.T.Helper()
	p.Signal(syscall.SIGCONT)
	p.frozen.Store(false)
}

// Stop ends the process gracefully, and fails the test unless it exits with the code 0.
func (p *Process) Stop() {
	p.T.Helper()
	p.Signal(syscall.SIGTERM)
	code := p.AwaitExit(Patience)
	if code != 0 {
		p.T.Fatalf("node %d has stopped with the code %d", p.ID, code)
	}
}

// Restart is one step of a rolling restart: it stops the node gracefully, starts it, and waits until it has caught up.
func (p *Process) Restart() {
	p.T.Helper()
	p.Stop()
	p.Start()
	p.AwaitCaughtUp()
}

// AwaitExit waits for the process to end by itself, and returns its exit code.
func (p *Process) AwaitExit(limit time.Duration) int {
	p.T.Helper()
	select {
	case <-p.Exited:
	case <-time.After(limit):
		p.T.Fatalf("node %d has not ended after %v", p.ID, limit)
	}
	return p.ExitCode
}

// Do runs one command on a connection of its own.
func (p *Process) Do(args ...string) (any, error) { return Do(p.Addr, Patience, args...) }

// DoInTime is Conn.DoInTime with a connection of its own for each try: a node that has answered LOADING ends the
// connection if another node can serve the next one.
func (p *Process) DoInTime(args ...string) (any, error) {
	return InTime(func() (any, error) { return p.Do(args...) })
}

// MustDo is DoInTime for a command that must not fail.
func (p *Process) MustDo(args ...string) any {
	p.T.Helper()
	reply, err := p.DoInTime(args...)
	if err != nil {
		p.T.Fatalf("%s: %v", strings.Join(args, " "), err)
	}
	return reply
}

// RaftField returns a field of RAFT STATUS, or "" if the node does not answer.
func (p *Process) RaftField(name string) string { return p.RaftStatus()[name] }

// RaftStatus returns the fields of RAFT STATUS, or none if the node does not answer.
func (p *Process) RaftStatus() map[string]string {
	reply, _ := p.Do("RAFT", "STATUS")
	fields, _ := reply.([]any)
	status := make(map[string]string)
	for i := 0; i+1 < len(fields); i += 2 {
		status[fmt.Sprint(fields[i])] = fmt.Sprint(fields[i+1])
	}
	return status
}

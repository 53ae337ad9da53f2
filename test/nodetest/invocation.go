package nodetest

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
)

// OldVersionsVariable lets a node cap the cluster version below that of the last release. Every Invocation sets it,
// unless its Env leaves it empty.
const OldVersionsVariable = "_REDOUBT_OLD_VERSIONS"

// Invocation is a command line of the program, for either backend.
type Invocation struct {
	Prefix  []string // words in front of the program; only for processes
	Program string   // "": that of this checkout, which is the only one that a simulation can run
	Args    []string
	Env     []string // beside that of the test

	Stdin          io.Reader
	Stdout, Stderr io.Writer
}

// Run is an Invocation that has started.
type Run interface {
	Signal(syscall.Signal) error
	// Wait returns the exit code, which is -1 after a fatal signal. It may be called once.
	Wait() int
}

// Start starts the program. In a simulation it gets a machine of its own.
func (in Invocation) Start() (Run, error) { return in.startOn(newMachine("127.0.0.1")) }

// CombinedOutput runs the program, and returns what it has printed to the streams that have no writer. An exit code
// other than 0 is an error.
func (in Invocation) CombinedOutput() (string, error) {
	var out bytes.Buffer
	if in.Stdout == nil {
		in.Stdout = &out
	}
	if in.Stderr == nil {
		in.Stderr = &out
	}
	run, err := in.Start()
	if err != nil {
		return "", err
	}
	if code := run.Wait(); code != 0 {
		err = fmt.Errorf("exit status %d", code)
	}
	return out.String(), err
}

// newMachine returns nil outside a simulation.
func newMachine(ip string) Machine {
	if s := currentSimulation(); s != nil {
		return s.NewMachine(ip)
	}
	return nil
}

func (in Invocation) startOn(m Machine) (Run, error) {
	in.Env = append([]string{OldVersionsVariable + "=1"}, in.Env...)
	switch {
	case m != nil && (in.Program != "" || len(in.Prefix) > 0):
		return nil, fmt.Errorf("a simulation cannot run %q %s", in.Prefix, in.Program)
	case m != nil:
		return m.Start(in), nil
	case in.Program == "":
		in.Program = Program()
	}
	words := slices.Concat(in.Prefix, []string{in.Program}, in.Args)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = append(os.Environ(), in.Env...)
	cmd.Stdin = in.Stdin
	cmd.Stdout = in.Stdout
	cmd.Stderr = in.Stderr
	return child{cmd: cmd}, cmd.Start()
}

// child is a Run of the operating system.
type child struct{ cmd *exec.Cmd }

func (c child) Signal(sig syscall.Signal) error { return c.cmd.Process.Signal(sig) }

func (c child) Wait() int {
	_ = c.cmd.Wait()
	return c.cmd.ProcessState.ExitCode()
}

// BuildDir is where Program builds. TestMain sets it, and removes the directory.
var BuildDir string

// Program returns the path of the program of this checkout, which the first call builds.
var Program = sync.OnceValue(func() string { return Build(BuildDir, "") })

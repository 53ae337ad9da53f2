package process

import (
	"bytes"
	"cmp"
	"errors"
	"os"
	"os/exec"
	"syscall"

	"golang.org/x/sys/unix"
)

// Go cannot fork, so a process moves to the background by starting its program again.

const (
	// backgroundVariable marks the copy. Its value is attached while the original waits on the pipe readyFD.
	backgroundVariable = "_REDOUBT_BACKGROUND"
	attached           = "attached"
	readyFD            = 3
)

// StartInBackground starts a copy of this process in a new session, and waits until the copy calls Detach or ends.
// Until then, the two share standard error. input is what this process has consumed of its standard input. If the copy
// fails, the error is an *exec.ExitError.
func StartInBackground(input []byte) error {
	program, err := executable()
	if err != nil {
		return err
	}
	ready, theirs, err := os.Pipe()
	if err != nil {
		return err
	}
	defer ready.Close()
	cmd := &exec.Cmd{
		Path:        program,
		Args:        os.Args,
		Env:         append(os.Environ(), backgroundVariable+"="+attached),
		Stdin:       os.Stdin,
		Stderr:      os.Stderr,
		ExtraFiles:  []*os.File{theirs},
		SysProcAttr: &syscall.SysProcAttr{Setsid: true},
	}
	if input != nil {
		cmd.Stdin = bytes.NewReader(input)
	}
	if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
		return err
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		return cmd.Wait()
	}
	return nil
}

// InBackground reports whether StartInBackground has started this process.
func InBackground() bool { return os.Getenv(backgroundVariable) != "" }

// Detach gives up the standard streams, and lets StartInBackground return. It does nothing in the foreground.
func Detach() error {
	if os.Getenv(backgroundVariable) != attached {
		return nil
	}
	ready := os.NewFile(readyFD, "ready")
	defer ready.Close()
	const null = 1 // standard output is the null device from the start
	err := cmp.Or(os.Setenv(backgroundVariable, "detached"), unix.Dup2(null, 0), unix.Dup2(null, 2))
	_, _ = ready.Write([]byte{0}) // the original may have been interrupted
	return err
}

// executable returns the path of the program. It prefers the link by which the program was invoked, whose name pgrep
// and init scripts look for.
func executable() (string, error) {
	program, err := os.Executable()
	link, _ := exec.LookPath(os.Args[0]) // a path that cannot be found is no file
	actual, _ := os.Stat(program)
	if invoked, _ := os.Stat(link); os.SameFile(actual, invoked) {
		return link, nil
	}
	return program, err
}

//go:build e2e

package tutorial

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/nodetest"
)

// shell is the reader's bash, in an empty directory and with this build as redoubt.
type shell struct {
	t     *testing.T
	dir   string
	input io.Writer
	runs  int
}

func startShell(t *testing.T) *shell {
	nodetest.Tool(t, "redis-cli")
	dir := t.TempDir()
	if err := os.Symlink(nodetest.Build(t.TempDir(), ""), filepath.Join(dir, "redoubt")); err != nil {
		t.Fatal(err)
	}
	bash := exec.Command(nodetest.Tool(t, "bash"))
	bash.Dir = dir
	bash.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	bash.Env = []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"),
		"TMPDIR=" + dir,
		"REDOUBT_SENTINEL_PORT=0",    // the default ports are not reserved
		"REDOUBT_REQUEST_TIMEOUT=1m", // an election may take long on a busy machine
	}
	input, err := bash.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := bash.Start(); err != nil {
		t.Fatal(err)
	}
	sh := &shell{
		t:     t,
		dir:   dir,
		input: input,
	}
	t.Cleanup(func() {
		_ = syscall.Kill(-bash.Process.Pid, syscall.SIGKILL) // the group includes the nodes
		_ = bash.Wait()
		if t.Failed() {
			sh.showLogs()
		}
	})
	sh.run(`redis-cli() { command redis-cli --no-raw "$@"; }`) // replies look as they do in a terminal
	return sh
}

// killNotice matches what bash prints, during any later command, about a job that was killed.
var killNotice = regexp.MustCompile(`(?m)^.* \d+ Killed .*\n`)

// run executes a command, and returns all that it has printed and its exit status.
func (sh *shell) run(command string) (output, status string) {
	sh.runs++
	name := fmt.Sprint("run", sh.runs)
	_, err := fmt.Fprintf(sh.input, "{ %s\n} </dev/null &>%s.out; echo $? >%[2]s.status\n", command, name)
	if err != nil {
		sh.t.Fatal(err)
	}
	nodetest.Eventually(sh.t, "the shell has executed "+command, func() bool {
		status = sh.read(name + ".status")
		return status != ""
	})
	return killNotice.ReplaceAllString(sh.read(name+".out"), ""), strings.TrimSpace(status)
}

// read returns the content of a file, or "" if it does not exist yet.
func (sh *shell) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(sh.dir, name))
	return string(text)
}

func (sh *shell) showLogs() {
	paths, _ := filepath.Glob(filepath.Join(sh.dir, "*.log"))
	for _, path := range paths {
		name := filepath.Base(path)
		sh.t.Logf("%s:\n%s", name, nodetest.Tail(sh.read(name), 4000))
	}
}

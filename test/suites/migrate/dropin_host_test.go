//go:build e2e

package migrate_test

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
)

const (
	readyLine   = "* Ready to accept connections"
	hostOptions = "--daemonize yes --pidfile pid --logfile log"
)

// runToEnd runs a server's command until it returns and nothing holds its output open.
func (s *service) runToEnd(program, input, options string) (string, error) {
	host, port, _ := net.SplitHostPort(s.Addr)
	args := append(strings.Fields(options), "--bind", host, "--dir", s.dir)
	if !slices.Contains(args, "--port") {
		args = append(args, "--port", port)
	}
	return nodetest.Invocation{
		Prefix:  s.Prefix,
		Program: program,
		Args:    args,
		Env:     s.Env,
		Stdin:   strings.NewReader(input),
	}.CombinedOutput()
}

// daemonize starts a server in the background, and returns the ID in its pid file.
func (s *service) daemonize(program, input, options, pidFile string) (pid int) {
	s.t.Helper()
	if out, err := s.runToEnd(program, input, options); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	nodetest.Eventually(s.t, "there is a pid file", func() bool {
		pid, _ = strconv.Atoi(strings.TrimSpace(contentOf(pidFile)))
		return pid != 0
	})
	server, err := os.FindProcess(pid)
	s.must(err)
	s.t.Cleanup(func() {
		_ = server.Kill() // it may have stopped
		awaitEnd(s.t, pid)
	})
	return pid
}

func awaitEnd(t *testing.T, pid int) {
	t.Helper()
	nodetest.Eventually(t, "the server has ended", func() bool {
		_, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)) // a zombie has none
		return err != nil
	})
}

func contentOf(file string) string {
	content, _ := os.ReadFile(file)
	return string(content)
}

func (s *service) mustLack(names ...string) {
	s.t.Helper()
	for _, name := range names {
		if _, err := os.Lstat(s.path(name)); err == nil {
			s.t.Errorf("%s exists", name)
		}
	}
}

func TestDropInDaemonizesLikeRedis(t *testing.T) {
	t.Parallel()
	for _, program := range []string{nodetest.RedisProgram(t, "7.0"), ""} {
		s := newService(t)
		program = cmp.Or(program, s.link)
		pid := s.daemonize(program, "requirepass secret", "- --supervised auto "+hostOptions, s.path("pid"))
		if program == s.link {
			harness.MustContain(t, contentOf(fmt.Sprintf("/proc/%d/comm", pid)), "redis-server")
		} else { // Redis returns before it is ready
			nodetest.Eventually(t, "Redis is ready", func() bool {
				return strings.Contains(contentOf(s.path("log")), readyLine)
			})
		}
		harness.MustContain(t, contentOf(s.path("log")), readyLine)
		s.must(syscall.Kill(pid, syscall.SIGHUP))
		s.expect("GET k -> NOAUTH", "AUTH secret", "SET k v", fmt.Sprintf("INFO server -> process_id:%d\r", pid))

		s.must(os.Rename(s.path("log"), s.path("log.1")))
		s.must(syscall.Kill(pid, syscall.SIGTERM))
		awaitEnd(t, pid)
		s.mustLack("pid")
		if contentOf(s.path("log")) == "" {
			t.Errorf("%s has not created a new log", program)
		}
	}
}

func TestDropInDaemonReportsFailure(t *testing.T) {
	t.Parallel()
	s := newService(t)
	mustFail := func(input, options, reason string) {
		t.Helper()
		out, err := s.runToEnd(s.link, input, options)
		harness.MustContain(t, fmt.Sprint(out, err), reason, "exit status 1")
	}
	mustFail("", "--daemonize maybe", "yes or no")
	mustFail("", hostOptions+" --logfile missing/log", "logfile")
	mustFail("requirepass secret", "/dev/stdin "+hostOptions, "cannot read the pipe")
	harness.WriteFile(t, s.dir, "dump.rdb", "REDIS0009 damaged")
	mustFail("", hostOptions+" --log-format json", "nothing was loaded")
	harness.MustContain(t, contentOf(s.path("log")), "nothing was loaded")
	s.mustLack("pid")

	s.must(os.Remove(s.path("dump.rdb")))
	pid := s.daemonize(s.link, "", hostOptions+" --unixsocket sock", s.path("pid"))
	mustFail("", hostOptions, "in use")
	mustFail("", hostOptions+" --unixsocket sock --port 0", "in use")
	if got := contentOf(s.path("pid")); got != fmt.Sprintln(pid) {
		t.Errorf("after a second start, the pid file has %q instead of %d", got, pid)
	}
	conn, err := net.Dial("unix", s.path("sock"))
	s.must(err)
	s.must(conn.Close())
}

func TestDropInWritesFilesInForeground(t *testing.T) {
	t.Parallel()
	s := newService(t)
	harness.WriteFile(t, s.dir, "pid", "99999999\n")
	s.launch(s.link, "--pidfile pid --logfile log --databases 17")
	nodetest.Eventually(t, "the node is ready", func() bool {
		return strings.Contains(contentOf(s.path("log")), readyLine+" tcp")
	})
	log := contentOf(s.path("log"))
	if !regexp.MustCompile(`WARN.*there are 16 databases`).MatchString(log) || strings.Contains(log, "pidfile") ||
		s.LastOutput() != "" || contentOf(s.path("pid")) != fmt.Sprintln(s.Cmd.Process.Pid) {
		t.Errorf("the pid file has %q, and the log:\n%s", contentOf(s.path("pid")), log)
	}
	s.Stop()
	s.mustLack("pid")

	s.start("--pidfile missing/pid")
	harness.MustContain(t, s.LastOutput(), "could not write the pid file")
}

func TestDropInStaysWithSupervisor(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.Env = []string{"NOTIFY_SOCKET=" + s.path("notify")}
	for _, mode := range []string{"systemd", "auto"} {
		s.start(hostOptions + " --supervised " + mode)
		s.mustLack("pid", "log")
	}
}

func TestDropInStaysAsMainCommand(t *testing.T) {
	t.Parallel()
	container := []string{nodetest.Tool(t, "unshare"), "--pid", "--kill-child", "--mount-proc"}
	if exec.Command(container[0], append(container[1:], "true")...).Run() != nil {
		nodetest.Missing(t, "PID namespaces")
	}
	tini := filepath.Join(t.TempDir(), "tini")
	if err := os.Symlink(nodetest.Tool(t, "bash"), tini); err != nil {
		t.Fatal(err)
	}
	// The trap keeps the shell from replacing itself with its last command.
	const inShell = `trap : EXIT; "${0%/*}"/redis-server "$@" 2>&1`
	underInit := []string{tini, "-c", `setsid "$@"; exit`, "init"}
	for _, wrapper := range [][]string{
		nil, underInit, {"bash", "-ec", inShell + ";\n"}, append(underInit, "bash", "-c", inShell),
	} {
		s := newService(t)
		s.Prefix = slices.Concat(container, wrapper)
		s.start(hostOptions)
		s.mustLack("pid", "log")
		s.Kill()
	}

	for _, next := range []string{"echo the application starts", "echo the application uses redis-server now"} {
		s := newService(t)
		s.Prefix = append(container, "bash", "-c", inShell+" && "+next)
		out, _ := s.runToEnd(s.link, "", hostOptions)
		harness.MustContain(t, out, "the application")
	}
}

func TestDropInKeepsHostFilesWithoutRoot(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		nodetest.Missing(t, "root")
	}
	s := newService(t)
	s.must(os.Chmod(filepath.Dir(s.dir), 0o755))
	private := t.TempDir()
	s.must(os.Chmod(private, 0o755))
	pidFile := harness.WriteFile(t, private, "pid", "99999999\n")
	s.Env = []string{"REDIS_SERVER_USER=999:999"}
	pid := s.daemonize(s.link, "", fmt.Sprintf("--daemonize yes --pidfile %s --logfile %s/log "+
		"--unixsocket sock --unixsocketperm 770 --unixsocketgroup 1000", pidFile, private), pidFile)
	info, err := os.Stat(s.path("sock"))
	s.must(err)
	if owner := info.Sys().(*syscall.Stat_t); owner.Uid != 999 || owner.Gid != 1000 || info.Mode().Perm() != 0o770 {
		t.Errorf("the socket is %d:%d, with the mode %v", owner.Uid, owner.Gid, info.Mode())
	}
	s.must(os.Rename(private+"/log", private+"/log.1"))
	s.must(syscall.Kill(pid, syscall.SIGTERM))
	awaitEnd(t, pid)
	harness.MustContain(t, contentOf(private+"/log.1"), "dropping root", readyLine+" unix", "stopped")
	if got := contentOf(pidFile); got != "" {
		t.Errorf("the pid file still has %q", got)
	}
	s.mustRefuse("--unixsocket sock --unixsocketgroup no-such-group", "no such group")
}

func TestDropInOpensNoRaftPort(t *testing.T) {
	t.Parallel()
	for range 2 { // the first keeps running
		newService(t).start("--port 0 --unixsocket sock")
	}
	s := newService(t)
	s.start("")
	peers := regexp.MustCompile(`"peers": "(.+?)"`).FindStringSubmatch(s.LastOutput())[1]
	ln, err := net.Listen("tcp", peers)
	s.must(err)
	defer ln.Close()
	harness.MustContain(t, harness.MustRun(t, "status", "--addr", s.Addr), "leader")
}

func TestDropInPrintsVersionLikeRedis(t *testing.T) {
	t.Parallel()
	s := newService(t)
	s.start("")
	valkey := s.path("valkey-server")
	s.must(os.Symlink(s.link, valkey))
	format := regexp.MustCompile(`^Redis server v=([\d.]+) sha=0{8}:0 malloc=\S+ bits=64 build=\S+\n$`)
	for program, flag := range map[string]string{s.link: "--version", valkey: "-v"} {
		out, err := exec.Command(program, flag).Output()
		match := format.FindSubmatch(out)
		if err != nil || match == nil {
			t.Fatalf("%s: %v: %s", program, err, out)
		}
		s.expect(fmt.Sprintf("INFO server -> redis_version:%s\r", match[1]))
	}
}

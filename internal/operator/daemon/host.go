package daemon

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"runtime/debug"
	"slices"
	"strconv"
	"sync"
	"syscall"

	"go.uber.org/zap"

	"redoubt/internal/interop/redisconf"
	"redoubt/internal/operator/advice"
	system "redoubt/internal/system/process"
)

// mayDaemonize reports whether daemonize, pidfile and logfile apply. A supervisor or a container expects the process in
// the foreground, and collects its log. As in Redis, a supervisor must be both configured and present.
func (p *process) mayDaemonize(h redisconf.Host) bool {
	for supervisor, variable := range map[string]string{"systemd": "NOTIFY_SOCKET", "upstart": "UPSTART_JOB"} {
		value, _ := p.env.LookupEnv(variable)
		if value != "" && (h.Supervised == supervisor || h.Supervised == "auto") {
			return false
		}
	}
	return system.InBackground() || !system.IsMainCommand()
}

// settleOnHost applies the settings of redis-server that concern the process. With daemonize, it returns only in the
// background process. It must precede the drop of root, which may cost the access to /var/run and /var/log.
func (p *process) settleOnHost(redis *redisconf.Server) error {
	p.env.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE) // Redis outlives its terminal
	h := &redis.Host
	if groups, err := os.Getgroups(); err == nil && h.SocketGID != nil && os.Geteuid() == 0 {
		_ = syscall.Setgroups(append(groups, *h.SocketGID)) // without root, only a member can give the socket to it
	}
	if !p.mayDaemonize(*h) {
		h.LogFile = ""
		return nil
	}
	if h.Daemonize && !system.InBackground() {
		return p.daemonize(redis)
	}
	redis.Findings = slices.DeleteFunc(redis.Findings, func(f redisconf.Finding) bool {
		return f.Setting == "daemonize" || f.Setting == "pidfile" || f.Setting == "logfile"
	})
	if h.LogFile != "" {
		log := &logFile{path: h.LogFile}
		if err := log.reopen(); err != nil {
			return advice.ToolError(fmt.Errorf("logfile: %w", err))
		}
		p.log = log
	}
	if h.PIDFile != "" {
		p.pid = openPIDFile(h.PIDFile)
	}
	return nil
}

// daemonize ends this process once a copy in the background is ready, or has reported why it cannot start.
func (p *process) daemonize(redis *redisconf.Server) error {
	if pipe := redis.Pipe(); pipe != "" {
		return advice.ToolError(fmt.Errorf(`daemonize cannot read the pipe %s twice: use "-" instead`, pipe))
	}
	err := system.StartInBackground(redis.Host.Input)
	if err == nil {
		p.env.Exit(0)
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		p.env.Exit(exit.ExitCode())
	}
	return fmt.Errorf("daemonize: %w", err)
}

// logFile appends to whichever file has its path, because logrotate renames the log of Redis without a signal.
type logFile struct {
	path string
	mu   sync.Mutex
	file *os.File
}

func (l *logFile) reopen() error {
	file, err := os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	_ = l.file.Close() // there is none at first
	l.file = file
	return debug.SetCrashOutput(file, debug.CrashOptions{})
}

func (l *logFile) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.reopen() // without root, the open file may be the only way
	return l.file.Write(line)
}

// pidFile is the file with the ID of this process. A nil pidFile does nothing.
type pidFile struct {
	path, content string
	file          *os.File // for a process that has lost the access to path; nil if it never had any
}

// openPIDFile leaves an existing ID in place, since that server may still be running.
func openPIDFile(path string) *pidFile {
	f := &pidFile{path: path, content: strconv.Itoa(os.Getpid()) + "\n"}
	f.file, _ = os.OpenFile(path, os.O_RDWR|os.O_APPEND|os.O_CREATE, 0o666) // claim reports a failure
	if info, err := f.file.Stat(); err == nil && info.Size() == 0 {
		_, _ = f.file.WriteString(f.content)
	}
	return f
}

// claim replaces the ID of an earlier server. As in Redis, a failure is only a warning.
func (f *pidFile) claim(logger *zap.Logger) {
	if f == nil || f.isOurs() {
		return
	}
	err := os.WriteFile(f.path, []byte(f.content), 0o666)
	if err != nil && f.file.Truncate(0) == nil {
		_, err = f.file.WriteString(f.content)
	}
	if err != nil {
		logger.Warn("could not write the pid file", zap.Error(err))
	}
}

func (f *pidFile) isOurs() bool {
	content, err := os.ReadFile(f.path)
	if os.IsPermission(err) {
		content, _ = io.ReadAll(io.NewSectionReader(f.file, 0, math.MaxInt64))
	}
	return string(content) == f.content
}

// remove removes the file, or at least empties it, unless a successor has claimed it.
func (f *pidFile) remove() {
	if f != nil && f.isOurs() && os.Remove(f.path) != nil {
		_ = f.file.Truncate(0)
	}
}

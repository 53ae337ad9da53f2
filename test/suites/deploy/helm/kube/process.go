//go:build linux

package kube

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// The layout of the image.
const (
	programDir = "/usr/local/bin"
	program    = "redoubt"
	imageUser  = 65532
)

// process is one run of a container.
type process struct {
	cmd    *exec.Cmd
	env    environment
	ctx    context.Context // ends when the process has exited, and output and err are final
	output strings.Builder
	err    error
}

func (p *pod) image() Image { return p.cluster.config.Pull(p.container().Image) }

// command prepares a command in the container. The sandbox must start it.
func (p *pod) command(env environment, words []string) *exec.Cmd {
	security := p.template.Spec.SecurityContext
	user := &syscall.Credential{
		Uid: uint32(valueOr(security.RunAsUser, imageUser)),
		Gid: uint32(valueOr(security.RunAsGroup, 0)),
	}
	if security.FSGroup != nil {
		user.Groups = []uint32{uint32(*security.FSGroup)}
	}
	for _, group := range security.SupplementalGroups {
		user.Groups = append(user.Groups, uint32(group))
	}
	file := words[0]
	if !path.IsAbs(file) {
		file = path.Join(programDir, file)
	}
	cmd := exec.CommandContext(p.cluster.t.Context(), file, words[1:]...)
	cmd.Dir = "/"
	cmd.Env = slices.Concat(p.image().Env, env.list())
	// Linux can share the processors by session, which then stands in for the control group of a container.
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: p.path("/"), Credential: user, Setsid: true}
	return cmd
}

func (p *pod) startProcess(env environment) (*process, error) {
	words := slices.Clone(p.container().Command)
	if len(words) == 0 {
		words = []string{program}
	}
	for _, arg := range p.container().Args {
		words = append(words, env.expand(arg))
	}
	cmd := p.command(env, words)
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	cmd.Stderr = cmd.Stdout
	if err := p.sandbox.do(cmd.Start); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.name, err)
	}
	p.cluster.Logf("%s starts %s at %s on %s", p.name, p.container().Image, p.sandbox.addr, p.machine)
	ctx, exited := context.WithCancel(context.Background())
	proc := &process{cmd: cmd, env: env, ctx: ctx}
	go func() {
		defer exited()
		for lines := bufio.NewScanner(out); lines.Scan(); {
			p.cluster.log.Printf("%s: %s", p.name, lines.Text())
			proc.output.WriteString(lines.Text() + "\n")
		}
		proc.err = cmd.Wait()
		p.cluster.Logf("%s has ended: %s", p.name, cmd.ProcessState)
	}()
	return proc, nil
}

// runProcess runs the container once. It stops the process if the pod is deleted or fails its probes.
func (p *pod) runProcess(env environment) error {
	proc, err := p.startProcess(env)
	if err != nil {
		if p.terminating() {
			return nil
		}
		return err
	}
	p.cluster.locked(func() { p.process = proc })
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	context.AfterFunc(proc.ctx, cancel)
	var readiness sync.WaitGroup
	if p.probeStartup(ctx) {
		readiness.Go(func() { p.probeReadiness(ctx) })
		p.probeLiveness(ctx)
	}
	p.stopProcess(proc)
	readiness.Wait()
	return nil
}

func (p *pod) stopProcess(proc *process) {
	if proc.ctx.Err() != nil {
		return
	}
	grace := seconds(valueOr(p.template.Spec.TerminationGracePeriodSeconds, 30))
	defer time.AfterFunc(grace, func() { proc.signal(syscall.SIGKILL) }).Stop()
	if hooks := p.container().Lifecycle; hooks != nil {
		sleep(proc.ctx, p.cluster.delay(seconds(hooks.PreStop.Sleep.Seconds)))
	}
	p.cluster.reconcile() // on a busy machine, the shortened delay may end before the Service has dropped the pod
	p.cluster.Logf("%s gets SIGTERM", p.name)
	proc.signal(syscall.SIGTERM)
	<-proc.ctx.Done()
}

func (proc *process) signal(signal syscall.Signal) {
	_ = proc.cmd.Process.Signal(signal) // the process may have exited
}

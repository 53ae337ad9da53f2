//go:build linux

package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// PodStatus describes a pod. It is zero for a pod that does not exist.
type PodStatus struct {
	Exists      bool
	Machine     string     // empty while the pod is pending
	Addr        netip.Addr // differs for each incarnation
	Running     bool
	Ready       bool
	Terminating bool
	Restarts    int
}

// Pod is kubectl get pod.
func (c *Cluster) Pod(name string) PodStatus {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.pods[name]
	if p == nil {
		return PodStatus{}
	}
	return PodStatus{
		Exists:      true,
		Machine:     p.machine,
		Addr:        valueOr(p.sandbox, sandbox{}).addr,
		Running:     p.running(),
		Ready:       p.ready(),
		Terminating: p.terminating(),
		Restarts:    p.restarts,
	}
}

func (p *pod) running() bool { return p != nil && p.process != nil && p.process.ctx.Err() == nil }

// runningPod returns a pod and its process, or nil if that pod has no running process.
func (c *Cluster) runningPod(name string) (*pod, *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.pods[name]; p.running() {
		return p, p.process
	}
	return nil, nil
}

// Exec is kubectl exec. The command has the variables with which the container has started, and stdin may be nil.
func (c *Cluster) Exec(name string, stdin io.Reader, command ...string) (string, error) {
	p, proc := c.runningPod(name)
	if p == nil {
		return "", fmt.Errorf("%s is not running", name)
	}
	var out strings.Builder
	cmd := p.command(proc.env, command)
	cmd.Stdin = stdin
	cmd.Stdout = &out
	cmd.Stderr = &out
	if err := p.sandbox.do(cmd.Start); err != nil {
		return "", err
	}
	stop := context.AfterFunc(proc.ctx, func() { _ = cmd.Process.Kill() }) // a container ends with its first process
	defer stop()
	err := cmd.Wait()
	return out.String(), err
}

// Live reports whether a pod passes its startup and liveness probes at this moment.
func (c *Cluster) Live(name string) bool {
	p, proc := c.runningPod(name)
	return p != nil && p.passes(proc.ctx, p.container().StartupProbe) && p.passes(proc.ctx, p.container().LivenessProbe)
}

// SetSecret creates or replaces a Secret.
func (c *Cluster) SetSecret(name string, data map[string]string) {
	c.must(c.apply(&core.Secret{ObjectMeta: meta.ObjectMeta{Name: name}, StringData: data}))
}

// CreateSharedClaim creates a ReadWriteMany volume, which belongs to root.
func (c *Cluster) CreateSharedClaim(name string, mode fs.FileMode) {
	c.must(makeDir(c.ClaimDir(name), 0, 0, mode))
}

// DeletePods is kubectl delete pod. It waits until the pods are gone.
func (c *Cluster) DeletePods(names ...string) {
	c.Logf("kubectl delete pod %s", names)
	var pods []*pod
	c.locked(func() {
		pods = slices.DeleteFunc(c.selected(nil), func(p *pod) bool { return !slices.Contains(names, p.name) })
	})
	for _, p := range pods {
		p.terminate()
	}
	for _, p := range pods {
		<-p.gone
	}
}

// Crash kills the processes of some pods, and keeps pods of those names from starting until resume is called.
func (c *Cluster) Crash(names ...string) (resume func()) {
	hold := func(held bool) {
		for _, name := range names {
			c.locked(func() { c.held[name] = held })
		}
	}
	hold(true)
	for _, name := range names {
		if p, proc := c.runningPod(name); p != nil {
			proc.signal(syscall.SIGKILL)
			c.await(p.ctx, func() bool { return !p.running() && !p.ready() })
		}
	}
	c.reconcile()
	return func() { hold(false) }
}

// LoseVolumes kills some pods, and deletes them together with the claims that they have from a template.
func (c *Cluster) LoseVolumes(template string, pods ...string) {
	resume := c.Crash(pods...)
	for _, name := range pods {
		c.must(os.RemoveAll(c.ClaimDir(template + "-" + name)))
	}
	c.DeletePods(pods...)
	resume()
}

// ErrBudget is the refusal of an eviction.
var ErrBudget = errors.New("the eviction would violate the disruption budget")

// Evict begins to delete a pod if enough other pods are ready, as kubectl drain does.
func (c *Cluster) Evict(name string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	evicted := c.pods[name]
	for _, budget := range list[*policy.PodDisruptionBudget](c) {
		pods := c.selected(budget.Spec.Selector.MatchLabels)
		if !slices.Contains(pods, evicted) {
			continue
		}
		remaining := slices.DeleteFunc(pods, func(p *pod) bool { return p == evicted || !p.ready() })
		if len(wantedPods(get[apps.StatefulSet](c, evicted.owner.Name)))-
			len(remaining) > budget.Spec.MaxUnavailable.IntValue() {
			return ErrBudget
		}
	}
	evicted.terminate()
	return nil
}

// Cordon keeps new pods off a machine until uncordon is called.
func (c *Cluster) Cordon(machine string) (uncordon func()) {
	c.locked(func() { c.cordoned[machine] = true })
	return func() { c.locked(func() { delete(c.cordoned, machine) }) }
}

const restartedAt = "kubectl.kubernetes.io/restartedAt"

// RolloutRestart is kubectl rollout restart.
func (c *Cluster) RolloutRestart(name string) {
	c.Logf("kubectl rollout restart %s", name)
	c.mu.Lock()
	defer c.mu.Unlock()
	set := get[apps.StatefulSet](c, name).DeepCopy()
	meta.SetMetaDataAnnotation(&set.Spec.Template.ObjectMeta, restartedAt, time.Now().Format(time.RFC3339Nano))
	c.objects[keyOf(set)] = set
}

// AwaitRollout is kubectl rollout status for all StatefulSets.
func (c *Cluster) AwaitRollout() error {
	ctx, cancel := context.WithTimeout(c.t.Context(), helmTimeout)
	defer cancel()
	if !c.await(ctx, c.rolledOut) {
		return errors.New("timed out waiting for the pods")
	}
	c.reconcile() // so that the Services have the pods
	return nil
}

//go:build linux

package kube

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// pod is one incarnation of a pod, with the part of the kubelet that runs it.
type pod struct {
	cluster   *Cluster
	name      string
	number    int
	template  *core.PodTemplateSpec
	owner     *apps.StatefulSet // nil for a hook
	dir       string
	ctx       context.Context // ends when the pod is deleted
	terminate context.CancelFunc
	gone      chan struct{}
	projected map[string]map[string][]byte // the files of the mounted Secrets, by volume

	// The lock of the cluster guards the remaining fields.
	machine    string
	sandbox    *sandbox
	process    *process // the latest one
	readySince time.Time
	restarts   int
}

// createPod creates a pending pod. The caller holds the lock.
func (c *Cluster) createPod(name string, template *core.PodTemplateSpec, owner *apps.StatefulSet) *pod {
	c.created++
	p := &pod{
		cluster:   c,
		name:      name,
		number:    c.created,
		template:  template,
		owner:     owner,
		dir:       filepath.Join(c.dir, fmt.Sprint("pod", c.created)),
		gone:      make(chan struct{}),
		projected: map[string]map[string][]byte{},
	}
	p.ctx, p.terminate = context.WithCancel(c.t.Context())
	c.pods[name] = p
	c.workers.Go(func() {
		c.report(p.run())
		c.locked(func() { delete(c.pods, name) })
		close(p.gone)
	})
	return p
}

func (p *pod) container() *core.Container { return &p.template.Spec.Containers[0] }

func (p *pod) terminating() bool { return p.ctx.Err() != nil }

func (p *pod) ready() bool { return !p.readySince.IsZero() && !p.terminating() }

// port returns the number of a port, or 0 if the container has no port of that name.
func (p *pod) port(port intstr.IntOrString) int32 {
	for _, declared := range p.container().Ports {
		if declared.Name == port.String() {
			return declared.ContainerPort
		}
	}
	return port.IntVal
}

func (p *pod) object() *core.Pod {
	o := &core.Pod{ObjectMeta: p.template.ObjectMeta, Spec: p.template.Spec}
	o.Name = p.name
	o.Spec.NodeName = p.machine
	return o
}

// run returns when the pod has been deleted, or when the process of a hook has exited.
func (p *pod) run() error {
	c := p.cluster
	defer p.terminate()
	if !c.await(p.ctx, func() bool { return p.machine != "" && p.volumesExist() }) {
		return nil
	}
	if !sleep(p.ctx, c.delayBetween(time.Second, 3*time.Second)) {
		return nil
	}
	box, err := newSandbox(p.number, p.name)
	if err != nil {
		return err
	}
	c.locked(func() { p.sandbox = box })
	if err := box.do(p.createRoot); err != nil {
		return err
	}
	c.workers.Go(p.refreshSecrets)
	if err := p.restartProcess(); err != nil {
		return err
	}
	err = box.close()
	sleep(c.t.Context(), c.delay(time.Second)) // until the kubelet reports the end, DNS has the address
	return err
}

// restartProcess runs the process again and again, with the delays of CrashLoopBackOff.
func (p *pod) restartProcess() error {
	c := p.cluster
	for backoff := time.Second; ; backoff = min(max(2*backoff, 10*time.Second), 5*time.Minute) {
		var env environment
		startable := c.await(p.ctx, func() (complete bool) {
			env, complete = p.environment()
			return complete && !c.held[p.name]
		})
		if !startable {
			return nil
		}
		if err := p.runProcess(env); err != nil {
			return err
		}
		if p.owner == nil || !sleep(p.ctx, c.delay(backoff)) {
			return nil
		}
		c.locked(func() { p.restarts++ })
	}
}

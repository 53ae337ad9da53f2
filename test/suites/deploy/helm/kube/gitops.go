//go:build linux

package kube

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
)

// Sync is a sync by Argo CD. It cannot tell an install from an upgrade, so it always runs the upgrade hooks, the later
// ones once the pods are ready.
func (r *Release) Sync(manifest []Object) error {
	r.Wait = true
	return r.deploy("upgrade", manifest)
}

// Apply is kubectl apply, to which hooks are ordinary objects: they run concurrently and only once, and are immutable.
// wait returns the failures of the Jobs and pods that were started.
func (c *Cluster) Apply(manifest []Object) (wait func() error, err error) {
	var running sync.WaitGroup
	failures := make([]error, len(manifest))
	for _, o := range slices.DeleteFunc(slices.Clone(manifest), runsOnce) {
		err = errors.Join(err, c.apply(o))
	}
	for i, o := range manifest {
		var former Object
		c.locked(func() { former = c.objects[keyOf(o)] })
		switch {
		case !runsOnce(o):
		case former == nil:
			running.Go(func() { failures[i] = c.runHook(o) })
		case !reflect.DeepEqual(former, o):
			err = errors.Join(err, fmt.Errorf("%s: field is immutable", o.GetName()))
		}
	}
	return func() error {
		running.Wait()
		return errors.Join(failures...)
	}, err
}

func runsOnce(o Object) bool {
	switch o.(type) {
	case *batch.Job, *core.Pod:
		return true
	}
	return false
}

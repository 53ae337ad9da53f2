//go:build linux

package kube

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	apps "k8s.io/api/apps/v1"
)

// reconcileStatefulSets is the controller of StatefulSets whose podManagementPolicy is Parallel.
func (c *Cluster) reconcileStatefulSets() {
	for _, p := range c.pods {
		if p.owner != nil && !slices.Contains(wantedPods(get[apps.StatefulSet](c, p.owner.Name)), p.name) {
			p.terminate()
		}
	}
	for _, set := range list[*apps.StatefulSet](c) {
		if set.DeletionTimestamp != nil && len(c.selected(set.Spec.Selector.MatchLabels)) == 0 {
			delete(c.objects, keyOf(set))
		}
		for _, name := range wantedPods(set) {
			if c.pods[name] == nil && c.admitPod(set.Spec.Template.Spec) == nil {
				c.createPod(name, &set.Spec.Template, set)
			}
		}
		c.update(set)
	}
}

func wantedPods(set *apps.StatefulSet) (names []string) {
	if set == nil || set.DeletionTimestamp != nil {
		return nil
	}
	for ordinal := range *set.Spec.Replicas {
		names = append(names, fmt.Sprint(set.Name, "-", ordinal))
	}
	return names
}

// update deletes the highest outdated pod once all pods above it are available.
func (c *Cluster) update(set *apps.StatefulSet) {
	for _, name := range slices.Backward(wantedPods(set)) {
		p := c.pods[name]
		if p == nil {
			return
		}
		if p.outdated(set) {
			p.terminate()
		}
		if !p.ready() || time.Since(p.readySince) < c.delay(seconds(set.Spec.MinReadySeconds)) {
			return
		}
	}
}

func (p *pod) outdated(set *apps.StatefulSet) bool {
	return !reflect.DeepEqual(p.template, &set.Spec.Template)
}

// rolledOut reports whether the StatefulSets have exactly the pods that they want, and all of those are ready.
func (c *Cluster) rolledOut() bool {
	for _, set := range list[*apps.StatefulSet](c) {
		pods := c.selected(set.Spec.Selector.MatchLabels)
		if len(pods) != len(wantedPods(set)) ||
			slices.ContainsFunc(pods, func(p *pod) bool { return !p.ready() || p.outdated(set) }) {
			return false
		}
	}
	return true
}

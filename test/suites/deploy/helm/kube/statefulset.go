//go:build linux

package kube

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	apps "k8s.io/api/apps/v1"
)

// Version selects how the controller updates a StatefulSet. The rules are those of the default feature gates in
// Kubernetes's pkg/controller/statefulset/stateful_set_control.go.
type Version string

const (
	// V130 lasts until 1.33. It is V134, except that it ignores minReadySeconds.
	V130 Version = "1.30"
	// V134 also covers 1.35.4 to 1.36. It replaces the highest outdated pod once all pods above it are available.
	V134 Version = "1.34"
	// V135 lasts until 1.35.3. It replaces no pod while any is unavailable.
	V135 Version = "1.35"
	// V137 is V135, except that it first deletes all outdated pods that are unavailable, at once.
	V137 Version = "1.37"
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

// update deletes the outdated pods whose turn has come.
func (c *Cluster) update(set *apps.StatefulSet) {
	version := c.config.Version
	minReady := c.delay(seconds(set.Spec.MinReadySeconds))
	if version == V130 {
		minReady = 0
	}
	var next *pod // the highest outdated pod
	isBlocked := false
	for _, name := range slices.Backward(wantedPods(set)) {
		p := c.pods[name]
		isOutdated := p != nil && p.outdated(set)
		isAvailable := p != nil && p.ready() && time.Since(p.readySince) >= minReady
		if isOutdated && next == nil {
			next = p
		}
		if isOutdated && !isAvailable && version == V137 {
			p.terminate()
		}
		if !isAvailable && (next == nil || version >= V135) {
			isBlocked = true
		}
	}
	if next != nil && !isBlocked {
		next.terminate()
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

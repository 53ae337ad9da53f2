//go:build linux

package kube

import (
	"fmt"
	"strings"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
)

// admitPod checks a new pod's service account, and the quotas on limits. The caller holds the lock.
func (c *Cluster) admitPod(spec core.PodSpec) error {
	if name := spec.ServiceAccountName; name != "" && get[core.ServiceAccount](c, name) == nil {
		return fmt.Errorf("serviceaccount %q not found", name)
	}
	for _, quota := range list[*core.ResourceQuota](c) {
		for key, hard := range quota.Spec.Hard {
			name := core.ResourceName(strings.TrimPrefix(string(key), "limits."))
			total, ok := spec.Containers[0].Resources.Limits.DeepCopy()[name]
			if !ok {
				return fmt.Errorf("failed quota: must specify %s", key)
			}
			for _, p := range c.pods {
				total.Add(p.container().Resources.Limits[name])
			}
			if total.Cmp(hard) > 0 {
				return fmt.Errorf("exceeded quota: %s", key)
			}
		}
	}
	return nil
}

// SetLimits is kubectl set resources, which takes the ownership of that field from Helm.
func (c *Cluster) SetLimits(name string, limits core.ResourceList) {
	c.mu.Lock()
	defer c.mu.Unlock()
	set := get[apps.StatefulSet](c, name).DeepCopy()
	set.Spec.Template.Spec.Containers[0].Resources.Limits = limits
	c.objects[keyOf(set)] = set
	c.edited[name] = limits
}

// claimFields is the conflict detection of server-side apply, for the field that SetLimits changes.
func (c *Cluster) claimFields(o Object, force bool) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	set, ok := o.(*apps.StatefulSet)
	limits := c.edited[o.GetName()]
	if !ok || limits == nil ||
		equality.Semantic.DeepEqual(limits, set.Spec.Template.Spec.Containers[0].Resources.Limits) {
		return nil
	}
	if !force {
		return fmt.Errorf(`StatefulSet %s: Apply failed with 1 conflict with "kubectl-set"`, set.Name)
	}
	delete(c.edited, set.Name)
	return nil
}

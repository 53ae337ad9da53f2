//go:build linux

package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// helmTimeout is the default of --timeout, which applies to each hook and to --wait.
const helmTimeout = 5 * time.Minute

// Release is a release of Helm. Its methods take rendered manifests, including the hooks.
type Release struct {
	// Wait is the flag --wait. Without it, the hooks that follow a change run during the rolling update.
	Wait bool
	// Atomic is the flag --atomic: it waits, and rolls a failed upgrade back.
	Atomic bool
	// ForceConflicts is the flag --force-conflicts.
	ForceConflicts bool

	name      string
	succeeded int // the latest revision that has not failed
	cluster   *Cluster
	revisions [][]Object // including those that have failed
	deployed  []Object
}

// NewRelease returns a release that is not installed yet.
func (c *Cluster) NewRelease(name string) *Release { return &Release{name: name, cluster: c} }

// Revision returns the number of the latest revision, or 0.
func (r *Release) Revision() int { return len(r.revisions) }

// Upgrade is helm upgrade --install.
func (r *Release) Upgrade(manifest []Object) error {
	if r.Revision() == 0 {
		return r.deploy("install", manifest)
	}
	err := r.deploy("upgrade", manifest)
	if err != nil && r.Atomic && r.succeeded > 0 {
		return errors.Join(err, r.Rollback(r.succeeded))
	}
	return err
}

// Rollback is helm rollback. It renders nothing, and runs the hooks of the revision to which it returns.
func (r *Release) Rollback(revision int) error { return r.deploy("rollback", r.revisions[revision-1]) }

// Test is helm test.
func (r *Release) Test() error { return r.runHooks("test", r.revisions[r.Revision()-1]) }

// Uninstall is helm uninstall. It does not wait for the pods.
func (r *Release) Uninstall() error {
	err := r.deploy("delete", slices.DeleteFunc(slices.Clone(r.deployed), func(o Object) bool { return !isHook(o) }))
	r.revisions = nil
	return err
}

func isHook(o Object) bool { return o.GetAnnotations()["helm.sh/hook"] != "" }

// annotated reports whether the list in one of Helm's annotations has a value.
func annotated(o Object, annotation, value string) bool {
	values := strings.ReplaceAll(o.GetAnnotations()["helm.sh/"+annotation], " ", "")
	return slices.Contains(strings.Split(values, ","), value)
}

func (r *Release) deploy(action string, manifest []Object) error {
	c := r.cluster
	r.revisions = append(r.revisions, manifest)
	c.Logf("helm %s, revision %d", action, r.Revision())
	if err := r.runHooks("pre-"+action, manifest); err != nil {
		return err
	}
	for _, o := range slices.DeleteFunc(slices.Clone(manifest), isHook) {
		if err := c.claimFields(o, r.ForceConflicts); err != nil {
			return err
		}
		o.SetAnnotations(labels.Merge(o.GetAnnotations(), labels.Set{"meta.helm.sh/release-name": r.name}))
		if err := c.apply(o); err != nil {
			return err
		}
	}
	for _, former := range r.deployed {
		stays := slices.ContainsFunc(manifest, func(o Object) bool { return keyOf(o) == keyOf(former) })
		if !stays && !isHook(former) && !annotated(former, "resource-policy", "keep") {
			c.locked(func() { delete(c.objects, keyOf(former)) })
		}
	}
	r.deployed = manifest
	if r.Wait || r.Atomic {
		if err := c.AwaitRollout(); err != nil {
			return err
		}
	}
	if err := r.runHooks("post-"+action, manifest); err != nil {
		return err
	}
	r.succeeded = r.Revision()
	return nil
}

func (r *Release) runHooks(event string, manifest []Object) error {
	c := r.cluster
	weight := func(o Object) int {
		n, _ := strconv.Atoi(o.GetAnnotations()["helm.sh/hook-weight"]) // the default is 0
		return n
	}
	hooks := slices.DeleteFunc(slices.Clone(manifest), func(o Object) bool { return !annotated(o, "hook", event) })
	slices.SortStableFunc(hooks, func(a, b Object) int {
		return cmp.Or(weight(a)-weight(b), strings.Compare(a.GetName(), b.GetName()))
	})
	for _, hook := range hooks {
		if err := c.runHook(hook); err != nil {
			return fmt.Errorf("%s hook %s: %w", event, hook.GetName(), err)
		}
		if annotated(hook, "hook-delete-policy", "hook-succeeded") { // later hooks of the event may need the object
			defer c.locked(func() { delete(c.objects, keyOf(hook)) })
		}
	}
	return nil
}

func (c *Cluster) runHook(hook Object) error {
	if err := c.apply(hook); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), helmTimeout)
	defer cancel()
	switch o := hook.(type) {
	case *core.Pod:
		_, err := c.RunPod(ctx, o.Name, &core.PodTemplateSpec{ObjectMeta: o.ObjectMeta, Spec: o.Spec})
		return err
	case *batch.Job:
		if limit := o.Spec.ActiveDeadlineSeconds; limit != nil {
			defer time.AfterFunc(seconds(*limit), cancel).Stop()
		}
		for retries := int32(0); ; retries++ {
			_, err := c.RunPod(ctx, o.Name, &o.Spec.Template)
			if err == nil || retries == valueOr(o.Spec.BackoffLimit, 6) ||
				!sleep(ctx, c.delay(10*time.Second<<retries)) {
				return err
			}
		}
	}
	return nil
}

// RunPod runs a pod to its end, and returns its output. If the pod fails, the error has the output.
func (c *Cluster) RunPod(ctx context.Context, name string, template *core.PodTemplateSpec) (string, error) {
	if err := checkVariables(template.Spec); err != nil {
		return "", err
	}
	var p *pod
	var refusal error
	c.locked(func() {
		refusal = c.admitPod(template.Spec)
		if refusal == nil {
			p = c.createPod(name, template, nil)
		}
	})
	if refusal != nil { // a real Job retries until Helm times out
		return "", refusal
	}
	context.AfterFunc(ctx, p.terminate)
	<-p.gone
	if p.process == nil {
		return "", errors.New("the pod has never started")
	}
	if err := errors.Join(ctx.Err(), p.process.err); err != nil {
		return "", fmt.Errorf("%w\n%s", err, &p.process.output)
	}
	return p.process.output.String(), nil
}

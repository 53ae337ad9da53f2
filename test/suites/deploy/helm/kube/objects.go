//go:build linux

package kube

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
)

// Object is an object of the Kubernetes API.
type Object interface {
	runtime.Object
	meta.Object
}

type objectKey struct{ kind, name string }

func keyOf(o Object) objectKey { return objectKey{reflect.TypeOf(o).Elem().Name(), o.GetName()} }

// get returns an object, or nil. The caller holds the lock.
func get[T any](c *Cluster, name string) *T {
	o, _ := any(c.objects[objectKey{reflect.TypeFor[T]().Name(), name}]).(*T)
	return o
}

// list returns the objects of a kind, sorted by name. The caller holds the lock.
func list[T Object](c *Cluster) (found []T) {
	for _, object := range c.objects {
		if o, ok := object.(T); ok {
			found = append(found, o)
		}
	}
	slices.SortFunc(found, func(a, b T) int { return strings.Compare(a.GetName(), b.GetName()) })
	return found
}

// selected returns the pods that have some labels, sorted by name. The caller holds the lock.
func (c *Cluster) selected(selector map[string]string) (found []*pod) {
	for _, name := range slices.Sorted(maps.Keys(c.pods)) {
		if p := c.pods[name]; labels.ValidatedSetSelector(selector).Matches(labels.Set(p.template.Labels)) {
			found = append(found, p)
		}
	}
	return found
}

// apply creates or replaces an object, unless the API server would refuse it.
func (c *Cluster) apply(object Object) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	object = object.DeepCopyObject().(Object)
	switch o := object.(type) {
	case *core.Secret:
		if o.Data == nil {
			o.Data = map[string][]byte{}
		}
		for key, value := range o.StringData {
			o.Data[key] = []byte(value)
		}
		o.StringData = nil
	case *apps.StatefulSet:
		if err := admitStatefulSet(o, get[apps.StatefulSet](c, o.Name)); err != nil {
			return err
		}
	}
	c.objects[keyOf(object)] = object
	return nil
}

// admitStatefulSet validates a StatefulSet, and carries over the fields that others have set in its former version.
func admitStatefulSet(set, former *apps.StatefulSet) error {
	if err := checkVariables(set.Spec.Template.Spec); err != nil || former == nil {
		return err
	}
	immutable := func(s apps.StatefulSetSpec) []any {
		return []any{s.VolumeClaimTemplates, s.Selector, s.ServiceName, s.PodManagementPolicy}
	}
	if !reflect.DeepEqual(immutable(set.Spec), immutable(former.Spec)) {
		return fmt.Errorf("StatefulSet %s: Forbidden: an immutable field has changed", set.Name)
	}
	set.DeletionTimestamp = former.DeletionTimestamp
	if at, ok := former.Spec.Template.Annotations[restartedAt]; ok {
		meta.SetMetaDataAnnotation(&set.Spec.Template.ObjectMeta, restartedAt, at)
	}
	return nil
}

func checkVariables(spec core.PodSpec) error {
	seen := map[string]bool{}
	for _, variable := range spec.Containers[0].Env {
		if seen[variable.Name] {
			return fmt.Errorf("env: duplicate entries for key %s", variable.Name)
		}
		seen[variable.Name] = true
	}
	return nil
}

// Lookup is the function "lookup" of Helm's templates. With an empty name it lists the objects of a kind.
func (c *Cluster) Lookup(_, kind, _, name string) (map[string]any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	objects := list[Object](c)
	for _, p := range c.selected(nil) {
		objects = append(objects, p.object())
	}
	var items []any
	for _, o := range objects {
		if keyOf(o).kind != kind {
			continue
		}
		fields, err := runtime.DefaultUnstructuredConverter.ToUnstructured(o)
		if err != nil || o.GetName() == name {
			return fields, err
		}
		items = append(items, fields)
	}
	if name != "" {
		return map[string]any{}, nil
	}
	return map[string]any{"items": items}, nil
}

//go:build linux

package helm_test

import (
	"reflect"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"redoubt/test/deploy/helm/kube"
)

// TestSettingsAreAccepted also finds misspelled variables, which the program reports as having no effect.
func TestSettingsAreAccepted(t *testing.T) {
	onKubernetes(t, setup{speed: 100}, func(s *site) {
		s.SetSecret("other", map[string]string{"password": password, "cluster-secret": clusterSecret})
		s.SetSecret("s3", map[string]string{"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"})
		s.apply(&core.ServiceAccount{ObjectMeta: meta.ObjectMeta{Name: "archiver"}})
		for name, values := range variants {
			r := install(t, "redoubt", values)
			s.must(s.helm.Upgrade([]kube.Object{all[*core.ConfigMap](r)[0]}))
			pod := &all[*apps.StatefulSet](r)[0].Spec.Template
			container := &pod.Spec.Containers[0]
			container.Args = append([]string{"check-config"}, container.Args...)
			data := core.Volume{Name: "data", VolumeSource: core.VolumeSource{EmptyDir: &core.EmptyDirVolumeSource{}}}
			pod.Spec.Volumes = append(pod.Spec.Volumes, data)
			if out, err := s.RunPod(t.Context(), pod0, pod); err != nil || strings.Contains(out, "no effect") {
				t.Errorf("%s: %v: %s", name, err, out)
			}
		}
	})
}

// With --reuse-values, Helm replaces the defaults of the chart by those of the former revision.
func TestDefaultsOfReleasedChartSuffice(t *testing.T) {
	onKubernetes(t, setup{released: true}, func(s *site) {
		reusing := loadChart(t, chartDir)
		reusing.Values = s.releasedChart().Values
		for name, values := range variants {
			if !reflect.DeepEqual(s.manifest(reusing, values), s.manifest(loadChart(t, chartDir), values)) {
				t.Errorf("%s: --reuse-values changes the manifest", name)
			}
		}
	})
}

func TestRunningReleaseKeepsItsMachines(t *testing.T) {
	onKubernetes(t, setup{released: true, machines: 1}, func(s *site) {
		expectLimit := func(when, values string, want int32) {
			t.Helper()
			manifest := s.manifest(loadChart(t, chartDir), values)
			for _, object := range manifest {
				if set, ok := object.(*apps.StatefulSet); ok &&
					set.Spec.Template.Spec.TopologySpreadConstraints[0].MaxSkew != want {
					t.Errorf("%s: %v, want %d pods on a machine",
						when, set.Spec.Template.Spec.TopologySpreadConstraints, want)
				}
			}
		}
		expectLimit("a new release", "", 1)
		s.complete(s.tryReleased(""))
		expectLimit("a running release", "shards: 2", 3)
		expectLimit("with the value", "podsPerMachine: 1", 1)
		s.Cordon(s.Pod(pod2).Machine)
		s.DeletePods(pod2)
		expectLimit("with a pod that has no machine", "", 3)
		s.complete(s.tryReleased("replicas: 0"))
		expectLimit("without pods", "", 3)
	})
}

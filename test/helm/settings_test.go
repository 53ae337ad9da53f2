//go:build linux

package helm_test

import (
	"context"
	"strings"
	"testing"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"

	"redoubt/test/helm/kube"
	"redoubt/test/nodetest"
)

// TestSettingsAreAccepted also finds misspelled variables, which the program reports as having no effect.
func TestSettingsAreAccepted(t *testing.T) {
	onKubernetes(t, setup{speed: 100}, func(s *site) {
		ctx, cancel := context.WithTimeout(t.Context(), nodetest.Patience)
		defer cancel()
		s.SetSecret("other", map[string]string{"password": password, "cluster-secret": clusterSecret})
		s.SetSecret("s3", map[string]string{"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"})
		for name, values := range variants {
			r := install(t, "redoubt", values)
			s.must(s.helm.Upgrade([]kube.Object{all[*core.ConfigMap](r)[0]}))
			pod := &all[*apps.StatefulSet](r)[0].Spec.Template
			container := &pod.Spec.Containers[0]
			container.Args = append([]string{"check-config"}, container.Args...)
			data := core.Volume{Name: "data", VolumeSource: core.VolumeSource{EmptyDir: &core.EmptyDirVolumeSource{}}}
			pod.Spec.Volumes = append(pod.Spec.Volumes, data)
			if out, err := s.RunPod(ctx, pod0, pod); err != nil || strings.Contains(out, "no effect") {
				t.Errorf("%s: %v: %s", name, err, out)
			}
		}
	})
}

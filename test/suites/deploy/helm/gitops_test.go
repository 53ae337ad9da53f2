//go:build linux

package helm_test

import (
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"redoubt/test/deploy/helm/kube"
)

const oneNode = "replicas: 1\nfounders: 1\n"

// template is helm template.
func (s *site) template(values string) []kube.Object {
	return all[kube.Object](install(s.t, "redoubt", values))
}

// apply is kubectl apply, and expects any Jobs to succeed.
func (s *site) apply(manifest ...kube.Object) {
	s.t.Helper()
	wait, err := s.Apply(manifest)
	s.must(err)
	s.must(wait())
}

// The steps are those of docs/guides/deploy-with-gitops.md.
func TestTasksWithoutHooks(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		apply := func(values string) {
			s.apply(s.template(noHooks + values)...)
			s.must(s.AwaitRollout())
		}
		apply(archived)
		keys := s.writeKeys()
		for _, replicas := range []string{"1", "3"} {
			s.exec(pod0, "rollout", "prepare", "--name=redoubt", "--shards=1", "--replicas="+replicas)
			apply(archived + "replicas: " + replicas)
			s.exec(pod0, "rollout", "finish", "--name=redoubt", "--shards=1", "--replicas="+replicas)
			s.exec(pod0, "rollout", "check", "--name=redoubt", "--shards=1", "--replicas="+replicas)
		}

		token := s.flushByMistake()
		apply(archived + "replicas: 0")
		apply(archived + token)
		s.awaitHealed(keys)

		s.setAuth(newPassword, clusterSecret)
		s.restart()
		s.exec(pod0, "reset-password")
		s.expectPassword(newPassword, password)
	})
}

func TestRestoreHookKeepsWhatItCannotReplace(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("storage: {retentionPolicy: {whenDeleted: Delete}}\n" + archived)
		s.writeKeys()
		moment := now()
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		restore := archived + s.choose(pod0, "^Keep timeline", "--at", moment)
		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade(restore), "whenDeleted=Retain")
		s.expectError(s.tryUpgrade(restore+"extraArgs: [--maxmemroy=1gb]"), "unknown flag")
		expectNoRestart()
		s.expectKeys(keys)
	})
}

func TestAppliedHooksDeleteNothing(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.apply(s.template(noHooks + archived)...)
		s.must(s.AwaitRollout())
		s.writeKeys()
		moment := now()
		keys := s.writeKeys()
		s.awaitArchived(pod0)
		restore := archived + s.choose(pod0, "^Keep timeline", "--at", moment)
		wait, err := s.Apply(s.template(restore))
		s.must(err)
		s.expectError(wait(), "hooks.enabled=false")
		s.expectKeys(keys)
		_, err = s.Apply(s.template(restore + "hooks: {podAnnotations: {a: b}}"))
		s.expectError(err, "immutable")

		s.apply(s.template(noHooks + archived)...)
		s.must(s.AwaitRollout())
		s.DeletePods(pod0, pod1, pod2)
		s.awaitHealed(keys)
	})
}

func TestEmptyPasswordFoundsNoCluster(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.setAuth("", clusterSecret)
		_, err := s.render(loadChart(t, chartDir), "")
		s.expectError(err, "auth.enabled=false")

		s.apply(s.template(noHooks)...)
		for _, pod := range []string{pod0, pod1, pod2} {
			s.eventually(pod+" refuses to start", func() bool { return s.Pod(pod).Restarts > 0 })
		}
		s.setAuth(password, clusterSecret)
		s.must(s.AwaitRollout())
		s.expectPassword(password, newPassword)
	})
}

func TestReleaseWithoutPasswordUpgrades(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.setAuth("", clusterSecret)
		s.upgrade("auth: {enabled: false}")
		s.exec(pod0, "call", "SET", "k", "kept")
		s.must(s.helm.Sync(s.template("")))
		if !strings.Contains(readFile(t, s.logFile), pod0+": warning: the password in the Secret is empty") {
			t.Error("the pod has not warned")
		}
		s.LoseVolumes("data", pod0)
		s.must(s.AwaitRollout())
		s.expectError(s.helm.Test(), "auth.enabled=false")
		s.upgrade("auth: {enabled: false}")
		if got := s.exec(pod0, "call", "GET", "k"); !strings.Contains(got, "kept") {
			t.Errorf("GET returns %q", got)
		}
	})
}

func TestPreviewNeedsNoSecretAndNoClaim(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = `
auth: {enabled: false, clusterSecretKey: "", existingSecret: absent}
storage: {enabled: false}
securityContext: {readOnlyRootFilesystem: true}
podSecurityContext: {runAsUser: 1000660000, fsGroup: 1000660000}
hooks: {keepTestPod: false}
`
		s.upgrade(values)
		s.exec(pod0, "call", "SET", "k", "kept")
		s.upgrade(values + changed)
		if got := s.exec(pod0, "call", "GET", "k"); !strings.Contains(got, "kept") {
			t.Errorf("after an update, GET returns %q", got)
		}
		s.exec(pod0, "backup", "--out", "/data/backup")
		s.exec(pod0, "backup", "verify", "/data/backup")
		s.must(s.helm.Uninstall())
		if pod, err := s.Lookup("v1", "Pod", namespace, "redoubt-check"); err != nil || len(pod) > 0 {
			t.Errorf("the test pod has outlived the release (%v)", err)
		}
	})
}

func TestSecretWithOnlyAPassword(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = "auth: {existingSecret: redis, passwordKey: redis-password, clusterSecretKey: ''}\n"
		s.SetSecret("redis", map[string]string{"redis-password": password})
		s.upgrade(values)
		s.expectPassword(password, newPassword)
		keys := s.writeKeys()
		s.upgrade(values + "replicas: 4\npodsPerMachine: 2")
		s.expectKeys(keys)
	})
}

func TestMistypedFlagChangesNoPod(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.helm.Atomic = true
		s.upgrade("")
		expectNoRestart := s.watchRestarts()
		s.expectError(s.tryUpgrade("extraArgs: [--log-format, json, --maxmemroy=1gb]"), "unknown flag --maxmemroy")
		s.must(s.helm.Test())
		expectNoRestart()
	})
}

func TestHooksFitIntoQuota(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const values = oneNode + "resources: {limits: {cpu: '2'}}\n"
		hard := core.ResourceList{"limits.memory": resource.MustParse("3Gi"), "limits.cpu": resource.MustParse("3")}
		s.apply(&core.ResourceQuota{ObjectMeta: meta.ObjectMeta{Name: "all"}, Spec: core.ResourceQuotaSpec{Hard: hard}})
		s.upgrade(values)
		s.expectError(s.tryUpgrade(values+"hooks: {resources: {limits: {cpu: '1', memory: 2Gi}}}"), "exceeded quota")
		s.upgrade(values)
	})
}

func TestUpgradeAfterManualEdit(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade(oneNode)
		s.SetLimits("redoubt", core.ResourceList{"memory": resource.MustParse("4Gi")})
		s.must(s.AwaitRollout())
		s.expectError(s.tryUpgrade(oneNode), "conflict")
		s.helm.ForceConflicts = true
		s.upgrade(oneNode + "resources: {limits: {memory: 6Gi}}")
	})
}

//go:build linux

package helm_test

import (
	"cmp"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	charts "helm.sh/helm/v4/pkg/chart/v2"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"

	"redoubt/test/deploy/helm/kube"
)

// parentOf returns an application's chart that depends on the chart in dir under each alias.
func parentOf(t *testing.T, dir string, aliases ...string) *charts.Chart {
	parent := &charts.Chart{Metadata: &charts.Metadata{APIVersion: "v2", Name: "app", Version: "1.0.0"}}
	parent.AddDependency(loadChart(t, dir))
	for _, alias := range aliases {
		parent.Metadata.Dependencies = append(parent.Metadata.Dependencies,
			&charts.Dependency{Name: "redoubt", Version: "*", Alias: alias, Condition: alias + ".enabled"})
	}
	return parent
}

func previousChartDir() string { return filepath.Join(*previous, "deploy/helm/redoubt") }

func TestAliasesAreSeparateClusters(t *testing.T) {
	t.Parallel()
	for values, want := range map[string][]string{
		"{cache: {enabled: true}, queue: {enabled: false}}": {"shop-redoubt $(NAMESPACE)/shop"},
		"{cache: {fullnameOverride: shop-redoubt}, queue: {nameOverride: queue}}": {
			"shop-redoubt $(NAMESPACE)/shop", "shop-queue $(NAMESPACE)/shop/shop-queue",
		},
		"": nil,
		"{cache: {shards: 2}, queue: {nameOverride: redoubt-shard2}}": nil,
	} {
		text, err := renderOffline(t, parentOf(t, chartDir, "cache", "queue"), "shop", values)
		if strings.Contains(fmt.Sprint(err), "are both named") != (want == nil) {
			t.Errorf("%s: %v", values, err)
		}
		var got []string
		for _, set := range all[*apps.StatefulSet](decode(t, text)) {
			env := set.Spec.Template.Spec.Containers[0].Env
			i := slices.IndexFunc(env, func(v core.EnvVar) bool { return v.Name == "REDOUBT_INSTALLATION" })
			got = append(got, set.Name+" "+env[i].Value)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: got %q (%v), want %q", values, got, err, want)
		}
	}
}

// Without lookup, the chart has to arrive at the same objects from the values alone.
func TestPreviousReleaseKeepsItsIdentity(t *testing.T) {
	onKubernetes(t, setup{previous: true}, func(s *site) {
		identity := func(chart *charts.Chart, name, values string) (fields []any) {
			text, err := renderOffline(t, chart, name, values)
			s.must(err)
			r := slices.DeleteFunc(decode(t, text), func(o runtime.Object) bool {
				return o.(meta.Object).GetAnnotations()["helm.sh/hook"] != ""
			})
			for _, o := range all[kube.Object](r) {
				fields = append(fields, o.GetName())
			}
			for _, set := range all[*apps.StatefulSet](r) {
				set.Spec.Template = core.PodTemplateSpec{}
				set.Spec.MinReadySeconds = 0
				fields = append(fields, set.Spec)
			}
			for _, service := range all[*core.Service](r) {
				fields = append(fields, service.Spec)
			}
			return fields
		}
		for variant, values := range variants {
			nested := "cache:\n  " + strings.ReplaceAll(cmp.Or(values, "{}"), "\n", "\n  ")
			for _, name := range []string{"shop", "my-redoubt"} {
				want := identity(parentOf(t, previousChartDir(), "cache"), name, nested)
				reusing := loadChart(t, chartDir)
				reusing.Values = loadChart(t, previousChartDir()).Values
				if !reflect.DeepEqual(identity(parentOf(t, chartDir, "cache"), name, nested), want) ||
					!reflect.DeepEqual(identity(reusing, name, values), want) {
					t.Errorf("%s, %s: names, selectors or claims have changed", name, variant)
				}
			}
		}
	})
}

func TestAliasUpgradesFromPreviousRelease(t *testing.T) {
	onKubernetes(t, setup{previous: true}, func(s *site) {
		s.complete(s.helm.Upgrade(s.manifest(parentOf(t, previousChartDir(), "cache"), "cache: {image: {tag: v0.11.0}}")))
		keys := s.writeKeys()
		both := func() *charts.Chart { return parentOf(t, chartDir, "cache", "queue") }
		_, err := s.render(both(), "{cache: {nameOverride: cache}, queue: {nameOverride: queue}}")
		s.expectError(err, "Set fullnameOverride=redoubt to keep")

		s.complete(s.helm.Upgrade(s.manifest(both(), `
cache: {enabled: true, maxClusterVersion: 6, commonLabels: {team: a}}
queue: {nameOverride: queue, replicas: 1, founders: 1, auth: {existingSecret: redoubt}}`)))
		s.expectKeys(keys)
		if size := s.call("redoubt-queue-0", "DBSIZE"); size != "0" {
			t.Errorf("the second alias has %s keys", size)
		}
		_, err = s.render(both(), "queue: {nameOverride: jobs}")
		s.expectError(err, "Set fullnameOverride=redoubt-queue to keep")
		_, err = s.render(both(), "cache: {nameOverride: cache}") // the queue would get the volumes of the cache
		s.expectError(err, "Set fullnameOverride=redoubt to keep")
		_, err = s.render(parentOf(t, chartDir, "cache", "jobs"), "jobs: {nameOverride: jobs}")
		s.expectError(err, "Set fullnameOverride=redoubt-queue to keep")

		s.complete(s.helm.Rollback(1))
		s.expectKeys(keys)
	})
}

func TestUpgradeUnderParentWithGlobals(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		const globals = "global: {storageClass: fast, imagePullSecrets: [registry]}\n"
		s.apply(&core.ConfigMap{ObjectMeta: meta.ObjectMeta{Name: "kube-root-ca.crt"}})
		s.complete(s.helm.Upgrade(s.manifest(parentOf(t, chartDir, "cache"), "")))
		keys := s.writeKeys()
		next := s.manifest(parentOf(t, chartDir, "cache", "queue"),
			globals+"queue: {nameOverride: queue, replicas: 1, founders: 1, auth: {existingSecret: redoubt}}")
		for _, o := range next {
			set, ok := o.(*apps.StatefulSet)
			if ok && (set.Spec.VolumeClaimTemplates[0].Spec.StorageClassName == nil) != (set.Name == "redoubt") {
				t.Errorf("%s has the claims %v", set.Name, set.Spec.VolumeClaimTemplates)
			}
		}
		s.complete(s.helm.Upgrade(next))
		s.expectKeys(keys)
	})
}

// fromParent returns the objects that the values of the next tests refer to, as a parent chart brings them.
func (s *site) fromParent() []kube.Object {
	data := s.certificate(s.ca, "node")
	data["AWS_ACCESS_KEY_ID"] = "dummy"
	data["AWS_SECRET_ACCESS_KEY"] = "dummy"
	data["redis-password"] = password
	data["redoubt.conf"] = "maxclients 123\n"
	name := meta.ObjectMeta{Name: "parent"}
	return []kube.Object{&core.Secret{ObjectMeta: name, StringData: data}, &core.ServiceAccount{ObjectMeta: name}}
}

const needsParent = `
serviceAccountName: parent
auth: {existingSecret: parent, passwordKey: redis-password, existingClusterSecret: redoubt}
tls: {clients: {existingSecret: parent, serverName: localhost}, peers: {existingSecret: parent}}
extraEnv: [{name: TOKEN, valueFrom: {secretKeyRef: {name: parent, key: redis-password}}}]
extraVolumes: [{name: conf, secret: {secretName: parent}}]
extraVolumeMounts: [{name: conf, mountPath: /conf}]
extraArgs: [--config=/conf/redoubt.conf]
`

func TestUpgradeBringsItsSecrets(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.upgrade("")
		keys := s.writeKeys()
		const bucket = "archive: {url: 's3://bucket', endpoint: 'http://127.0.0.1:1', existingSecret: parent}"
		s.helm.Wait = true
		_, err := s.render(loadChart(t, chartDir), bucket)
		s.expectError(err, "the Secret parent does not exist")
		nested := "cache:" + strings.ReplaceAll(needsParent+bucket, "\n", "\n  ")
		s.must(s.helm.Upgrade(append(s.fromParent(), s.manifest(parentOf(t, chartDir, "cache"), nested)...)))
		s.access = s.encrypted(6379)
		s.expectKeys(keys)
	})
}

func TestFirstSyncByArgoCD(t *testing.T) {
	onKubernetes(t, setup{}, func(s *site) {
		s.complete(s.helm.Sync(append(s.fromParent(), s.template(needsParent)...)))
		s.access = s.encrypted(6379)
		if got := s.call(pod0, "CONFIG", "GET", "maxclients"); !strings.Contains(got, "123") {
			t.Errorf("the mounted settings file has no effect: %s", got)
		}
	})
}

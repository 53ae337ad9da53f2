package helm_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"text/template"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/engine"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestValuesReachTheirObjects(t *testing.T) {
	t.Parallel()
	const mirror = "global: {imageRegistry: mirror.test}\n"
	const inVolume, at = "archive:\n  existingClaim: a\n  ", "2026-12-24T18:00:00Z"
	// want is a part of the objects' JSON. With "!", it must be absent.
	for _, c := range []struct{ values, kind, want string }{
		{"auth: {password: 12345678, clusterSecret: s}", "Secret", `"password":"12345678"`},
		{"auth: {enabled: false, clusterSecret: s}", "Secret", `"stringData":{"cluster-secret":"s"}`},
		{"podLabels: null", "Job", `"app":"redoubt-rollout"`},
		{"podLabels: {app.kubernetes.io/name: mine}", "StatefulSet", `"app.kubernetes.io/name":"mine"`},
		{"fixedUser: false", "StatefulSet", `!65532`},
		{"fixedUser: false", "Job", `!65532`},
		{"podSecurityContext: {runAsNonRoot: false}", "Job", `"runAsUser":65532,"runAsNonRoot":false`},
		{"podSecurityContext: {runAsUser: null, fsGroup: null}", "StatefulSet", `!65532`},
		{"securityContext: {readOnlyRootFilesystem: true}", "Pod", `"readOnlyRootFilesystem":true`},
		{"sidecars: [{name: a, image: b}]", "StatefulSet", `},{"name":"a","image":"b"`},
		{"initContainers: [{name: a}]", "StatefulSet", `"initContainers":[{"name":"a"`},
		{"priorityClassName: high", "StatefulSet", `"priorityClassName":"high"`},
		{"service: {type: NodePort}", "Service", `"type":"NodePort"`},
		{"service: {annotations: {a: b}}", "Service", `"annotations":{"a":"b"}`},
		{"service: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8]}", "Service", `["10.0.0.0/8"]`},
		{"storage: {labels: {a: b}, annotations: {c: d}}", "StatefulSet", `{"a":"b"},"annotations":{"c":"d"}`},
		{"storage: {enabled: false}", "StatefulSet", `!volumeClaimTemplates`},
		{"hooks: {annotations: {a: b}}", "Job", `"annotations":{"a":"b","helm.sh/hook"`},
		{"hooks: {podAnnotations: {a: b}}", "Job", `"annotations":{"a":"b"}`},
		{"hooks: {podAnnotations: {a: b}}", "Pod", `"a":"b"`},
		{"hooks: {serviceAccountName: a}", "Job", `"serviceAccountName":"a"`},
		{"extraEnv: [{name: REDOUBT_CONFIG, value: /a}]", "Job", `!REDOUBT_CONFIG`},
		{"readinessProbe: {timeoutSeconds: 9}", "StatefulSet", `"timeoutSeconds":9,"periodSeconds":5`},
		{"readinessProbe: {httpGet: {path: /a}}", "StatefulSet", `"path":"/a","port":"http"`},
		{"livenessProbe: {tcpSocket: {port: http}}", "StatefulSet", `"livenessProbe":{"tcpSocket"`},
		{"podDisruptionBudget: {enabled: false}", "PodDisruptionBudget", `!redoubt`},
		{"podDisruptionBudget: {unhealthyPodEvictionPolicy: AlwaysAllow}", "PodDisruptionBudget", `AlwaysAllow`},
		{noHooks, "StatefulSet", `"namespace":"data"`},
		{"recovery: r1-a", "ConfigMap", `"REDOUBT_RECOVERY":"r1-a"`},
		{"recovery: r1-a", "StatefulSet", `!r1-a`},
		{noHooks + "recovery: r1-a", "StatefulSet", `r1-a`},
		{inVolume + "overwriteTo: " + at, "StatefulSet", at},
		{inVolume + "overwriteTo: " + at, "ConfigMap", "!" + at},
		{inVolume + "restoreTo: " + at + "\n  restoreOver: true", "StatefulSet", at},
		{noHooks + inVolume + "restoreTo: " + at, "StatefulSet", "!" + at},
		{"extraArgs: [--installation=a]", "Job", `!REDOUBT_NODE_INSTALLATION`},
		{mirror, "Job", `"mirror.test/redoubt:`},
		{mirror + "image: {repository: team/db}", "StatefulSet", `"mirror.test/team/db:`},
		{mirror + "image: {repository: own.test/db}", "StatefulSet", `"own.test/db:`},
	} {
		var got strings.Builder
		for _, o := range install(t, "redoubt", c.values) {
			if o.GetObjectKind().GroupVersionKind().Kind != c.kind {
				continue
			}
			if err := json.NewEncoder(&got).Encode(o); err != nil {
				t.Fatal(err)
			}
		}
		if want, absent := strings.CutPrefix(c.want, "!"); strings.Contains(got.String(), want) == absent {
			t.Errorf("%s: want %s in %s", c.values, c.want, &got)
		}
	}
}

const withRules = monitored + "prometheusRule: {enabled: true}\n"

func TestEveryObjectHasCommonMetadata(t *testing.T) {
	t.Parallel()
	for _, object := range install(t, "123", ownSecret+withRules+variants["restore"]+
		"\ncommonLabels: {team: a}\nfullnameOverride: db") {
		o := object.(meta.Object)
		if o.GetNamespace() != "" || !strings.HasPrefix(o.GetName(), "db") ||
			!selects(map[string]string{"team": "a", "app.kubernetes.io/instance": "123"}, o.GetLabels()) {
			t.Errorf("%T %s/%s has the labels %v", o, o.GetNamespace(), o.GetName(), o.GetLabels())
		}
	}
}

func TestInvalidNamesAreRefused(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"1st", "my.app"} {
		if _, err := render(t, name, ""); err == nil || !strings.Contains(err.Error(), "set fullnameOverride") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A chart can read only its own files, so it carries a copy of the rules.
func TestAlertsAreCurrent(t *testing.T) {
	rules, err := os.ReadFile("../../../../deploy/prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	const header = "# A copy of deploy/prometheus/alerts.yml. Generated by: make helm HELM=-write\n"
	expectGenerated(t, chartDir+"/files/alerts.yml", header+string(rules))
}

func TestAlertsSelectOneCluster(t *testing.T) {
	t.Parallel()
	for _, rule := range all[*monitoring.PrometheusRule](install(t, "shop", withRules))[0].Spec.Groups[0].Rules {
		expr := rule.Expr.String()
		metrics := strings.Count(expr, "redoubt_") + strings.Count(expr, "up{")
		if metrics == 0 || strings.Count(expr, `{job=~"redoubt/data/shop-redoubt(-shard[0-9]+)?"`) != metrics {
			t.Errorf("%s: %s", rule.Alert, expr)
		}
	}
}

func TestNotesWarnOfEmptyPassword(t *testing.T) {
	t.Parallel()
	for password, want := range map[string]bool{"": true, "c2VjcmV0": false} {
		lookup := func(_, _, _, _ string) map[string]any {
			return map[string]any{"data": map[string]any{"password": password}}
		}
		chart := loadChart(t, chartDir)
		values, err := util.ToRenderValues(chart, nil, common.ReleaseOptions{Name: "shop", IsUpgrade: true}, nil)
		if err != nil {
			t.Fatal(err)
		}
		renderer := engine.Engine{CustomTemplateFuncs: template.FuncMap{"lookup": lookup}}
		files, err := renderer.RenderWithContext(t.Context(), chart, values)
		if notes := files["redoubt/templates/NOTES.txt"]; err != nil || strings.Contains(notes, "WARNING") != want {
			t.Errorf("password %q: %v: %s", password, err, notes)
		}
	}
}

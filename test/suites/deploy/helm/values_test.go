package helm_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path"
	"strings"
	"testing"
	"text/template"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestValuesReachTheirObjects(t *testing.T) {
	t.Parallel()
	const mirror = "global: {imageRegistry: mirror.test}\n"
	digest := "sha256:" + strings.Repeat("0", 64)
	// want is a part of the objects' JSON. With "!", it must be absent.
	for _, c := range []struct{ values, kind, want string }{
		{"auth: {password: 12345678, clusterSecret: s}", "Secret", `"password":"12345678"`},
		{"auth: {enabled: false, clusterSecret: s}", "Secret", `"stringData":{"cluster-secret":"s"}`},
		{"auth: {password: p, passwordKey: url, clusterSecret: s}", "Secret", `"url":"p"`},
		{ownSecret + "tls: {clients: {existingSecret: a, port: 6380}}", "Secret", `"url":"rediss://default:`},
		{ownSecret + "tls: {clients: {existingSecret: a, port: 6380}}", "Secret", `@redoubt:6380"`},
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
		{"podDisruptionBudget: {unhealthyPodEvictionPolicy: IfHealthyBudget}", "PodDisruptionBudget", `IfHealthy`},
		{"", "PodDisruptionBudget", `AlwaysAllow`},
		{"storage: {enabled: false}", "PodDisruptionBudget", `!AlwaysAllow`},
		{noHooks, "StatefulSet", `"namespace":"data"`},
		{"recovery: r1-a", "ConfigMap", `"REDOUBT_RECOVERY":"r1-a"`},
		{"recovery: r1-a", "StatefulSet", `!r1-a`},
		{noHooks + "recovery: r1-a", "StatefulSet", `r1-a`},
		{"extraArgs: [--installation=a]", "Job", `!REDOUBT_NODE_INSTALLATION`},
		{mirror, "Job", `"mirror.test/redoubt:`},
		{mirror + "image: {repository: team/db}", "StatefulSet", `"mirror.test/team/db:`},
		{mirror + "image: {repository: own.test/db}", "StatefulSet", `"own.test/db:`},
		{mirror + "image: {digest: '" + digest + "'}", "Job", `"mirror.test/redoubt@` + digest + `"`},
		{"global: {imagePullSecrets: [a, {name: b}]}", "Job", `"imagePullSecrets":[{"name":"a"},{"name":"b"}]`},
		{"global: {imagePullSecrets: [b, a]}\nimage: {pullSecrets: [{name: a}]}", "Pod", `[{"name":"a"},{"name":"b"}]`},
		{"global: {imagePullSecrets: a}", "StatefulSet", `"imagePullSecrets":[{"name":"a"}]`},
		{"global: {imagePullSecrets: [{}, ''], storageClass: {}}", "StatefulSet", `!imagePullSecrets`},
		{"commonAnnotations: {a: b, c: d}\nservice: {annotations: {a: own}}", "Service", `{"a":"own","c":"d"}`},
		{"commonAnnotations: {helm.sh/hook: test}", "Job", `!"helm.sh/hook":"test"`},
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
		"\nrecovery: r1-a\ncommonLabels: {team: a}\ncommonAnnotations: {owner: b}\nfullnameOverride: db") {
		o := object.(meta.Object)
		if o.GetNamespace() != "" || !strings.HasPrefix(o.GetName(), "db") ||
			!selects(map[string]string{"team": "a", "app.kubernetes.io/instance": "123"}, o.GetLabels()) {
			t.Errorf("%T %s/%s has the labels %v", o, o.GetNamespace(), o.GetName(), o.GetLabels())
		}
		if o.GetAnnotations()["owner"] != "b" {
			t.Errorf("%T %s has the annotations %v", o, o.GetName(), o.GetAnnotations())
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
		if got := notes(t, "", lookup); strings.Contains(got, "WARNING") != want {
			t.Errorf("password %q: %s", password, got)
		}
	}
}

// lookupFunc stands in for the function "lookup" of the templates.
type lookupFunc func(version, kind, namespace, name string) map[string]any

func (f lookupFunc) engine() engine.Engine {
	return engine.Engine{CustomTemplateFuncs: template.FuncMap{"lookup": f}}
}

// finding returns a lookup in a cluster whose objects are given in YAML, by KIND/NAMESPACE/NAME.
func finding(t *testing.T, objects string) lookupFunc {
	known := parseValues(t, objects)
	return func(_, kind, namespace, name string) map[string]any {
		object, _ := known[path.Join(kind, namespace, name)].(map[string]any)
		return object
	}
}

// notes returns what Helm prints after an upgrade.
func notes(t *testing.T, values string, lookup lookupFunc) string {
	t.Helper()
	chart := loadChart(t, chartDir)
	options := common.ReleaseOptions{Name: "shop", IsUpgrade: true}
	all, err := util.ToRenderValues(chart, parseValues(t, values), options, nil)
	if err != nil {
		t.Fatal(err)
	}
	files, err := lookup.engine().RenderWithContext(t.Context(), chart, all)
	if err != nil {
		t.Fatalf("%s: %v", values, err)
	}
	return files["redoubt/templates/NOTES.txt"]
}

func TestNotesWarnOfSmallMemoryLimit(t *testing.T) {
	t.Parallel()
	for limit, want := range map[string]bool{
		"192Mi": true, "511M": true, "0.25Gi": true, "268435456": true, "'2e8'": true, "200000Ki": true,
		"512Mi": false, "512M": false, "0.5Gi": false, "1G": false, "1Ti": false, "1073741824": false, "'1e9'": false,
		"0": false, "null": false,
	} {
		got := notes(t, "resources: {limits: {memory: "+limit+"}}", finding(t, ""))
		if strings.Contains(got, "WARNING: the memory limit") != want {
			t.Errorf("%s: %s", limit, got)
		}
	}
	for _, values := range []string{"resources: null", "resources: {limits: null}"} {
		if got := notes(t, values, finding(t, "")); strings.Contains(got, "WARNING") {
			t.Errorf("%s: %s", values, got)
		}
	}
}

func TestNotesWarnOfNetworkPolicy(t *testing.T) {
	t.Parallel()
	for policy, want := range map[string]bool{
		"{}": true, "{from: []}": true, "{from: null}": true, "{enabled: false}": false,
		"{from: [{namespaceSelector: {}}, {podSelector: {}}]}": false,
	} {
		got := notes(t, "networkPolicy: "+policy, finding(t, ""))
		if strings.Contains(got, "blocks clients outside") != want {
			t.Errorf("%s: %s", policy, got)
		}
	}
}

func TestURLEscapesPassword(t *testing.T) {
	t.Parallel()
	const want = `a b+c@d:e/f?g#h%i"ü`
	secret := all[*core.Secret](install(t, "shop", fmt.Sprintf("auth: {password: %q, clusterSecret: s}", want)))[0]
	parsed, err := url.Parse(secret.StringData["url"])
	if err != nil {
		t.Fatal(err)
	}
	if got, _ := parsed.User.Password(); got != want || parsed.Scheme != "redis" || parsed.Host != "shop-redoubt:6379" {
		t.Errorf("the URL is %s", parsed)
	}
}

func TestGlobalStorageClassAppliesOnlyToNewVolumes(t *testing.T) {
	t.Parallel()
	const (
		fast   = "global: {storageClass: fast}\n"
		online = "ConfigMap/data/kube-root-ca.crt: {data: {}}\n"
		set    = online + "StatefulSet/data/redoubt: {spec: {volumeClaimTemplates: [{spec: {%s}}]}}"
		claim  = online + "PersistentVolumeClaim/data/data-redoubt-0: {spec: {storageClassName: %s}}"
	)
	for _, c := range []struct{ name, values, objects, want string }{
		{"install", fast, online, "fast"},
		{"--create-namespace", fast, "ConfigMap/kube-system/kube-root-ca.crt: {data: {}}", "fast"},
		{"no provisioning", "global: {storageClass: '-'}", online, ""},
		{"own class", fast + "storage: {className: own}", online, "own"},
		{"helm template", fast, "", "unset"},
		{"upgrade of a chart that ignored it", fast, fmt.Sprintf(set, "volumeMode: Filesystem"), "unset"},
		{"changed", fast, fmt.Sprintf(set, "storageClassName: slow"), "slow"},
		{"removed", "", fmt.Sprintf(set, "storageClassName: fast"), "fast"},
		{"recreated on other volumes", fast, fmt.Sprintf(claim, "standard"), "unset"},
		{"recreated on its volumes", fast, fmt.Sprintf(claim, "fast"), "fast"},
	} {
		options := common.ReleaseOptions{Name: "redoubt", Namespace: namespace}
		text, err := renderChart(t, finding(t, c.objects).engine(), loadChart(t, chartDir), options, c.values)
		if err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		class := all[*apps.StatefulSet](decode(t, text))[0].Spec.VolumeClaimTemplates[0].Spec.StorageClassName
		if got := *cmp.Or(class, new("unset")); got != c.want {
			t.Errorf("%s: the class is %q, want %q", c.name, got, c.want)
		}
	}
}

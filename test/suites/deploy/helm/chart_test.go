// Package helm_test lints and renders the Helm chart, decodes the result as strictly as a Kubernetes API server does,
// and runs the rendered pods as local processes. Run it with make helm, which compiles the Kubernetes packages faster.
package helm_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	monitoring "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/v2/lint"
	"helm.sh/helm/v4/pkg/chart/v2/lint/support"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/intstr"
)

var write = flag.Bool("write", false, "update deploy/kubernetes.yaml and the chart's alerts")

const (
	chartDir     = "../../../../deploy/helm/redoubt"
	manifestFile = "../../../../deploy/kubernetes.yaml"
	namespace    = "data"
	// oldestKubernetes is the first version whose preStop hooks can sleep.
	oldestKubernetes = "v1.30.0"
)

// A pair of age keys that protects nothing but the archives of these tests.
const (
	identity  = "AGE-SECRET-KEY-1SFRX9U2TT99DHS267PKGK8ASX93UYQVWKLLJAT3ETWXR2RSL5SAQLGWZU4"
	recipient = "age1lkfk48drp0cv52axxt59nz4c2wz42t89fyag699alkwg4q2v53gqfhl06c"
)

// Values that the tests combine. No test connects to the S3 endpoint.
const (
	ownSecret = "auth: {password: 'p$(POD): #', clusterSecret: 0123456789abcdef0123456789abcdef}\n"
	withTLS   = "tls: {clients: {existingSecret: tls, serverName: localhost, authClients: 'yes'}, peers: {existingSecret: tls}}\n"
	noHooks   = "hooks: {enabled: false}\n"
	toVolume  = "archive: {existingClaim: shared, keep: 48h}\n"
	toBucket  = "archive: {url: 's3://bucket/prefix', endpoint: 'http://127.0.0.1:1', region: here, existingSecret: s3,\n" +
		"  recipient: " + recipient + "}\n"
	numbers   = "{image: {tag: 20261229}, maxClusterVersion: 6, stopWaitSeconds: 0, archive: {existingClaim: shared, keep: 0}}"
	monitored = "serviceMonitor: {enabled: true, existingSecret: prometheus, labels: {release: prometheus}}\n"
	placed    = `
image: {tag: v9, pullSecrets: [{name: registry}]}
replicas: 5
founders: 5
extraArgs: [--reads=linearizable]
extraEnv: [{name: REDOUBT_LOG_FORMAT, value: json}]
storage: {size: 1Ti, className: fast}
serviceAccountName: archiver
supplementalGroups: [1000000]
podAnnotations: {a: b}
podLabels: {team: c}
nodeSelector: {disk: ssd}
tolerations: [{key: dedicated, operator: Exists}]
topologySpreadConstraints: [{maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule}]
affinity: {nodeAffinity: {}}
networkPolicy: {from: [{namespaceSelector: {}}]}
`
)

var variants = map[string]string{
	"defaults":          "",
	"one node":          "{replicas: 1, founders: 1, networkPolicy: {enabled: false}}",
	"both ports":        "tls: {clients: {existingSecret: tls, port: 6380, keepPlain: true}}\n" + monitored,
	"other port":        "tls: {clients: {existingSecret: tls, port: 6380}}",
	"numbers":           numbers,
	"no founders":       "founders: 0",
	"restore":           "installation: old/shop\narchive: {existingClaim: shared, identitySecret: age}",
	"shards":            "shards: 3\n" + monitored,
	"existing secret":   "auth: {existingSecret: other}\n" + monitored,
	"archive in volume": ownSecret + toVolume,
	"everything":        ownSecret + withTLS + toBucket + monitored + placed,
}

func TestLint(t *testing.T) {
	t.Parallel()
	version, err := common.ParseKubeVersion(oldestKubernetes)
	if err != nil {
		t.Fatal(err)
	}
	for name, values := range variants {
		for _, message := range lint.RunAll(chartDir, parseValues(t, values), namespace,
			lint.WithKubeVersion(version)).Messages {
			if message.Severity > support.InfoSev {
				t.Errorf("%s: %v", name, message)
			}
		}
	}
}

// TestReferences checks what decoding cannot: that selectors, port names and service names lead somewhere.
func TestReferences(t *testing.T) {
	t.Parallel()
	for name, values := range variants {
		whole := install(t, "shop", values)
		sets := all[*apps.StatefulSet](whole)
		set := sets[len(sets)-1]
		r := slices.DeleteFunc(whole, func(o runtime.Object) bool {
			return o.(meta.Object).GetLabels()["app"] != set.Name
		})
		container := set.Spec.Template.Spec.Containers[0]
		selectors := []map[string]string{
			set.Spec.Selector.MatchLabels, all[*policy.PodDisruptionBudget](r)[0].Spec.Selector.MatchLabels,
		}
		ports := []intstr.IntOrString{
			container.StartupProbe.HTTPGet.Port, container.ReadinessProbe.HTTPGet.Port,
			container.LivenessProbe.HTTPGet.Port,
		}
		services := all[*core.Service](r)
		for _, service := range services {
			selectors = append(selectors, service.Spec.Selector)
			for _, port := range service.Spec.Ports {
				ports = append(ports, port.TargetPort)
			}
		}
		for _, rules := range all[*networking.NetworkPolicy](r) {
			selectors = append(selectors, rules.Spec.PodSelector.MatchLabels)
			for _, rule := range rules.Spec.Ingress {
				for _, port := range rule.Ports {
					ports = append(ports, *port.Port)
				}
			}
		}
		for _, selector := range selectors {
			if len(selector) == 0 || !selects(selector, set.Spec.Template.Labels) {
				t.Errorf("%s: %v does not select the pods", name, selector)
			}
		}
		for _, port := range ports {
			if !slices.ContainsFunc(container.Ports, func(p core.ContainerPort) bool { return p.Name == port.StrVal }) {
				t.Errorf("%s: the container has no port %s", name, port.String())
			}
		}
		if !slices.ContainsFunc(services, func(s *core.Service) bool {
			return s.Name == set.Spec.ServiceName && s.Spec.ClusterIP == core.ClusterIPNone &&
				s.Spec.PublishNotReadyAddresses
		}) {
			t.Errorf("%s: %s is no headless service for pods that are not ready", name, set.Spec.ServiceName)
		}
	}
}

func selects(selector, in map[string]string) bool {
	return labels.SelectorFromSet(selector).Matches(labels.Set(in))
}

// The alerts need each node once, in a job whose name begins with "redoubt".
func TestServiceMonitor(t *testing.T) {
	t.Parallel()
	r := install(t, "shop", monitored)
	monitor := all[*monitoring.ServiceMonitor](r)[0].Spec
	var jobs []string
	for _, service := range all[*core.Service](r) {
		for _, port := range service.Spec.Ports {
			if selects(monitor.Selector.MatchLabels, service.Labels) && port.Name == monitor.Endpoints[0].Port {
				jobs = append(jobs, *monitor.Endpoints[0].RelabelConfigs[0].Replacement)
			}
		}
	}
	if len(jobs) != 1 || !strings.HasPrefix(jobs[0], "redoubt") {
		t.Errorf("the nodes are scraped by the jobs %q", jobs)
	}
}

func TestValuesReachThePod(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ values, variable, want string }{
		{numbers, "REDOUBT_ARCHIVE_KEEP", "0"},
		{numbers, "REDOUBT_STOP_WAIT", "0s"},
		{"archive: {existingClaim: a, maxBytes: 50000000000}", "REDOUBT_ARCHIVE_MAX_BYTES", "50000000000"},
		{"extraEnv: [{name: REDOUBT_SELF_HEAL, value: 'false'}]", "REDOUBT_SELF_HEAL", "false"},
	} {
		var got []string
		for _, variable := range nodeSpec(t, c.values).Containers[0].Env {
			if variable.Name == c.variable {
				got = append(got, variable.Value)
			}
		}
		if !slices.Equal(got, []string{c.want}) {
			t.Errorf("%s: %s has the values %q, want %q", c.values, c.variable, got, c.want)
		}
	}
	if image := nodeSpec(t, numbers).Containers[0].Image; !strings.HasSuffix(image, ":20261229") {
		t.Errorf("the image is %s", image)
	}
}

// nodeSpec returns the pod of the home shard.
func nodeSpec(t *testing.T, values string) core.PodSpec {
	return all[*apps.StatefulSet](install(t, "redoubt", values))[0].Spec.Template.Spec
}

func TestOwnSpreadReplacesThatOfTheChart(t *testing.T) {
	t.Parallel()
	const own = "topologySpreadConstraints: [{maxSkew: 7, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule}]"
	if got := nodeSpec(t, own).TopologySpreadConstraints; len(got) != 1 || got[0].MaxSkew != 7 {
		t.Errorf("the constraints are %v", got)
	}
	if got := nodeSpec(t, placed).TopologySpreadConstraints; len(got) != 2 {
		t.Errorf("beside a constraint for zones, the constraints are %v", got)
	}
}

func TestWrongValues(t *testing.T) {
	t.Parallel()
	for values, want := range map[string]string{
		"replica: 3":                             "replica",
		"recovery: --recovery r1-a":              "recovery",
		"shards: 0":                              "shards",
		"founders: 2":                            "founders",
		"auth: {password: a}":                    "both auth.password and auth.clusterSecret",
		"auth: {existingSecret: a, password: b}": "auth.existingSecret excludes",
		"archive: {url: /archive}":               "url",
		"archive: {url: 's3://bucket', existingClaim: a}": "exclude each other",
		"archive: {existingSecret: a}":                    "need archive.url",
		"archive: {keep: 48h}":                            "need archive.url or archive.existingClaim",
		"tls: {clients: {authClients: true}}":             "authClients",
		"serviceMonitor: {enabled: true}":                 "serviceMonitor.existingSecret",
		"podLabels: {app: other}":                         "podLabels",
		"commonLabels: {app: other}":                      "commonLabels",
		"auth: {enabled: false, password: a}":             "excludes auth.password",
		"auth: {password: 12345678901234567890}":          "auth/password",
		"image: {digest: latest}":                         "digest",
		"prometheusRule: {enabled: true}":                 "needs serviceMonitor",

		"{replicas: 0, storage: {retentionPolicy: {whenScaled: Delete}}}": "delete all volumes",
		"auth: {clusterSecret: a, existingClusterSecret: b}":              "excludes auth.existingClusterSecret",

		"tls: {clients: {existingSecret: a, keepPlain: true}}": "another port",
	} {
		if _, err := render(t, "redoubt", values); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error about %q", values, err, want)
		}
	}
}

// helm upgrade --reuse-values brings along the defaults of the running release's chart.
func TestRemovedValues(t *testing.T) {
	t.Parallel()
	want, err := render(t, "redoubt", "")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"restoreTo", "overwriteTo", "restoreWithout", "restoreOver"} {
		for _, value := range []string{"''", "false", "null"} {
			if got, err := render(t, "redoubt", "archive: {"+key+": "+value+"}"); err != nil || got != want {
				t.Errorf("%s=%s has an effect: %v", key, value, err)
			}
		}
		refusal := regexp.MustCompile("archive." + key + ".*recover --plan --at TIME.*recovery=TOKEN")
		for _, value := range []string{"2026-01-02T18:00:00Z", "yesterday", "true"} {
			if _, err := render(t, "redoubt", "archive: {"+key+": "+value+"}"); !refusal.MatchString(fmt.Sprint(err)) {
				t.Errorf("%s=%s: %v", key, value, err)
			}
		}
	}
}

const manifestHeader = `# The Helm chart in helm/redoubt with its default values and without its hooks: see docs/guides/deploy-on-kubernetes.md. Set "image" below, then:
#   kubectl create secret generic redoubt --from-literal=password=$(openssl rand -hex 32) \
#     --from-literal=cluster-secret=$(openssl rand -hex 32)
#   kubectl apply -f deploy/kubernetes.yaml
# Generated by: make helm HELM=-write
`

func TestManifestIsCurrent(t *testing.T) {
	t.Parallel()
	options := common.ReleaseOptions{Name: "redoubt", Namespace: "default"}
	text, err := renderChart(t, engine.Engine{Strict: true}, loadChart(t, chartDir), options, noHooks)
	if err != nil {
		t.Fatal(err)
	}
	expectGenerated(t, manifestFile, manifestHeader+text)
}

// expectGenerated compares a file with the text, or updates it with -write.
func expectGenerated(t *testing.T, file, text string) {
	t.Helper()
	if *write {
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if present, err := os.ReadFile(file); err != nil || string(present) != text {
		t.Errorf("%s is out of date (%v): make helm HELM=-write", file, err)
	}
}

//go:build linux

package helm_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"text/template"
	"time"

	"helm.sh/helm/v4/pkg/chart/common"
	charts "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/engine"

	"redoubt/test/certs"
	"redoubt/test/deploy/helm/kube"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const (
	password      = "secret"
	clusterSecret = "ssssssssssssssssssssssssssssssss"
	pod0          = "redoubt-0"
	pod1          = "redoubt-1"
	pod2          = "redoubt-2"
)

// site is a stand-in for Kubernetes with the release "redoubt", as an operator sees it.
type site struct {
	*kube.Cluster
	t       *testing.T
	helm    *kube.Release
	ca      *certs.CA
	access  access // of the test's own commands, and of new writers
	logFile string
}

// setup describes a site. Its zero value has three machines, the latest Kubernetes and the speed of the flag.
type setup struct {
	machines int
	speed    int
	version  kube.Version
	released bool // whether the test needs the chart and the image of 0.8.0
	previous bool // or those of 0.11.0

	beforeTokens bool // or those of 0.10.0, which then take the place of 0.11.0
}

// onKubernetes runs a test in parallel with others, on a site that has the Secrets and the claim to which the values
// refer.
func onKubernetes(t *testing.T, with setup, test func(*site)) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	args := []string{
		"-program=" + buildProgram(), "-logs=" + *logs,
		fmt.Sprint("-speed=", *speed), fmt.Sprint("-realtime=", *realTime), fmt.Sprint("-updates=", *updates),
	}
	current := imageOf(t, "../../../..", buildProgram())
	var former kube.Image
	build := buildPrevious
	flag, tag := "-previous=", ":v0.11.0"
	if with.released {
		tier.Long(t) // as for every release but the last: see nodetest.BuildRelease
		build = buildReleased
		flag, tag = "-released=", ":v0.8.0"
	}
	if with.beforeTokens {
		build = buildBeforeTokens
		tag = ":v0.10.0"
	}
	if with.released || with.previous || with.beforeTokens {
		dir, err := build()
		if err != nil {
			nodetest.Missing(t, fmt.Sprint("the history of git: ", err))
		}
		args = append(args, flag+dir)
		former = imageOf(t, dir, filepath.Join(dir, "redoubt"))
	}
	pull := func(image string) kube.Image {
		if strings.HasSuffix(image, tag) {
			return former
		}
		return current
	}
	kube.Run(t, args, func(start func(kube.Config) *kube.Cluster) {
		log := createLog(t)
		cluster := start(kube.Config{
			Namespace: namespace, Machines: cmp.Or(with.machines, 3), Pull: pull, Speed: cmp.Or(with.speed, *speed),
			Version: cmp.Or(with.version, kube.V137), Log: log,
		})
		s := &site{
			Cluster: cluster,
			t:       t,
			logFile: log.Name(),
			helm:    cluster.NewRelease("redoubt"),
			ca:      certs.NewCA(t, "ca"),
			access:  plain(password),
		}
		s.setAuth(password, clusterSecret)
		s.SetSecret("age", map[string]string{"identity": identity})
		s.issue("tls", s.ca, "node")
		s.CreateSharedClaim("shared", 0o777)
		test(s)
	})
}

// createLog creates the log of a site, whose end is shown if the test fails.
func createLog(t *testing.T) *os.File {
	file, err := os.Create(filepath.Join(cmp.Or(*logs, t.TempDir()), strings.ReplaceAll(t.Name(), "/", "-")+".log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		file.Close()
		if t.Failed() && *logs == "" {
			lines := strings.SplitAfter(readFile(t, file.Name()), "\n")
			t.Log(strings.Join(lines[max(0, len(lines)-300):], ""))
		}
	})
	return file
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) expectError(err error, want string) {
	s.t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) {
		s.t.Fatalf("the error is %v, want one about %q", err, want)
	}
}

func (s *site) eventually(what string, ok func() bool) {
	s.t.Helper()
	nodetest.Eventually(s.t, what, ok)
}

func (s *site) setAuth(password, clusterSecret string) {
	s.SetSecret("redoubt", map[string]string{"password": password, "cluster-secret": clusterSecret})
}

// issue writes a new certificate to a Secret, as cert-manager does.
func (s *site) issue(secret string, ca *certs.CA, commonName string) {
	s.SetSecret(secret, s.certificate(ca, commonName))
}

func (s *site) certificate(ca *certs.CA, commonName string) map[string]string {
	pair := ca.Issue(commonName, time.Now().Add(time.Hour))
	return map[string]string{
		"tls.crt": readFile(s.t, pair.Cert), "tls.key": readFile(s.t, pair.Key), "ca.crt": readFile(s.t, ca.File),
	}
}

// manifest renders the next revision.
func (s *site) manifest(chart *charts.Chart, values string) []kube.Object {
	s.t.Helper()
	text, err := s.render(chart, values)
	s.must(err)
	return all[kube.Object](decode(s.t, text))
}

func (s *site) render(chart *charts.Chart, values string) (string, error) {
	s.Logf("values: %q", values)
	revision := s.helm.Revision() + 1
	options := common.ReleaseOptions{
		Name:      "redoubt",
		Namespace: namespace,
		Revision:  revision,
		IsInstall: revision == 1,
		IsUpgrade: revision > 1,
	}
	return s.renderWith(chart, options, values)
}

func (s *site) renderWith(chart *charts.Chart, options common.ReleaseOptions, values string) (string, error) {
	return renderChart(s.t, engine.Engine{CustomTemplateFuncs: template.FuncMap{"lookup": s.Lookup}}, chart,
		options, values)
}

// tryUpgrade is helm upgrade --install with the present chart.
func (s *site) tryUpgrade(values string) error {
	return s.helm.Upgrade(s.manifest(loadChart(s.t, chartDir), values))
}

func (s *site) releasedChart() *charts.Chart {
	return loadChart(s.t, filepath.Join(*released, "deploy/helm/redoubt"))
}

// tryPrevious is helm upgrade --install with the chart and the image of 0.11.0.
func (s *site) tryPrevious(values string) error {
	return s.helm.Upgrade(s.manifest(loadChart(s.t, previousChartDir()), "image: {tag: v0.11.0}\n"+values))
}

// tryReleased is helm upgrade --install with the chart and the image of 0.8.0.
func (s *site) tryReleased(values string) error {
	return s.helm.Upgrade(s.manifest(s.releasedChart(), "image: {tag: v0.8.0}\n"+values))
}

// complete expects that a command of Helm has succeeded, and that the release becomes ready and passes helm test.
func (s *site) complete(err error) {
	s.t.Helper()
	s.must(err)
	s.must(s.AwaitRollout())
	s.must(s.helm.Test())
}

func (s *site) upgrade(values string) {
	s.t.Helper()
	s.complete(s.tryUpgrade(values))
}

// upgradeToNoPods stops the home shard, and keeps its volumes.
func (s *site) upgradeToNoPods(values string) {
	s.t.Helper()
	s.must(s.tryUpgrade("replicas: 0\n" + values))
	s.eventually("the pods are gone", func() bool {
		return !s.Pod(pod0).Exists && !s.Pod(pod1).Exists && !s.Pod(pod2).Exists
	})
}

// restart replaces all pods by a rolling update that runs no hook.
func (s *site) restart() {
	s.t.Helper()
	s.RolloutRestart("redoubt")
	s.must(s.AwaitRollout())
}

// watchRestarts returns a function that checks that the first three pods have not restarted since.
func (s *site) watchRestarts() (expectNone func()) {
	before := map[string]kube.PodStatus{pod0: s.Pod(pod0), pod1: s.Pod(pod1), pod2: s.Pod(pod2)}
	return func() {
		s.t.Helper()
		for name, was := range before {
			if is := s.Pod(name); is.Addr != was.Addr || is.Restarts != was.Restarts || is.Terminating {
				s.t.Errorf("%s has restarted", name)
			}
		}
	}
}

// exec runs a subcommand in a pod, and expects it to succeed.
func (s *site) exec(pod string, args ...string) string {
	s.t.Helper()
	out, err := s.Exec(pod, nil, append([]string{"redoubt"}, args...)...)
	if err != nil {
		s.t.Fatalf("redoubt %s in %s: %v: %s", args, pod, err, out)
	}
	return out
}

// awaitStatus repeats redoubt status in a pod until the output meets a condition.
func (s *site) awaitStatus(pod, what string, ok func(out string) bool, flags ...string) {
	s.t.Helper()
	for start := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		out, err := s.Exec(pod, nil, append([]string{"redoubt", "status"}, flags...)...)
		if ok(out) {
			return
		}
		if time.Since(start) > nodetest.Patience {
			s.t.Fatalf("the status in %s never shows %s (%v):\n%s", pod, what, err, out)
		}
	}
}

// awaitVoters waits until the cluster consists of n reachable voters.
func (s *site) awaitVoters(n int) {
	s.t.Helper()
	s.awaitStatus(pod0, fmt.Sprint(n, " voters"), func(out string) bool {
		var status struct {
			Nodes []struct{ Role, Error string }
		}
		ok := json.Unmarshal([]byte(out), &status) == nil && len(status.Nodes) == n
		for _, node := range status.Nodes {
			ok = ok && node.Error == "" && (node.Role == "leader" || node.Role == "follower")
		}
		return ok
	}, "--json")
}

// call repeats a command until a pod answers it without an error.
func (s *site) call(pod string, args ...string) string {
	s.t.Helper()
	var reply any
	s.eventually(fmt.Sprint(pod, " answers ", args), func() bool {
		var err error
		reply, err = s.access.do(s.Pod(pod).Addr, args...)
		return err == nil
	})
	return fmt.Sprint(reply)
}

// info returns a field of INFO.
func (s *site) info(pod, field string) string {
	s.t.Helper()
	match := regexp.MustCompile(`(?m)^` + field + `:(\S*)`).FindStringSubmatch(s.call(pod, "INFO", "raft", "archive"))
	if match == nil {
		s.t.Fatalf("INFO of %s has no field %s", pod, field)
	}
	return match[1]
}

// leadFrom moves the leadership to a pod.
func (s *site) leadFrom(pod string) {
	s.t.Helper()
	s.call(pod, "RAFT", "TRANSFER", s.info(pod, "raft_node_id"))
	s.eventually(pod+" leads", func() bool { return s.info(pod, "raft_role") == "leader" })
}

func containing(text string) func(string) bool {
	return func(out string) bool { return strings.Contains(out, text) }
}

// auth returns the values with which the chart creates the Secret.
func auth(password, clusterSecret string) string {
	return fmt.Sprintf("auth: {password: %q, clusterSecret: %q}\n", password, clusterSecret)
}

func (s *site) hasSecret() bool {
	secret, err := s.Lookup("v1", "Secret", namespace, "redoubt")
	s.must(err)
	return len(secret) > 0
}

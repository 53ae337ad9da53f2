package helm_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"

	"redoubt/test/certs"
	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

// kubelet runs the pods of a release as local processes. It replaces each address of a pod by a loopback address, and each
// volume by a directory.
type kubelet struct {
	t         *testing.T
	release   release
	shard     int // the index of the StatefulSet that the methods refer to
	ca        *certs.CA
	secrets   map[string]map[string]string
	addresses map[string]string // by pod:port
	claims    string            // has a directory for each volume claim
}

func newKubelet(t *testing.T, values string) *kubelet {
	k := &kubelet{t: t, release: install(t, "redoubt", values), ca: certs.NewCA(t, "ca"), addresses: map[string]string{}, claims: t.TempDir()}
	pair := k.ca.Issue("node", time.Now().Add(time.Hour))
	auth := map[string]string{"password": "secret", "cluster-secret": strings.Repeat("s", 32)}
	k.secrets = map[string]map[string]string{
		"redoubt": auth,
		"other":   auth,
		"age":     {"identity": identity},
		"s3":      {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy"},
		"tls":     {"tls.crt": k.read(pair.Cert), "tls.key": k.read(pair.Key), "ca.crt": k.read(k.ca.File)},
	}
	for _, secret := range all[*core.Secret](k.release) {
		k.secrets[secret.Name] = secret.StringData
	}
	return k
}

func (k *kubelet) read(file string) string {
	text, err := os.ReadFile(file)
	if err != nil {
		k.t.Fatal(err)
	}
	return string(text)
}

func (k *kubelet) statefulSet() *apps.StatefulSet { return all[*apps.StatefulSet](k.release)[k.shard] }

func (k *kubelet) podName(ordinal int) string { return fmt.Sprint(k.statefulSet().Name, "-", ordinal) }

func (k *kubelet) container() *core.Container {
	return &k.statefulSet().Spec.Template.Spec.Containers[0]
}

// address returns the loopback address that stands for a port of a pod. The container must declare the port.
func (k *kubelet) address(pod, port string) string {
	for _, p := range k.container().Ports {
		if p.Name == port || fmt.Sprint(p.ContainerPort) == port {
			key := pod + ":" + p.Name
			if k.addresses[key] == "" {
				k.addresses[key] = ports.Helm.Free(k.t)
			}
			return k.addresses[key]
		}
	}
	k.t.Fatalf("the container has no port %s", port)
	return ""
}

// podAddress matches the addresses at which a pod listens, those of a given pod, and those of the headless service.
var podAddress = regexp.MustCompile(`(?:(0\.0\.0\.0)|(?:(redoubt[-\w]*-\d+)\.)?(redoubt[-\w]*)-peers(?:\.` + namespace + `\.svc)?):(\d+)`)

// localize replaces the addresses in a setting of a pod. The headless service leads to the first pod.
func (k *kubelet) localize(pod, setting string) string {
	return podAddress.ReplaceAllStringFunc(setting, func(addr string) string {
		switch m := podAddress.FindStringSubmatch(addr); {
		case m[1] != "":
			return k.address(pod, m[4])
		case m[2] != "":
			return k.address(m[2], m[4])
		default:
			return k.address(m[3]+"-0", m[4])
		}
	})
}

// volume returns the directory that stands for a volume of a pod.
func (k *kubelet) volume(pod, name string) string {
	set := k.statefulSet()
	for _, claim := range set.Spec.VolumeClaimTemplates {
		if claim.Name == name {
			return k.directory(filepath.Join(k.claims, name+"-"+pod), nil)
		}
	}
	for _, v := range set.Spec.Template.Spec.Volumes {
		switch {
		case v.Name != name:
		case v.Secret != nil:
			return k.directory(k.t.TempDir(), k.secrets[v.Secret.SecretName])
		case v.PersistentVolumeClaim != nil:
			return k.directory(filepath.Join(k.claims, v.PersistentVolumeClaim.ClaimName), nil)
		}
	}
	k.t.Fatalf("the pod has no volume %s", name)
	return ""
}

func (k *kubelet) directory(dir string, files map[string]string) string {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		k.t.Fatal(err)
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			k.t.Fatal(err)
		}
	}
	return dir
}

// pod prepares the process of the pod with an ordinal.
func (k *kubelet) pod(ordinal int) *nodetest.Process {
	name := k.podName(ordinal)
	p := nodetest.NewProcess(k.t, binary, ordinal+1, k.address(name, "redis"))
	fields := map[string]string{"metadata.name": name, "metadata.namespace": namespace}
	var references []string // pairs of $(NAME) and its value
	for _, variable := range append(k.variablesFromMaps(), k.container().Env...) {
		value := strings.NewReplacer(references...).Replace(variable.Value)
		switch from := variable.ValueFrom; {
		case from == nil:
			value = k.localize(name, value)
		case from.FieldRef != nil:
			value = fields[from.FieldRef.FieldPath]
		default:
			value = k.secrets[from.SecretKeyRef.Name][from.SecretKeyRef.Key]
		}
		if variable.ValueFrom != nil && value == "" {
			k.t.Fatalf("%s refers to nothing", variable.Name)
		}
		for _, mount := range k.container().VolumeMounts {
			if rest, ok := strings.CutPrefix(value, mount.MountPath); ok {
				value = k.volume(name, mount.Name) + rest
				break
			}
		}
		references = append(references, "$("+variable.Name+")", value)
		p.Env = append(p.Env, variable.Name+"="+value)
	}
	p.Args = nil
	for _, arg := range k.container().Args {
		p.Args = append(p.Args, k.localize(name, strings.NewReplacer(references...).Replace(arg)))
	}
	return p
}

// pods prepares the processes of all replicas.
func (k *kubelet) pods() (pods []*nodetest.Process) {
	for ordinal := range int(*k.statefulSet().Spec.Replicas) {
		pods = append(pods, k.pod(ordinal))
	}
	return pods
}

// variablesFromMaps returns the variables that the container takes from ConfigMaps.
func (k *kubelet) variablesFromMaps() (variables []core.EnvVar) {
	configMaps := all[*core.ConfigMap](k.release)
	for _, source := range k.container().EnvFrom {
		i := slices.IndexFunc(configMaps, func(m *core.ConfigMap) bool { return m.Name == source.ConfigMapRef.Name })
		if i < 0 {
			k.t.Fatalf("the release has no ConfigMap %s", source.ConfigMapRef.Name)
		}
		for name, value := range configMaps[i].Data {
			variables = append(variables, core.EnvVar{Name: name, Value: value})
		}
	}
	return variables
}

// upgradeWithoutRestart changes the values of the release, and checks that Kubernetes would restart no pod for that.
func (k *kubelet) upgradeWithoutRestart(values string) {
	k.t.Helper()
	before := k.statefulSet().Spec.Template
	k.release = install(k.t, "redoubt", values)
	if !reflect.DeepEqual(k.statefulSet().Spec.Template, before) {
		k.t.Error("the template of the pods has changed")
	}
}

// execIn runs a subcommand as kubectl exec does.
func execIn(p *nodetest.Process, args ...string) ([]byte, error) {
	cmd := exec.Command(binary, args...)
	cmd.Env = p.Env
	return cmd.CombinedOutput()
}

// passes reports whether a probe of a pod succeeds.
func (k *kubelet) passes(ordinal int, probe *core.Probe) bool {
	get := probe.HTTPGet
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true} // as the kubelet
	client := http.Client{Transport: transport, Timeout: nodetest.Patience}
	addr := k.address(k.podName(ordinal), get.Port.StrVal)
	reply, err := client.Get(strings.ToLower(string(get.Scheme)) + "://" + addr + get.Path)
	if err != nil {
		return false
	}
	defer reply.Body.Close()
	return reply.StatusCode == http.StatusOK
}

// TestSettingsAreAccepted also finds misspelled variables, which the program reports as having no effect.
func TestSettingsAreAccepted(t *testing.T) {
	t.Parallel()
	for name, values := range variants {
		p := newKubelet(t, values).pod(0)
		if out, err := execIn(p, append([]string{"check-config"}, p.Args...)...); err != nil || strings.Contains(string(out), "no effect") {
			t.Errorf("%s: %v: %s", name, err, out)
		}
	}
}

// start starts the stopped pods, and waits until all pass their probes and are voters of one cluster with the archive in some state.
func (k *kubelet) start(archive string, pods ...*nodetest.Process) {
	k.t.Helper()
	for _, p := range pods {
		if !p.Running() {
			p.Launch()
		}
	}
	for i := range pods {
		for _, probe := range []*core.Probe{k.container().StartupProbe, k.container().ReadinessProbe, k.container().LivenessProbe} {
			nodetest.Eventually(k.t, fmt.Sprintf("pod %d passes %s", i, probe.HTTPGet.Path), func() bool { return k.passes(i, probe) })
		}
	}
	nodetest.Eventually(k.t, "redoubt status shows all voters and the archive", func() bool {
		out, err := execIn(pods[1], "status", "--json", "--addr", pods[1].Addr)
		var status struct {
			Nodes   []struct{ Role, Error string }
			Archive struct {
				State string
				Base  int `json:"base_index"`
			}
		}
		if err != nil || json.Unmarshal(out, &status) != nil {
			return false
		}
		voters := 0
		for _, n := range status.Nodes {
			if n.Error == "" && (n.Role == "leader" || n.Role == "follower") {
				voters++
			}
		}
		return voters == len(pods) && status.Archive.State == archive && (archive != "shipping" || status.Archive.Base > 0)
	})
}

// TestSecondShard raises the number of shards of a running cluster with TLS. The pods of the home stay as they are.
func TestSecondShard(t *testing.T) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	const values = ownSecret + withTLS
	k := newKubelet(t, values)
	home := k.pods()
	k.start("", home...)
	k.upgradeWithoutRestart(values + "shards: 2")
	k.shard = 1
	k.start("", k.pods()...)
	nodetest.Eventually(t, "each shard has half of the slots", func() bool {
		out, err := execIn(home[0], "status", "--json", "--addr", home[0].Addr)
		return err == nil && strings.Count(string(out), `"slot_count": 8192`) == 2
	})
}

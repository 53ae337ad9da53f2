package helm_test

import (
	"crypto/tls"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"redoubt/test/nodetest"
)

// The tests in this file follow the tasks for Kubernetes in docs/CLUSTER.md.

// running installs a release, starts its pods, and sets the key "k" to "kept".
func running(t *testing.T, values, archive string) (*kubelet, []*nodetest.Process) {
	nodetest.SkipIfShort(t)
	t.Parallel()
	k := newKubelet(t, values)
	pods := k.pods()
	k.start(archive, pods...)
	k.call(pods[0], "SET", "k", "kept")
	return k, pods
}

// call repeats a command until a pod answers it without an error.
func (k *kubelet) call(p *nodetest.Process, args ...string) string {
	k.t.Helper()
	var reply any
	nodetest.Eventually(k.t, fmt.Sprint("the pod answers ", args), func() bool {
		conn, err := k.dial(p)
		if err != nil {
			return false
		}
		defer conn.Close()
		if _, err := conn.Do("AUTH", k.secrets["redoubt"]["password"]); err != nil {
			return false
		}
		reply, err = conn.Do(args...)
		return err == nil
	})
	return fmt.Sprint(reply)
}

func (k *kubelet) dial(p *nodetest.Process) (*nodetest.Conn, error) {
	conn, err := nodetest.Dial(p.Addr)
	if err != nil || k.container().ReadinessProbe.HTTPGet.Scheme != "HTTPS" {
		return conn, err
	}
	pair, err := tls.X509KeyPair([]byte(k.secrets["tls"]["tls.crt"]), []byte(k.secrets["tls"]["tls.key"]))
	if err != nil {
		k.t.Fatal(err)
	}
	return nodetest.NewConn(tls.Client(conn.Conn, &tls.Config{Certificates: []tls.Certificate{pair}, InsecureSkipVerify: true})), nil
}

// info returns a field of INFO.
func (k *kubelet) info(p *nodetest.Process, field string) string {
	return regexp.MustCompile(field + `:(\S*)`).FindStringSubmatch(k.call(p, "INFO", "raft", "archive"))[1]
}

func (k *kubelet) expectKey(pods []*nodetest.Process, want string) {
	k.t.Helper()
	for i, p := range pods {
		if got := k.call(p, "GET", "k"); got != want {
			k.t.Errorf("pod %d has the value %s, want %s", i, got, want)
		}
	}
}

func (k *kubelet) dataOf(p *nodetest.Process) string { return k.volume(k.podName(p.ID-1), "data") }

// loseVolumes kills pods, and gives them empty volumes.
func (k *kubelet) loseVolumes(pods ...*nodetest.Process) {
	for _, p := range pods {
		p.Kill()
		dir := k.dataOf(p)
		if err := os.RemoveAll(dir); err != nil {
			k.t.Fatal(err)
		}
		k.directory(dir, nil)
	}
}

// startWaiting starts empty pods that must wait for a reason. Kubernetes must neither restart them nor send them clients.
func (k *kubelet) startWaiting(reason string, pods ...*nodetest.Process) {
	k.t.Helper()
	for _, p := range pods {
		p.Launch()
	}
	for _, p := range pods {
		nodetest.Eventually(k.t, "redoubt status names "+reason, func() bool {
			out, _ := execIn(p, "status", "--addr", p.Addr) // the exit status is that of an unhealthy cluster
			return strings.Contains(string(out), reason)
		})
		ordinal, c := p.ID-1, k.container()
		if !k.passes(ordinal, c.StartupProbe) || !k.passes(ordinal, c.LivenessProbe) || k.passes(ordinal, c.ReadinessProbe) {
			k.t.Errorf("the waiting pod %d must be alive, and not ready", ordinal)
		}
		if files, err := os.ReadDir(k.dataOf(p)); err != nil || len(files) > 0 {
			k.t.Errorf("the waiting pod %d has written %v (%v)", ordinal, files, err)
		}
	}
}

// inTemporaryPod runs a subcommand on the volume of a pod, without the settings of that pod.
func (k *kubelet) inTemporaryPod(p *nodetest.Process, args ...string) error {
	out, err := exec.Command(binary, append(args, "--data-dir", k.dataOf(p))...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

func TestScaleUpAndDown(t *testing.T) {
	k, pods := running(t, "", "")
	k.upgradeWithoutRestart("replicas: 4")
	fourth := k.pod(3)
	pods = append(pods, fourth)
	k.start("", pods...)

	k.call(pods[0], "RAFT", "REMOVE", "4")
	fourth.AwaitExit(nodetest.Patience)
	k.loseVolumes(fourth)
	fourth.Launch()
	if code := fourth.AwaitExit(nodetest.Patience); code != 3 || !strings.Contains(fourth.LastOutput(), "RAFT READMIT") {
		t.Fatalf("the removed pod has exited with %d, want 3 and the command that readmits it", code)
	}
	k.call(pods[0], "RAFT", "READMIT", k.address("redoubt-3", "raft"))
	k.start("", pods...)
	k.expectKey(pods, "kept")
}

// The first pod loses its volume while the others are down, so the headless name leads only to that pod itself.
func TestLostVolumesHeal(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"founders: 1", "founders: 3"} {
		t.Run(values, func(t *testing.T) {
			k, pods := running(t, values, "")
			pods[1].Kill()
			pods[2].Kill()
			k.loseVolumes(pods[0])
			k.startWaiting("has to answer", pods[0])
			k.start("", pods...)
			k.loseVolumes(pods[2])
			k.start("", pods...)
			k.expectKey(pods, "kept")
		})
	}
}

func TestInstallationsHaveDistinctIDs(t *testing.T) {
	k, pods := running(t, "", "")
	first := k.info(pods[0], "raft_cluster_id")
	k.loseVolumes(pods...)
	k.start("", pods...)
	if k.info(pods[0], "raft_cluster_id") == first {
		t.Errorf("two installations with the same settings have the id %s", first)
	}
}

func TestRestoreToMoment(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ values, archive, key string }{
		"one founder":        {values: "founders: 1\n"},
		"TLS and encryption": {ownSecret + withTLS, "  recipient: " + recipient + "\n", "  identitySecret: age\n"},
	} {
		t.Run(name, func(t *testing.T) {
			values := c.values + "archive:\n  existingClaim: shared\n" + c.archive
			k, pods := running(t, values, "shipping")
			k.awaitArchived(pods)
			moment := time.Now().Format(time.RFC3339Nano)
			k.loseVolumes(pods...)
			for _, p := range pods[1:] {
				p.Launch()
			}
			k.startWaiting("--restore-to", pods[0])

			k.release = install(t, "redoubt", values+c.key+"  restoreTo: "+moment)
			for _, p := range pods {
				p.Kill()
			}
			pods = k.pods()
			k.start("shipping", pods...)
			k.expectKey(pods, "kept")

			k.call(pods[0], "SET", "k", "later")
			k.loseVolumes(pods[0])
			k.start("shipping", pods...)
			k.expectKey(pods, "later")
		})
	}
}

func TestMomentRestartsNoPod(t *testing.T) {
	t.Parallel()
	newKubelet(t, "archive: {existingClaim: a}").upgradeWithoutRestart("archive: {existingClaim: a, restoreTo: 2026-01-02T18:00:00Z}")
}

// awaitArchived waits until the archive has all that the leader has committed.
func (k *kubelet) awaitArchived(pods []*nodetest.Process) {
	nodetest.Eventually(k.t, "the archive has the whole log", func() bool {
		for _, p := range pods {
			if k.info(p, "raft_role") == "leader" {
				return k.info(p, "raft_commit_index") == k.info(p, "archive_index")
			}
		}
		return false
	})
}

func TestRestoreOneVolumeWithoutFounders(t *testing.T) {
	k, pods := running(t, toVolume, "shipping")
	k.awaitArchived(pods)
	k.loseVolumes(pods...)
	k.release = install(t, "redoubt", toVolume+"founders: 0")
	if err := k.inTemporaryPod(pods[0], "restore", "--from", k.volume("", "archive")); err != nil {
		t.Fatal(err)
	}
	pods = k.pods()
	k.start("shipping", pods...)
	k.loseVolumes(pods[0])
	k.start("shipping", pods...)
	k.expectKey(pods, "kept")
}

func TestRecoverFromLastPod(t *testing.T) {
	t.Parallel()
	for _, values := range []string{"founders: 1", "founders: 3"} {
		t.Run(values, func(t *testing.T) {
			k, pods := running(t, values, "")
			k.expectKey(pods, "kept")
			confirmation := "--lose-what-was-not-copied=" + k.info(pods[2], "raft_cluster_id")
			k.loseVolumes(pods[:2]...)
			k.startWaiting("majority", pods[:2]...)
			for _, p := range pods {
				p.Kill()
			}
			if err := k.inTemporaryPod(pods[0], "recover", confirmation); err == nil {
				t.Fatal("recover has accepted the volume of a waiting pod")
			}
			if err := k.inTemporaryPod(pods[2], "recover", confirmation); err != nil {
				t.Fatal(err)
			}
			k.start("", pods...)
			k.expectKey(pods, "kept")
		})
	}
}

//go:build e2e

package recovery_test

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"filippo.io/age"

	"redoubt/internal/cluster/history"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

// setServer is a Kubernetes API in which every StatefulSet has the same state, except that the second shard is down.
// A deleted set outlasts one more reading.
type setServer struct {
	ready                  int
	deleted, ending, ended atomic.Bool
}

func (s *setServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	switch {
	case r.Header.Get("Authorization") != "Bearer own",
		!strings.HasPrefix(r.URL.Path, "/apis/apps/v1/namespaces/shop/statefulsets/redoubt"):
		http.Error(w, `{"message":"no such role"}`, http.StatusForbidden)
	case r.Method == http.MethodDelete:
		s.deleted.Store(strings.Contains(string(body), `"propagationPolicy":"Foreground"`))
	case s.ending.Load():
		s.ended.Store(true)
		http.NotFound(w, r)
	case strings.HasSuffix(r.URL.Path, "-shard2"):
		fmt.Fprint(w, `{"status":{}}`)
	default:
		s.ending.Store(s.deleted.Load())
		fmt.Fprintf(w, `{"status":{"readyReplicas":%d}}`, s.ready)
	}
}

// runHook runs the hook of a restore against the server.
func (s *setServer) runHook(t *testing.T, flags string) (string, error) {
	api := httptest.NewTLSServer(s)
	defer api.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
	account := directoryWith(t, map[string]string{"token": "own", "namespace": "shop", "ca.crt": string(ca)})
	host, port, _ := net.SplitHostPort(api.Listener.Addr().String())
	return nodetest.Invocation{
		Args: strings.Fields("rollout restore --replicas=1 --shards=1 --account-dir=" + account + " " + flags),
		Env:  []string{"KUBERNETES_SERVICE_HOST=" + host, "KUBERNETES_SERVICE_PORT=" + port},
	}.CombinedOutput()
}

func directoryWith(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestRolloutRestore(t *testing.T) {
	t.Parallel()
	if !harness.InNamespaces(t) { // the hook looks up the names of pods
		return
	}
	partition.New(t, 0)
	right, _ := age.GenerateHybridIdentity()
	wrong, _ := age.GenerateHybridIdentity()
	keys := directoryWith(t, map[string]string{"right": right.String(), "wrong": wrong.String()})
	archive, recipient := t.TempDir(), "--archive-recipient="+right.Recipient().String()
	key := "--restore-identity=" + filepath.Join(keys, "right")
	p := newHealingNode(t, archive, recipient, key)
	p.Start()
	moment := flushByMistake(t, p)
	type outcome struct{ fails, stops bool }
	check := func(ready int, flags, says string, want outcome) {
		t.Helper()
		api := &setServer{ready: ready}
		out, err := api.runHook(t,
			fmt.Sprintf("--installation=own --archive=%s %s --restore-to=%s %s", archive, recipient, moment, flags))
		if (outcome{err != nil, api.deleted.Load()}) != want || api.ended.Load() != want.stops ||
			!strings.Contains(out, says) {
			t.Errorf("%s: want %+v and %q, got %v:\n%s", flags, want, says, err, out)
		}
		t.Log(out)
	}
	over := key + " --restore-over "
	check(1, "", "only with a new archive.overwriteTo", outcome{})
	check(0, key, "the pods have stopped", outcome{stops: true})
	check(1, over, "the pods have stopped", outcome{stops: true})
	for flags, says := range map[string]string{
		"--restore-over": "encrypted",
		"--restore-over --restore-to=2200-01-01T00:00:00Z --restore-identity=" +
			filepath.Join(keys, "wrong"): "cannot be restored",

		over + "--restore-to=2001-01-01T00:00:00Z": "cannot be restored",
		over + "--restore-to=2200-01-01T00:00:00Z": "the archive ends before the restore time",
		over + "--archive=" + t.TempDir():          "has no history",
		over + "--installation=other":              "belongs to the installation",
		over + "--refuse":                          "Only helm upgrade restores",
		over + "--shards=2":                        "set shards=1",
		over + "--name=other --patience=1ms":       "no such role",
	} {
		check(1, flags, says, outcome{fails: true})
	}
	expired := " --recovery=" + history.Choice{Installation: "own"}.Token()
	check(1, "--recovery=r1-mistyped", "mistyped", outcome{fails: true})
	check(0, "--restore-to= --archive= --refuse"+expired, "expired", outcome{})
	check(0, "--restore-to= --archive= --node-installation=other"+expired, `installation "own"`, outcome{})
	check(1, over+expired, "the pods have stopped", outcome{stops: true})
	p.Kill()
	sharded := t.TempDir()
	for _, dir := range []string{sharded, filepath.Join(sharded, "shard-2")} {
		if err := os.CopyFS(dir, os.DirFS(archive)); err != nil {
			t.Fatal(err)
		}
	}
	check(1, over+"--shards=2 --archive="+sharded, "redoubt-shard2 is down", outcome{fails: true})
	relaunchOver(moment, p)
	harness.AwaitKeyCount(t, p, 1, "early")
	check(1, "--restore-over", "already served", outcome{})
	check(1, "--restore-over --refuse", "already served", outcome{})
}

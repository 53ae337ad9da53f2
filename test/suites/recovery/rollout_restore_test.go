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
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/test/internal/harness"
	"redoubt/test/nodetest"
	"redoubt/test/partition"
)

// setServer is a Kubernetes API with a StatefulSet whose deletion was interrupted. Once it is deleted again, the set
// outlasts one more reading.
type setServer struct{ deleted, ending, ended atomic.Bool }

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
	default:
		s.ending.Store(s.deleted.Load())
		fmt.Fprint(w, `{"metadata":{"deletionTimestamp":"2026-12-24T18:00:00Z"}}`)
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

// The Helm tests cover tokens that are due, which need pods.
func TestRolloutRestore(t *testing.T) {
	t.Parallel()
	if !harness.InNamespaces(t) { // the hook looks up the names of pods
		return
	}
	partition.New(t, 0)
	expired := "--recovery=" + history.Choice{Installation: "own"}.Token()
	pending := "--recovery=" + history.Choice{Installation: "own", Expires: history.ExpiryOf(time.Now())}.Token()
	type outcome struct{ fails, stops bool }
	for _, c := range []struct {
		flags, says string
		want        outcome
	}{
		{"", "needs --recovery", outcome{fails: true}},
		{"--recovery=r1-mistyped", "mistyped", outcome{fails: true}},
		{expired + " --refuse", "expired", outcome{}},
		{pending + " --node-installation=other", `installation "own"`, outcome{}},
		{pending + " --name=other --patience=1ms", "no such role", outcome{fails: true}},
		{pending, "have yet to stop", outcome{stops: true}},
	} {
		api := &setServer{}
		out, err := api.runHook(t, c.flags)
		got := outcome{fails: err != nil, stops: api.ended.Load()}
		if got != c.want || api.deleted.Load() != c.want.stops || !strings.Contains(out, c.says) {
			t.Errorf("%s: want %+v and %q, got %v:\n%s", c.flags, c.want, c.says, err, out)
		}
	}
}

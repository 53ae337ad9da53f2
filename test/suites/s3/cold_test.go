package s3_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"redoubt/internal/archive/s3model"
)

// TestColdTablesAreReplaced: status fails until a base without the cold tables exists, although the bucket refuses
// overwrites.
func TestColdTablesAreReplaced(t *testing.T) {
	s := newSite(t)
	model := s3model.New(s3model.Behaviour{NoOverwrite: true})
	var noBases atomic.Bool
	s.set(func(_ int, w http.ResponseWriter, r *http.Request, _ http.Handler) {
		if noBases.Load() && r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/bases/") {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		model.ServeHTTP(w, r)
	})
	n := s.single()
	n.Start()
	mustWrite(n, "SET", "key", "value")
	awaitArchived(n)
	n.Kill() // the first audit follows the start
	model.SetClass("/files/", "GLACIER")
	noBases.Store(true)
	n.Start()
	awaitField(n, "state", "failing")
	if out, err := s.run("status", "--addr", n.Addr); err == nil || !strings.Contains(out, "its archive is failing") {
		t.Errorf("status: %v\n%s", err, out)
	}
	noBases.Store(false)
	awaitArchived(n)
	if got := s.restored("key", location); got != "value" {
		t.Errorf("restored %v", got)
	}
}

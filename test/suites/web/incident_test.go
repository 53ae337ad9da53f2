package web_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"redoubt/test/nodetest"
)

// figure returns an expression for the element that holds the value of a figure.
func figure(name string) string {
	return fmt.Sprintf(`[...document.querySelectorAll("dt")].find(e => e.textContent === %q).nextSibling`, name)
}

// hasRecorded reports whether the history of the node has a data set of at least that size.
func (m *member) hasRecorded(bytes int) bool {
	answer, err := http.Get("http://" + m.web + "/history.json")
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	type sample struct{ Data int }
	var samples []sample
	err = json.NewDecoder(answer.Body).Decode(&samples)
	return err == nil && slices.ContainsFunc(samples, func(s sample) bool { return s.Data >= bytes })
}

// TestPageAfterAnIncident opens the page only after a flush. Then the volume of the archive is lost.
func TestPageAfterAnIncident(t *testing.T) {
	archive := filepath.Join(t.TempDir(), "archive")
	members := startCluster(t, 3, "--archive", archive)
	m := members[0]
	m.call(t, "SET large "+strings.Repeat("x", 30<<10))
	nodetest.Eventually(t, "the node has recorded the key", func() bool { return m.hasRecorded(30 << 10) })
	m.call(t, "FLUSHALL", "MSET a 1 b 2 c 3", "STRLEN a", "STRLEN b", "STRLEN c", "STRLEN missing")
	b := openBrowser(t)
	for _, each := range slices.Backward(members) {
		b.do(chromedp.Navigate("http://" + each.web + "/"))
		b.await("the keys", `document.getElementById("summary").textContent.startsWith("3 keys")`)
		b.await("a verified index in any role", `/^\d/.test(`+figure("State verified up to index")+`.textContent)`)
		b.await("a base", figure("Last base backup")+`.textContent.endsWith("ago")`)
	}
	if charts := b.text(`document.getElementById("charts").textContent`); !strings.Contains(charts, " Bpeak 30 KiB") {
		t.Errorf("the charts lack the flush: %s", charts)
	}
	b.await("the hits of keys", figure("Keyspace hit rate")+`.textContent === "75.0 %"`)

	if err := os.Rename(archive, archive+".away"); err != nil {
		t.Fatal(err)
	}
	m.call(t, "SET d 4")
	b.await("a red state of the archive", `getComputedStyle(`+figure("This node")+`).color === "rgb(179, 38, 30)"`)
	b.await("an amber warning",
		`[...document.querySelectorAll("#state, #alarms b")].every(e => getComputedStyle(e).color === "rgb(154, 87, 0)")`)
	b.shoot("incident")
}

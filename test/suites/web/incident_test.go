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
		b.await("a base", figure("Last base snapshot")+`.textContent.endsWith("ago")`)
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

// incident is a script that lets a test change the responses, by setting window.edit.
const incident = `{
	const ask = window.fetch;
	window.fetch = async (...args) => {
		const body = await (await ask(...args)).json();
		if (body.overview) window.edit?.(body);
		else for (const sample of body) sample.oldest_us = 77e6;
		return new Response(JSON.stringify(body));
	};
}`

// overload is a script that makes the page show a costly client.
const overload = `window.edit = ({overview}) => {
	const alarm = node => ({
		name: "requests-waiting", level: "critical", node, consequence: node > 1, since_ms: Date.now() - 125000,
		text: "Requests have waited up to 2.1 s for the applier. EVAL 2c21b416 used 52% of it in the last 30 s.",
		detail: 'It runs on key "<i>jobs</i>", mostly from 10.0.3.7 (name "mailer", user "app", 31 connections).',
		remedy: "Run \x60CLIENT KILL\x60.",
	});
	overview.alarms = [1, 2, 3].map(alarm);
	overview.events.unshift({at_ms: Date.now(), kind: "cleared", alarm: alarm(4), lasted_ms: 5000});
	overview.running = {command: "EVAL 2c21b416", key: "<i>jobs</i>", node: 1, age_ms: 1400};
	overview.costliest = Array(5).fill({
		command: "EVAL 2c21b416", key: "<i>jobs</i>", share: .52, queued: 30, dropped: 412,
		clients: [{host: "10.0.3.7", name: "<i>mailer</i>", user: "app", node: 2, connections: 31}],
	});
}`

// TestFirstScreen checks that an operator need not scroll to see what is wrong, who causes it, and since when.
func TestFirstScreen(t *testing.T) {
	m := startCluster(t, 1)[0]
	b := openBrowser(t)
	b.inject(incident)
	b.do(chromedp.EmulateViewport(1280, 800), chromedp.Navigate("http://"+m.web+"/"))
	b.await("a healthy node", state+` === "Healthy"`)
	b.do(chromedp.Evaluate[chromedp.Void](`window.edit = s => s.node.not_ready = ["stopping"]`))
	b.await("a node that is not ready, without an alarm", state+` === "Critical problems"`)

	b.do(chromedp.Evaluate[chromedp.Void](overload))
	for id, want := range map[string]string{
		"alarms":       "2 min 5 s ago. Requests have waited",
		"running":      "1.40 s on node 1: EVAL 2c21b416 <i>jobs</i>",
		"costliest":    "10.0.3.7 <i>mailer</i> user app, 31 connections, node 252 %30412",
		"vital-charts": "Latency, p9977.0 s",
		"events":       "cleared after 5 s",
	} {
		element := fmt.Sprintf(`document.getElementById(%q)`, id)
		b.await("its content", fmt.Sprintf(`%s.textContent.includes(%q)`, element, want))
		b.await("the incident", `document.querySelectorAll("#alarms .consequence").length === 2`)
		if !b.is(element + `.getBoundingClientRect().bottom <= innerHeight`) {
			t.Errorf("%s is not on the first screen", id)
		}
	}
	if b.is(`document.querySelector("main i") || document.querySelector("main").textContent.includes("\x60")`) {
		t.Error("the page has markup from a user, or a backtick")
	}
	b.shoot("first-screen")
	b.clean(m.web)
}

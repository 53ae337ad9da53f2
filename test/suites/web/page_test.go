package web_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"redoubt/test/nodetest"
)

var shots = flag.String("shots", "", "directory for pictures of the page")

// browser is a browser tab. It records errors and the hosts that the page sends requests to.
type browser struct {
	t   *testing.T
	ctx context.Context

	mu       sync.Mutex
	problems []string
	hosts    []string // of all requests
}

func openBrowser(t *testing.T) *browser {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.NoSandbox, chromedp.WindowSize(1200, 1000),
		chromedp.StartTimeout(nodetest.Patience))
	ctx, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, stop = chromedp.NewContext(ctx)
	t.Cleanup(stop)
	b := &browser{t: t, ctx: ctx}
	if err := chromedp.Listen(ctx, b.note); err != nil {
		t.Fatal(err)
	}
	b.call(log.Enable, cdp.Empty{})
	b.call(network.Enable, network.EnableParams{})
	return b
}

func (b *browser) note(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		b.problems = append(b.problems, (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error())
	case *runtime.EventConsoleAPICalled:
		b.problems = append(b.problems, fmt.Sprintf("console: %s %v", e.Type, e.Args))
	case *log.EventEntryAdded:
		b.problems = append(b.problems, e.Entry.Text)
	case *network.EventRequestWillBeSent:
		if host, ok := strings.CutPrefix(e.Request.URL, "http://"); ok {
			host, _, _ = strings.Cut(host, "/")
			host = host[strings.LastIndexByte(host, '@')+1:]
			b.hosts = append(b.hosts, host)
		} else if !strings.HasPrefix(e.Request.URL, "data:") {
			b.hosts = append(b.hosts, e.Request.URL)
		}
	}
}

func (b *browser) run[T any](action chromedp.Action[T]) T {
	b.t.Helper()
	result, err := chromedp.Run(b.ctx, action)
	if err != nil {
		b.t.Fatal(err)
	}
	return result
}

func (b *browser) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	for _, action := range actions {
		b.run(action)
	}
}

func (b *browser) call[P, R any](command cdp.Command[P, R], params P) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, command, params); err != nil {
		b.t.Fatal(err)
	}
}

// inject runs a script in every later document, before the scripts of the page.
func (b *browser) inject(script string) {
	b.t.Helper()
	b.call(page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
}

// prefer selects the "light" or "dark" colour scheme.
func (b *browser) prefer(scheme string) {
	b.t.Helper()
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
	b.call(emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
}

// is reports whether a JavaScript expression is true.
func (b *browser) is(expression string) bool {
	b.t.Helper()
	return b.run(chromedp.Evaluate[bool]("Boolean(" + expression + ")"))
}

func (b *browser) text(expression string) string {
	b.t.Helper()
	return b.run(chromedp.Evaluate[string]("String(" + expression + ")"))
}

func (b *browser) await(what, expression string) {
	b.t.Helper()
	nodetest.Eventually(b.t, what+": "+expression, func() bool { return b.is(expression) })
}

// shoot saves a screenshot if -shots names a directory.
func (b *browser) shoot(name string) {
	b.t.Helper()
	if *shots == "" {
		return
	}
	png := b.run(chromedp.FullScreenshot(100))
	if err := os.WriteFile(filepath.Join(*shots, name+".png"), png, 0o600); err != nil {
		b.t.Fatal(err)
	}
}

// clean fails the test if the browser reported an error, or if the page sent a request to another host.
func (b *browser) clean(host string) {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, problem := range b.problems {
		b.t.Error(problem)
	}
	for _, other := range b.hosts {
		if other != host {
			b.t.Errorf("the page sent a request to %s", other)
		}
	}
	if !slices.Contains(b.hosts, host) {
		b.t.Error("the page sent no request to its own node")
	}
}

const (
	label = `document.querySelector("#picture svg").getAttribute("aria-label")`
	state = `document.getElementById("state").textContent`
	drawn = `Math.abs(document.querySelector("#picture svg").viewBox.baseVal.width - document.getElementById("picture").clientWidth) <= 1`
)

// leader waits until the page shows a leader, which it does not during an election, and returns its index.
func (b *browser) leader(members []*member) (index int) {
	b.t.Helper()
	nodetest.Eventually(b.t, "a leader is shown", func() bool {
		shown := b.text(label)
		index = slices.IndexFunc(members, func(m *member) bool {
			return strings.Contains(shown, fmt.Sprintf("Node %d: leader", m.ID))
		})
		return index >= 0
	})
	return index
}

func TestPage(t *testing.T) {
	members := startCluster(t, 3)
	for i := range 300 {
		put(t, members[i%3], fmt.Sprintf("key:%d", i))
	}
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + members[0].web + "/"))
	b.await("a healthy cluster", state+` === "Healthy"`)
	for _, role := range []string{"leader", "follower"} {
		b.await("roles", fmt.Sprintf(`%s.split(": %s, up").length === %d`,
			label, role, map[string]int{"leader": 2, "follower": 3}[role]))
	}
	b.await("a table", `document.querySelectorAll("#members tr").length === 3`)
	b.await("keys", `document.getElementById("databases").textContent.includes("300")`)
	b.await("a curve", `document.querySelectorAll(".curve").length >= 6`)
	b.times(members[0])
	b.checkLayouts()
	b.keyboard()
	first := b.leader(members)
	b.clean(members[0].web)

	viewer := (first + 1) % 3
	b = openBrowser(t)
	b.do(chromedp.Navigate("http://" + members[viewer].web + "/"))
	b.await("a healthy cluster", state+` === "Healthy"`)
	members[first].Kill()
	b.await("a node that is down", fmt.Sprintf(`%s.includes("Node %d: follower, down")`, label, first+1))
	b.await("another leader",
		fmt.Sprintf(
			`%s.includes(": leader, up") && document.getElementById("alarms").textContent.includes("Node %d is down")`,
			label, first+1))
	b.await("a warning", state+` === "Operational, with warnings"`)
	b.shoot("down")
	b.clean(members[viewer].web)
	members[(first+2)%3].Kill()
	b.await("no leader",
		state+` === "Critical problems" && document.getElementById("alarms").textContent.includes("no leader")`)
	b.await("two nodes that are down", label+`.split(", down").length === 3`)
	b.shoot("no-leader")
	members[viewer].Kill()
	b.await("no answer", state+` === "This node is not responding"`)
	b.shoot("no-answer")
}

// times checks the tables of slow commands, of command latencies and of snapshots.
func (b *browser) times(m *member) {
	b.t.Helper()
	text := func(id string) string { return fmt.Sprintf(`document.getElementById(%q).textContent`, id) }
	b.await("no slow command", text("slow-above")+`.includes("10.0 ms or more")`)
	m.call(b.t, "CLIENT SETNAME shop", "CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET",
		`SET "<b>key</b>" "two words\x07\xe2\x80\xae"`, "SET long "+strings.Repeat("x", 5000),
		"DEL "+strings.Repeat(" another:key", 50),
		`CONFIG SET requirepass ""`, "CONFIG SET slowlog-log-slower-than -1", "RAFT SNAPSHOT")
	b.await("slow commands",
		text("slow-calls")+
			`.includes('SET <b>key</b> "two words\\u0007\\u{202e}"') && !document.querySelector("#slow-calls b")`)
	b.await("their client", text("slow-calls")+`.includes(", shop") && `+text("slow-calls")+`.includes("ago")`)
	b.await("a long one", text("slow-calls")+`.includes("(4872 more bytes)") && `+text("slow-calls")+
		`.includes("…") && !`+text("slow-calls")+`.includes("xxxxx".repeat(30))`)
	b.await("no password", text("slow-calls")+`.includes("requirepass (redacted)")`)
	b.await("a disabled slow log", text("slow-above")+`.includes("The slow log is disabled")`)
	b.await("times of commands",
		`[...document.querySelectorAll("#commands tr")].some(r => r.cells[0].textContent === "SET" && /[µm]?s$/.test(r.cells[3].textContent) && /[µm]?s$/.test(r.cells[4].textContent))`)
	b.await("a snapshot",
		`[...document.querySelectorAll("#made tr")].some(r => r.cells[1].textContent === "succeeded" && /B$/.test(r.cells[3].textContent))`)
}

// checkLayouts checks the page in light and dark colours and at several widths.
func (b *browser) checkLayouts() {
	b.t.Helper()
	b.shoot("desktop")
	b.contrast()
	b.prefer("dark")
	b.await("a dark page", `getComputedStyle(document.body).backgroundColor === "rgb(20, 23, 26)"`)
	b.contrast()
	b.shoot("dark")
	for _, width := range []int64{320, 390, 600, 800} {
		b.do(chromedp.EmulateViewport(width, 800))
		b.await("a picture of the new width", drawn)
		if !b.is(`document.documentElement.scrollWidth <= innerWidth`) {
			b.t.Errorf("at a width of %d the page needs horizontal scrolling", width)
		}
		b.shoot(fmt.Sprintf("dark-%d", width))
	}
	b.prefer("light")
	b.do(chromedp.EmulateViewport(390, 844))
	b.await("a light page", `getComputedStyle(document.body).backgroundColor === "rgb(255, 255, 255)"`)
	b.shoot("phone")
	b.do(chromedp.EmulateViewport(1200, 1000))
}

// contrast checks that text has a contrast of at least 4.5 to 1, as WCAG 2 requires.
func (b *browser) contrast() {
	b.t.Helper()
	poor := b.text(`(() => {
		const style = getComputedStyle(document.documentElement);
		const light = name => {
			const hex = style.getPropertyValue(name).trim().replace(/^#(.)(.)(.)$/, "#$1$1$2$2$3$3");
			const [r, g, b] = [1, 3, 5].map(i => parseInt(hex.slice(i, i + 2), 16) / 255).map(c => c <= .04045 ? c / 12.92 : ((c + .055) / 1.055) ** 2.4);
			return .2126 * r + .7152 * g + .0722 * b;
		};
		const poor = [];
		for (const back of ["--back", "--soft"]) for (const text of ["--text", "--faint", "--accent", "--bad", "--warn", "--good"]) {
			const [a, b] = [light(back), light(text)].sort((a, b) => b - a);
			const ratio = (a + .05) / (b + .05);
			if (!(ratio >= 4.5)) poor.push(text + " on " + back + ": " + ratio);
		}
		return poor.join(", ");
	})()`)
	if poor != "" {
		b.t.Error("poor contrast: " + poor)
	}
}

// keyboard checks that the page can be used with the keyboard alone.
func (b *browser) keyboard() {
	b.t.Helper()
	b.do(chromedp.Evaluate[chromedp.Void](`document.activeElement.blur(), scrollTo(0, 0)`))
	for _, want := range []string{"skip", "pause", "SUMMARY"} {
		b.do(chromedp.KeyEvent(kb.Tab))
		if got := b.text(
			`document.activeElement.className || document.activeElement.id || document.activeElement.tagName`); got !=
			want {
			b.t.Fatalf("the focus is on %q, not on %q", got, want)
		}
		if !b.is(`getComputedStyle(document.activeElement).outlineStyle === "solid" && document.activeElement.getBoundingClientRect().left >= 0`) {
			b.t.Errorf("the focus on %q is not visible", want)
		}
		switch want {
		case "pause":
			b.do(chromedp.KeyEvent(" "))
			if !b.is(`document.getElementById("pause").getAttribute("aria-pressed") === "true"`) {
				b.t.Error("the space bar does not press the button")
			}
			b.do(chromedp.KeyEvent(" "))
		case "SUMMARY":
			b.do(chromedp.KeyEvent(kb.Enter))
			b.await("the table",
				`document.querySelector("details").open && document.getElementById("members").clientHeight > 0`)
			b.shoot("table")
		}
	}
}

func TestPageWithPassword(t *testing.T) {
	members := startCluster(t, 1, "--requirepass", "secret")
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://default:secret@" + members[0].web + "/"))
	b.await("a healthy node", state+` === "Healthy"`)
	b.await("slow commands, for one who may do everything", `!document.getElementById("slow-part").hidden`)
	b.clean(members[0].web)
	for path, want := range map[string]int{"/": 401, "/status.json": 401, "/history.json": 401, "/healthz": 200} {
		answer, err := http.Get("http://" + members[0].web + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = answer.Body.Close()
		if answer.StatusCode != want {
			t.Errorf("%s: %d, want %d", path, answer.StatusCode, want)
		}
	}
}

// TestPageOfARestrictedUser checks that the page hides slow commands from users without the right to call SLOWLOG.
func TestPageOfARestrictedUser(t *testing.T) {
	members := startCluster(t, 1)
	members[0].call(t, "ACL SETUSER guard on >word +info", "ACL SETUSER default +@all >secret")
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://guard:word@" + members[0].web + "/"))
	b.await("a healthy node", state+` === "Healthy"`)
	b.await("figures of commands", `document.querySelectorAll("#commands tr").length > 0`)
	if !b.is(`document.getElementById("slow-part").hidden && document.getElementById("slow-part").clientHeight === 0`) {
		t.Error("the page shows slow commands to a user without the right to see them")
	}
	b.clean(members[0].web)
}

// TestPageOfFailedSnapshots checks that the page warns of a failed snapshot until the next one succeeds.
func TestPageOfFailedSnapshots(t *testing.T) {
	members := startCluster(t, 1)
	m := members[0]
	m.call(t, "SET a 1", "RAFT SNAPSHOT")
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + m.web + "/"))
	shown := func(outcomes ...string) string {
		return fmt.Sprintf(`[...document.querySelectorAll("#made tr")].map(r => r.cells[1].textContent).join() === %q`,
			strings.Join(outcomes, ","))
	}
	last := `[...document.querySelectorAll("#list div")].find(d => d.firstChild.textContent === "Last snapshot").textContent`
	warned := `document.getElementById("alarms").textContent.includes("The last snapshot of this node failed")`
	b.await("one that was made", shown("succeeded")+" && !"+warned)
	dir := filepath.Join(m.Dir, "snapshots")
	if err := os.Rename(dir, dir+".away"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	m.call(t, "SET b 2")
	if reply := m.ask(t, "RAFT SNAPSHOT")[0]; !strings.HasPrefix(reply, "-") {
		t.Fatalf("a snapshot succeeded without its directory: %q", reply)
	}
	b.await("one that failed",
		shown("failed", "succeeded")+" && "+warned+" && "+state+` === "Operational, with warnings"`)
	b.await("when the last one was made", last+`.endsWith("ago, last attempt failed")`)
	if !b.is(`(([row]) => row.cells[1].className === "bad" && row.cells[3].textContent === "" && row.cells[4].textContent === "")(document.querySelectorAll("#made tr"))`) {
		t.Error("the failed snapshot is not marked as bad, or has a size or an index")
	}
	b.shoot("failed-snapshot")
	if err := errors.Join(os.Remove(dir), os.Rename(dir+".away", dir)); err != nil {
		t.Fatal(err)
	}
	m.call(t, "RAFT SNAPSHOT")
	b.await("that it works again",
		shown("succeeded", "failed", "succeeded")+" && !"+warned+" && "+state+` === "Healthy"`)
	b.clean(m.web)
}

func put(t *testing.T, m *member, key string) {
	t.Helper()
	request, err := http.NewRequest(http.MethodPut, "http://"+m.web+"/db/"+key, strings.NewReader("value"))
	if err != nil {
		t.Fatal(err)
	}
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
	if answer.StatusCode != http.StatusCreated {
		t.Fatal(answer.Status)
	}
}

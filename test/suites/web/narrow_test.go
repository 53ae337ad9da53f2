package web_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// longNames is a script that replaces the addresses on the page with very long ones.
const longNames = `{
	const ask = window.fetch, host = "a-node-with-a-long-name.of-a-department.in-a-region.internal.example";
	window.fetch = async (...args) => {
		if (!args[0].endsWith("/status.json")) return ask(...args);
		const status = await (await ask(...args)).json();
		for (const m of status.members) [m.client_addr, m.raft_addr] = [host + ":16379", host + ":17379"];
		for (const c of status.slow.calls) c.addr = "[fe80:1234:5678:9abc:def0:1234:5678:9abc%enx0123456789ab]:65535";
		status.overview.costliest = [{
			command: "FCALL " + host, key: host, share: 1, queued: 1, dropped: 1,
			clients: [{host: "fe80:1234:5678:9abc:def0:1234:5678:9abc", name: host, user: host, node: 1, connections: 1}],
		}];
		return new Response(JSON.stringify(status));
	};
}`

// cutOff is a script that lists the elements which extend beyond the sides of the page, or whose content does not fit.
const cutOff = `[...document.querySelectorAll("body *:not(.skip)")].filter(e => {
	const box = e.getBoundingClientRect(), inline = e.clientWidth === 0;
	return box.width > 0 && (box.left < -1 || box.right > document.documentElement.clientWidth + 1 || !inline && e.scrollWidth > e.clientWidth + 1);
}).map(e => e.tagName + " " + e.id + " " + e.className + " " + e.textContent.slice(0, 50)).join("\n")`

// TestNarrowPage checks that the page fits a phone's screen without horizontal scrolling, even with very long names.
func TestNarrowPage(t *testing.T) {
	members := startCluster(t, 2)
	name := strings.Repeat("client-with-a-long-name", 4)
	members[0].call(t, "CLIENT SETNAME "+name, "CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET",
		"SET "+strings.Repeat("key:", 100)+" value",
		`SET short "two words"`, "CONFIG SET slowlog-log-slower-than -1", "RAFT SNAPSHOT")
	b := openBrowser(t)
	b.inject(longNames)
	b.do(chromedp.Navigate("http://" + members[0].web + "/"))
	b.await("slow commands", `document.getElementById("slow-calls").textContent.includes("`+name+`")`)
	b.await("a snapshot", `document.getElementById("made").textContent.includes("succeeded")`)
	for _, scheme := range []string{"light", "dark"} {
		b.prefer(scheme)
		for _, width := range []int64{320, 390, 600, 760, 800, 1200} {
			b.do(chromedp.EmulateViewport(width, 800),
				chromedp.Evaluate[chromedp.Void](`document.querySelector("details").open = true`))
			b.await("a picture of the new width", drawn)
			if cut := b.text(cutOff); cut != "" {
				b.t.Errorf("at a width of %d, %s, these elements are cut off:\n%s", width, scheme, cut)
			}
			b.shoot(fmt.Sprintf("long-%s-%d", scheme, width))
		}
	}
	b.do(chromedp.EmulateViewport(320, 800))
	for _, id := range []string{"costliest", "members", "commands", "slow-calls", "made", "databases"} {
		if !b.is(fmt.Sprintf(`[...document.querySelectorAll("#%s tr > *")].every(c => !c.textContent || getComputedStyle(c, "::before").content.includes(c.dataset.label))`, id)) {
			b.t.Errorf("some cells of %s have no label", id)
		}
	}
	b.do(chromedp.Evaluate[chromedp.Void](`document.querySelector("details").open = false`))
	b.keyboard()
	b.clean(members[0].web)
}

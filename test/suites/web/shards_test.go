package web_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

func TestPageOfShards(t *testing.T) {
	home := startCluster(t, 1)[0]
	home.call(t, "SET a 1", "SET b 2") // in the upper and the lower half of the slots
	b := openBrowser(t)
	b.do(chromedp.Navigate("http://" + home.web + "/"))
	b.await("a cluster without shards", state+` === "Healthy" && document.getElementById("shards-part").hidden`)

	second := startCluster(t, 1, "--sharding", "--shard-of", home.Addr)[0]
	const cells = `[...document.querySelectorAll("#shard-list tr")].map(r => [1, 2, 3, 5].map(i => r.cells[i].textContent).join(" ")).join("; ")`
	b.await("two shards with a key each", cells+` === "ok `+home.Addr+` 8,192 1; ok `+second.Addr+` 8,192 1"`)
	b.await("the end of the moves", `document.getElementById("move").textContent === "No slots are moving."`)

	second.Kill()
	b.await("an alarm", `/Critical since [^.]+ ago. Shard 2 is down/.test(document.getElementById("alarms").textContent)`)
	b.clean(home.web)
	answer, err := http.Get("http://" + home.web + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	metrics, _ := io.ReadAll(answer.Body)
	for _, line := range []string{
		`state{shard="2",state="down"} 1`, `slots{shard="2"} 8192`, `keys{shard="1"} 1`, "id 1", "move_number 0",
	} {
		if !strings.Contains(string(metrics), "\nredoubt_shard_"+line+"\n") {
			t.Errorf("the metrics lack redoubt_shard_%s", line)
		}
	}
}

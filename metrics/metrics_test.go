package metrics

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/cluster/metric"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/numeric/histogram"
	"redoubt/raftnode"
	"redoubt/server"
)

// fake is a node and a server with given figures.
type fake struct {
	node   redoubt.Figures
	server server.Figures
	stats  server.Statistics
}

func (f *fake) Figures() redoubt.Figures { return f.node }

type fakeServer struct{ *fake }

func (fakeServer) CertificateExpiry() map[string]time.Time { return nil }

func (f fakeServer) Figures() server.Figures       { return f.fake.server }
func (f fakeServer) Statistics() server.Statistics { return f.stats }

func newFake() *fake {
	f := &fake{}
	f.node.Raft, f.node.Progress = new(raftnode.Stats), true
	f.node.Status.Members = f.node.Status.Members[:0]
	f.node.Peers = map[uint64]redoubt.Peer{2: {}, 3: {}}
	f.server.HasPrograms = true
	f.stats = server.Statistics{
		Errors: map[string]int64{"ERR": 2, "a\xff": 1, "a\xfe": 5},
		Commands: []server.CommandStat{
			{Name: "get", Group: "string", Calls: 3, Took: server.Distribution{
				Count:   3,
				Sum:     9,
				Buckets: []server.Bucket{{UpTo: 3, Count: 3}},
			}},
			{Name: "odd\xff", Calls: 1}},
	}
	return f
}

func (f *fake) collector() *collector {
	return newCollector(func() *metric.Sample { return sampleOf(f, fakeServer{f}) }, metric.All...)
}

func TestNamesAndHelp(t *testing.T) {
	problems, err := testutil.CollectAndLint(newFake().collector())
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
	// The reference relies on a metric's name to tell its type.
	histogramName := regexp.MustCompile(`_(duration_seconds|round_trip_seconds|batch_size)$`)
	for _, m := range metric.All {
		if !strings.HasSuffix(m.Help, ".") || histogramName.MatchString(m.Name) != (m.Kind == metric.KindHistogram) {
			t.Errorf("%s: the help text is not a sentence, or the name does not fit a %s", m.Name, m.Kind)
		}
	}
}

// Custom commands may have names and error codes that Prometheus does not allow. The scrape must still succeed.
func TestOddLabels(t *testing.T) {
	want := "# HELP redoubt_error_replies_total Error replies by their first word.\n" +
		"# TYPE redoubt_error_replies_total counter\n" +
		"redoubt_error_replies_total{code=\"ERR\"} 2\nredoubt_error_replies_total{code=\"a?\"} 6\n"
	if err := testutil.CollectAndCompare(newFake().collector(), strings.NewReader(want),
		"redoubt_error_replies_total"); err != nil {
		t.Error(err)
	}
	if n := testutil.CollectAndCount(newFake().collector(), "redoubt_commands_total"); n != 2 {
		t.Errorf("%d commands are exported, want 2", n)
	}
}

func TestHistogramBuckets(t *testing.T) {
	var sync histogram.Histogram
	for _, ns := range []int64{5000, 9000, 1 << 40} {
		sync.Note(ns)
	}
	f := newFake()
	f.node.Took = map[redoubt.Event]histogram.Counts{"log-sync": sync.Read()}
	answer := httptest.NewRecorder()
	Handler(f, fakeServer{f}, zap.NewNop()).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	for _, line := range []string{
		`bucket{le="8.192e-06"} 1`, `bucket{le="1.6384e-05"} 2`, `bucket{le="34.359738368"} 2`, `bucket{le="+Inf"} 3`,
		`sum 1099.511641776`, `count 3`,
	} {
		line = "redoubt_raft_log_sync_duration_seconds_" + line
		if !strings.Contains(answer.Body.String(), "\n"+line+"\n") {
			t.Errorf("the line %s is missing", line)
		}
	}
}

// Scrapes run one at a time. Too many at once are refused.
func TestConcurrentScrapes(t *testing.T) {
	f := newFake()
	node := &counting{fake: f, inside: make(chan struct{}, 1)}
	h := Handler(node, fakeServer{f}, nil)
	answers := make(chan int)
	for range 3 * scrapesMax {
		go func() {
			answer := httptest.NewRecorder()
			h.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			answers <- answer.Code
		}()
	}
	codes := map[int]int{}
	for range 3 * scrapesMax {
		codes[<-answers]++
	}
	if codes[http.StatusOK] == 0 || codes[http.StatusOK]+codes[http.StatusServiceUnavailable] != 3*scrapesMax ||
		node.crowded {
		t.Errorf("responses by status: %v, concurrent scrapes: %v", codes, node.crowded)
	}
}

// counting detects concurrent calls of Figures.
type counting struct {
	*fake
	inside  chan struct{}
	crowded bool
}

func (c *counting) Figures() redoubt.Figures {
	select {
	case c.inside <- struct{}{}:
		defer func() { <-c.inside }()
	default:
		c.crowded = true
	}
	return c.fake.Figures()
}

const alertsPage = "../docs/guides/set-up-alerts.md"

// The documentation explains every alert, and no alerts that don't exist.
func TestAlertsAreExplained(t *testing.T) {
	rules, err := os.ReadFile("../deploy/prometheus/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	rules, _, _ = bytes.Cut(rules, []byte("rules are generated")) // as is their documentation
	text, err := os.ReadFile(alertsPage)
	if err != nil {
		t.Fatal(err)
	}
	names := func(pattern string, in []byte) string {
		var all []string
		for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(in, -1) {
			all = append(all, string(m[1]))
		}
		return strings.Join(all, "\n")
	}
	alerts, explained := names(`(?m)- alert: (\w+)`, rules), names("(?m)^\\| `(Redoubt\\w+)` \\|", text)
	if alerts == "" || alerts != explained {
		t.Errorf("alerts:\n%s\nexplained in %s:\n%s", alerts, alertsPage, explained)
	}
}

// A node without an archive must not report one that is stopped and has no base backup.
func TestArchive(t *testing.T) {
	for state, want := range map[nodeinfo.ArchiveState]int{"": 0, nodeinfo.ArchiveFailing: 1} {
		f := newFake()
		f.node.Status.Archive = nodeinfo.Archive{State: state, Lag: 1500 * time.Millisecond}
		answer := httptest.NewRecorder()
		Handler(f, fakeServer{f}, nil).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		for _, line := range []string{"lag_seconds 1.5", "base_timestamp_seconds 0", `state{state="failing"} 1`} {
			if got := strings.Count(answer.Body.String(), "\nredoubt_archive_"+line+"\n"); got != want {
				t.Errorf("in the state %q, %s appears %d times", state, line, got)
			}
		}
	}
}

func TestWaitingHandler(t *testing.T) {
	answer := httptest.NewRecorder()
	WaitingHandler(nil).ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	got := strings.Join(regexp.MustCompile(`(?m)^redoubt_.*`).FindAllString(answer.Body.String(), -1), "\n")
	want := `redoubt_alarm{level="critical",name="waiting",node_id="0",peer="0",shard="0"} 1` + "\nredoubt_waiting 1"
	if got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

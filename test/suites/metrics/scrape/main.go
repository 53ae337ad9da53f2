// Command scrape checks the metrics of a cluster's nodes:
//
//	scrape watch URL...                  scrapes all nodes until SIGTERM and fails if a counter decreases
//	scrape expressions FILE OUT URL...   fails if a dashboard or a rule file uses a metric that no node has, and
//	                                     writes the expressions of a dashboard to OUT as rules for promtool
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

func main() {
	err := errors.New("usage: scrape watch URL, or scrape expressions FILE OUT URL")
	switch args := os.Args[1:]; {
	case len(args) > 1 && args[0] == "watch":
		err = watch(args[1:])
	case len(args) > 3 && args[0] == "expressions":
		err = expressions(args[1], args[2], args[3:])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scrape:", err)
		os.Exit(1)
	}
}

func scrape(url string) (map[string]*dto.MetricFamily, error) {
	client := http.Client{Timeout: 10 * time.Second}
	answer, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s", url, answer.Status)
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	return parser.TextToMetricFamilies(answer.Body)
}

// counters returns all values of a scrape that must never decrease, by name and labels.
func counters(families map[string]*dto.MetricFamily) map[string]float64 {
	all := map[string]float64{}
	for name, family := range families {
		for _, m := range family.GetMetric() {
			key := name
			for _, l := range m.GetLabel() {
				key += fmt.Sprintf(",%s=%q", l.GetName(), l.GetValue())
			}
			if m.Counter != nil {
				all[key] = m.GetCounter().GetValue()
			}
			if h := m.Histogram; h != nil && strings.HasPrefix(name, "redoubt_") {
				all[key+" count"], all[key+" sum"] = float64(h.GetSampleCount()), h.GetSampleSum()
				for _, b := range h.GetBucket() {
					all[fmt.Sprintf("%s le %g", key, b.GetUpperBound())] = float64(b.GetCumulativeCount())
				}
			}
		}
	}
	return all
}

// watch scrapes the nodes in turn until a signal arrives, and fails if a counter decreases. It ignores failed
// scrapes, and accepts lower values after a restart of the node.
func watch(urls []string) error {
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	before := map[string]map[string]float64{}
	started := map[string]float64{}
	scrapes := 0
	missed := 0
	largest := 0
	for round := 0; ; round++ {
		if round == 1 {
			fmt.Println("watching")
		}
		for _, url := range urls {
			families, err := scrape(url)
			if err != nil {
				missed++
				continue
			}
			scrapes++
			now := counters(families)
			start := families["process_start_time_seconds"].GetMetric()[0].GetGauge().GetValue()
			largest = max(largest, len(now))
			for key, v := range before[url] {
				if is, ok := now[key]; start == started[url] && (!ok || is < v) {
					return fmt.Errorf("%s: %s was %g, and is %g (there: %v)", url, key, v, is, ok)
				}
			}
			before[url], started[url] = now, start
		}
		select {
		case <-stop:
			fmt.Printf("%d scrapes, %d failed, up to %d counters\n", scrapes, missed, largest)
			if scrapes < len(urls) {
				return errors.New("too few scrapes succeeded")
			}
			return nil
		case <-time.After(200 * time.Millisecond):
		}
	}
}

var (
	metricName = regexp.MustCompile(`\b(?:redoubt|process|go|promhttp)_[a-z0-9_]+`)
	labelPart  = regexp.MustCompile(`"[^"]*"`)
	queryPart  = regexp.MustCompile(`label_values\((.*), *\w+\)`)
	exprLine   = regexp.MustCompile(`(?m)^\s*expr: (.*)$`)
)

// expressions checks that the nodes have all metrics used in a dashboard (JSON) or a rule file (YAML).
func expressions(file, out string, urls []string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var all []string
	if strings.HasSuffix(file, ".json") {
		var dashboard any
		if err := json.Unmarshal(text, &dashboard); err != nil {
			return err
		}
		all = collect(dashboard, nil)
		if err := os.WriteFile(out, asRules(all), 0o644); err != nil {
			return err
		}
	} else {
		for _, line := range exprLine.FindAllStringSubmatch(string(text), -1) {
			all = append(all, line[1])
		}
	}
	names, err := namesOf(urls)
	if err != nil {
		return err
	}
	if len(all) == 0 {
		return errors.New("no expressions found in " + file)
	}
	used := 0
	for _, expr := range all {
		for _, name := range metricName.FindAllString(labelPart.ReplaceAllString(expr, ""), -1) {
			used++
			if !names[name] && name != "redoubt_alarm" { // healthy nodes have no alarms
				err = errors.Join(err, fmt.Errorf("no node has the metric %s, which is used by %s", name, expr))
			}
		}
	}
	fmt.Printf("%d expressions with %d metrics\n", len(all), used)
	return err
}

// collect appends all expressions of a dashboard to all.
func collect(v any, all []string) []string {
	switch v := v.(type) {
	case map[string]any:
		for _, key := range []string{"expr", "definition"} {
			if s, ok := v[key].(string); ok {
				all = append(all, queryPart.ReplaceAllString(s, "$1"))
			}
		}
		for _, one := range v {
			all = collect(one, all)
		}
	case []any:
		for _, one := range v {
			all = collect(one, all)
		}
	}
	return all
}

// variables replaces the variables of Grafana and of the dashboard with values.
var variables = strings.NewReplacer("$__rate_interval", "1m", "$__range", "5m", "$job", "redoubt", "$instance", ".*")

// asRules returns a rule file that records each expression.
func asRules(all []string) []byte {
	b := []byte("groups:\n  - name: dashboard\n    rules:\n")
	for i, expr := range slices.Compact(slices.Sorted(slices.Values(all))) {
		expr = variables.Replace(expr)
		b = fmt.Appendf(b, "      - record: dashboard:expression:%d\n        expr: %q\n", i, expr)
	}
	return b
}

// namesOf returns the names of all metrics of the nodes, including the series of histograms.
func namesOf(urls []string) (map[string]bool, error) {
	names := map[string]bool{}
	for _, url := range urls {
		families, err := scrape(url)
		if err != nil {
			return nil, err
		}
		for name, family := range families {
			names[name] = true
			if family.GetType() == dto.MetricType_HISTOGRAM {
				names[name+"_bucket"] = true
				names[name+"_sum"] = true
				names[name+"_count"] = true
			}
		}
	}
	return names, nil
}

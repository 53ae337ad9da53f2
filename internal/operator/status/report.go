package status

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/command"
	"redoubt/internal/operator/client"
	"redoubt/internal/redis/redisreply"
)

// writeReport writes a support report. c is nil if the node at --addr did not describe its cluster, because of failure.
func writeReport(node client.Target, c *clusterStatus, failure error, opts Options) error {
	var out bytes.Buffer
	fmt.Fprintf(&out, "Redoubt support report, %s\n\n", node.Env.Wall().UTC().Format(time.RFC3339))
	if c == nil {
		fmt.Fprintf(&out, "%s does not list its cluster: %v\n%s", node.Addr, failure, inspect(node, opts))
		return os.WriteFile(opts.Report, out.Bytes(), 0o600)
	}
	summary := *c
	summary.Following = nil // it may name keys, and INFO has the rest
	if !opts.ReportArguments {
		summary.Alarms = c.Alarms.Redacted()
	}
	if err := summary.print(&out, false); err != nil {
		return err
	}
	nodes := slices.Concat(c.Nodes, c.others)
	parts := make([]string, len(nodes))
	var asked sync.WaitGroup
	for i, n := range nodes {
		parts[i] = "no answer: " + n.Error + "\n"
		if n.answersAt != "" {
			asked.Go(func() { parts[i] = inspect(node.At(n.answersAt), opts) })
		}
	}
	asked.Wait()
	for i, n := range nodes {
		fmt.Fprintf(&out, "\n===== %s, %s\n%s", n.name(), n.Address, parts[i])
	}
	return os.WriteFile(opts.Report, out.Bytes(), 0o600)
}

// inspections are the calls of a report. None of them needs a majority.
var inspections = []struct {
	call   string
	format func(reply any, withArguments bool) string
}{
	{call: "RAFT STATUS", format: formatReply}, // it is first, because it exempts the others from CLIENT PAUSE
	{call: "INFO everything", format: formatInfo},
	{call: "CONFIG GET *", format: formatSettings},
	{call: "SLOWLOG GET 128", format: formatCalls},
	{call: "LATENCY LATEST", format: formatReply},
	{call: "LATENCY DOCTOR", format: formatInfo},
	{call: "ACL LOG 128", format: formatDenials},
	// This call is last, because it may time out in a cluster that has never had a leader to enable it.
	{call: "COMMANDLOG GET 128 slow-wait", format: formatCalls},
}

// inspect returns one node's part of the report. An old release, or the user's permissions, may refuse some calls.
func inspect(node client.Target, opts Options) (text string) {
	conn, err := node.Dial()
	if err != nil {
		return fmt.Sprintf("no answer: %v\n", err)
	}
	defer conn.Close()
	for _, in := range inspections {
		words := strings.Fields(in.call)
		text += "\n--- " + in.call + "\n"
		if reply, err := conn.Do(words[0], redis.Args{}.AddFlat(words[1:])...); err != nil {
			text += fmt.Sprintf("failed: %v\n", err)
		} else {
			text += in.format(reply, opts.ReportArguments) + "\n"
		}
	}
	return text
}

func formatReply(reply any, _ bool) string { return redisreply.Readable(reply) }

// The parts of INFO that name keys.
var (
	skippedKey  = regexp.MustCompile(`(?m)^follow_left_out\d+:.*\n`)
	alarmDetail = regexp.MustCompile(`(?m)^(alarm\d+:.*),detail=[^,\n]*`)
)

func formatInfo(reply any, withArguments bool) string {
	text := strings.ReplaceAll(redisreply.Raw(reply), "\r\n", "\n")
	if withArguments {
		return text
	}
	return alarmDetail.ReplaceAllString(skippedKey.ReplaceAllString(text, ""), "$1")
}

func formatSettings(reply any, _ bool) (text string) {
	settings, _ := redis.StringMap(reply, nil)
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if settings[name] != "" && command.IsSecretParameter(name) {
			settings[name] = command.Redacted
		}
		text += fmt.Sprintf("%s %q\n", name, settings[name])
	}
	return text
}

// setsParameters matches the commands whose arguments stay out of a report, since a misspelt name hides no password.
var setsParameters = regexp.MustCompile(`(?i)^(CONFIG|SENTINEL) SET$`)

// formatCalls formats the entries of a command log. The client, and the phase of a slow wait, follow the call.
func formatCalls(reply any, withArguments bool) (text string) {
	entries, _ := redis.Values(reply, nil)
	for _, entry := range entries {
		var id, at, micros int64
		var call []string
		fields, _ := redis.Values(entry, nil)
		rest, _ := redis.Scan(fields, &id, &at, &micros, &call)
		if !withArguments {
			call = call[:min(1, len(call))]
		} else if len(call) > 2 && setsParameters.MatchString(call[0]+" "+call[1]) {
			call = call[:2]
		}
		text += fmt.Sprintf("%s %v %q %q\n", time.Unix(at, 0).UTC().Format(time.RFC3339),
			time.Duration(micros)*time.Microsecond, call, rest)
	}
	return text
}

func formatDenials(reply any, withArguments bool) (text string) {
	const omitted = "(omitted)"
	entries, _ := redisreply.ToFieldsList(reply, nil)
	for _, e := range entries {
		object := omitted // a key or a channel
		if withArguments || e.Text("reason") == "command" {
			object = e.Text("object")
		}
		user, client := e.Text("username"), e.Text("client-info")
		if e.Text("reason") == "auth" || e.Text("reason") == "tls-cert" { // it may be a password in the wrong place
			client = strings.TrimSuffix(client, " user="+user) // as an HTTP client has it
			user = omitted
		}
		text += fmt.Sprintf("count=%d age=%ss reason=%s object=%q user=%q client=%q\n", e.Number("count"),
			e.Text("age-seconds"), e.Text("reason"), object, user, client)
	}
	return text
}

package web

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"redoubt/internal/shard"
	"redoubt/server"
)

// The paths of the probes. The probes respond even before the node has opened its data.
const livePath, readyPath = "/healthz", "/readyz"

// staleAfter is the maximum staleness of a ready node, unless it is due to a backlog that the leader has too. Staleness
// also grows while the node is partitioned or is receiving a snapshot.
const staleAfter = 5 * time.Second

// probe checks one aspect of a node. check returns "" if the node passes, and otherwise a short reason.
type probe struct {
	name  string
	check func(r *server.Report) string
}

// liveProbes fail if the process should be restarted. They ignore problems that only time or other nodes can
// solve, because restarting a node for lack of a leader would make things worse.
var liveProbes = []probe{{"state", probeState}}

// readyProbes fail if the node can't execute writes. They ignore load and CLIENT PAUSE, which only delay writes, and
// would take all nodes out of service at once.
var readyProbes = []probe{
	{"state", probeState}, {"leader", probeLeader}, {"fresh", probeFresh}, {"space", probeSpace},
	{"running", probeRunning}, {"shard", probeShard}, {"commit", probeCommit},
}

func probeShard(r *server.Report) string {
	switch {
	case r.Shards == nil:
	case r.Shards.State == shard.StateRemoved:
		return "the shard was removed"
	case r.Shards.Replaced:
		return "the shard was replaced"
	}
	return ""
}

func probeRunning(r *server.Report) string {
	if r.Stopping {
		return "stopping"
	}
	return ""
}

func probeState(r *server.Report) string {
	if r.Status.Corrupt != "" {
		return "corrupt"
	}
	return ""
}

func probeLeader(r *server.Report) string {
	switch {
	case r.View.Leader == 0:
		return "no leader"
	case !r.View.Live && !isCurrent(r): // a busy leader misses a few heartbeats
		return "the leader does not answer"
	}
	return ""
}

func probeCommit(r *server.Report) string {
	switch h := &r.Status.Health; {
	case h.NoQuorum:
		return "no majority can store writes"
	case h.CutOff:
		return "writes through this node do not complete"
	}
	return ""
}

func probeFresh(r *server.Report) string {
	switch {
	case r.Status.Halt != "":
		return "halted, because acknowledged writes are lost: see redoubt status"
	case r.Status.RestoreAwaits != "":
		return "the restored cluster waits for " + r.Status.RestoreAwaits
	case r.Staleness < 0:
		return "loading"
	case !isCurrent(r):
		return "behind, or without a majority"
	}
	return ""
}

func isCurrent(r *server.Report) bool {
	return r.Staleness >= 0 && (r.Staleness <= staleAfter || r.Status.Health.KeepsPace)
}

func probeSpace(r *server.Report) string {
	if r.Status.Space != "ok" && r.Status.Space != "" { // empty until the first measurement
		return "too little disk space for writes"
	}
	return ""
}

func (s *Server) healthz(w http.ResponseWriter, r *http.Request) { s.runProbes(w, r, liveProbes) }

func (s *Server) readyz(w http.ResponseWriter, r *http.Request) {
	probes := readyProbes
	if s.node.WaitsFor() != "" {
		probes = []probe{{"started", func(*server.Report) string { return "waiting: " + s.waitsFor(r) }}}
	}
	s.runProbes(w, r, probes)
}

// runProbes sends 200 if all probes succeed, and otherwise 503 with their reasons. The parameter "verbose"
// lists all probes, and "exclude" names a probe to ignore.
func (s *Server) runProbes(w http.ResponseWriter, r *http.Request, probes []probe) {
	query := r.URL.Query()
	report := s.report.get()
	status := http.StatusOK
	var list strings.Builder
	var reasons []string
	for _, p := range probes {
		reason := p.check(&report)
		switch {
		case reason == "":
			fmt.Fprintf(&list, "[+] %s: ok\n", p.name)
		case slices.Contains(query["exclude"], p.name):
			fmt.Fprintf(&list, "[ ] %s: %s (excluded)\n", p.name, reason)
		default:
			fmt.Fprintf(&list, "[-] %s: %s\n", p.name, reason)
			reasons = append(reasons, reason)
			status = http.StatusServiceUnavailable
		}
	}
	text := "ok\n"
	if len(reasons) > 0 {
		text = strings.Join(reasons, "; ") + "\n"
	}
	if query.Has("verbose") {
		text = list.String() + text
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text))
}

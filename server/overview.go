package server

import (
	"encoding/json"
	"net"
	"time"

	"redoubt/internal/cluster/overview"
	"redoubt/server/internal/remote/relay"
)

// Summarize returns the part of this node's report that status pages join with those of the other nodes.
func (s *Server) Summarize(r *Report) overview.Report {
	return overview.Report{
		Node:   r.Status.NodeID,
		Run:    s.clock.started.UnixNano(),
		Uptime: r.Uptime,
		Alarms: r.Alarms,
		Load:   r.Load,
	}
}

// AskReport returns the result of Summarize on another node. It blocks while that node is unresponsive.
func (s *Server) AskReport(node uint64) (r overview.Report, err error) {
	err = relay.AskReport(s.engine, node, &r)
	return r, err
}

// sendReport answers AskReport, and closes conn.
func (s *Server) sendReport(conn net.Conn) {
	r := s.Report()
	_ = conn.SetWriteDeadline(time.Now().Add(lastReplyTimeout))
	_ = json.NewEncoder(conn).Encode(s.Summarize(&r)) // the asker notices a failure
	_ = conn.Close()
}

// TakeLatencies returns the p99 latencies since its last call: of ordinary calls, and of those that waited in the queue
// for costly calls.
func (s *Server) TakeLatencies() (ordinary, queued time.Duration) {
	return s.recorder.Ordinary.TakeQuantile(.99), s.recorder.Queued.TakeQuantile(.99)
}

// ErrorReplies returns the number of error replies since startup or CONFIG RESETSTAT.
func (s *Server) ErrorReplies() (sum uint64) {
	for _, n := range s.recorder.Stats.Errors() {
		sum += uint64(n)
	}
	return sum
}

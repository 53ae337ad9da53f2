package web

import (
	"net/http"
	"net/netip"

	"redoubt/internal/command"
)

// metricsPath is the only page beside the probes that a waiting node serves.
const metricsPath = "/metrics"

// unavailable returns the error for a request that the node cannot serve before it has opened its data, or "".
func (s *Server) unavailable(r *http.Request) string {
	switch path := r.URL.Path; {
	case s.node.IsOpen(), path == livePath, path == readyPath:
		return ""
	case s.node.WaitsFor() == "":
		if alarms := s.node.Report().Alarms; len(alarms) > 0 {
			return errLoading + "; alarm " + string(alarms[0].Name)
		}
		return errLoading
	case path == metricsPath:
		return ""
	}
	return command.NotStarted(s.waitsFor(r)).Text
}

// waitsFor returns the reason that the node is waiting. It reveals the reason only to local requests and to those that
// the node admits.
func (s *Server) waitsFor(r *http.Request) string {
	c, err := s.authenticate(r)
	admitted := err == nil
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	local := err == nil && from.Addr().IsLoopback()
	if admitted && c.Proven() || (admitted || local) && s.isOwnName(r.Host) {
		return s.node.WaitsFor()
	}
	return command.HiddenReason
}

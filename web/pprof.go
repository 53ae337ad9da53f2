package web

import (
	"net/http"
	"net/http/pprof"
	"strings"
)

// profilesNeed is the command that a user must be permitted to call in order to fetch profiles.
var profilesNeed = []string{"DEBUG", "SLEEP", "0"}

const pprofPath = "/debug/pprof/"

// profiles sends profiles of the process to users with a password, and to clients on this machine.
func (s *Server) profiles(w http.ResponseWriter, r *http.Request) {
	c := s.admit(w, r, profilesNeed)
	if c == nil {
		return
	}
	if !c.Proven() && !c.IsLocal() {
		fail(w, http.StatusForbidden, "DENIED without a password, profiles are for clients on this machine only")
		return
	}
	w.Header().Del("Content-Security-Policy")
	switch strings.TrimPrefix(r.URL.Path, pprofPath) {
	case "cmdline": // it may contain a password
		fail(w, http.StatusNotFound, "NOTFOUND there is no such page")
	case "profile":
		pprof.Profile(w, r)
	case "symbol":
		pprof.Symbol(w, r)
	case "trace":
		pprof.Trace(w, r)
	default:
		pprof.Index(w, r)
	}
}

package web

import (
	"errors"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/server"
)

// admit authenticates a request and checks that its user may call the command in needs, without executing that
// command. If either step fails, admit sends an error and returns nil.
func (s *Server) admit(w http.ResponseWriter, r *http.Request, needs []string) *server.Caller {
	c := s.caller(w, r)
	if c == nil {
		return nil
	}
	args := make([][]byte, len(needs))
	for i, word := range needs {
		args[i] = []byte(word)
	}
	if refusal := c.May(args...); refusal.IsError() {
		refuse(w, refusal)
		return nil
	}
	return c
}

// caller authenticates the user of a request. If authentication fails, caller sends an error and returns nil.
func (s *Server) caller(w http.ResponseWriter, r *http.Request) *server.Caller {
	c, err := s.authenticate(r)
	switch {
	case err != nil: // comes before the check of the host: a browser asks for a password only after a 401
		refuse(w, resp.NewError(err.Error()))
	case !c.Proven() && !s.isOwnName(r.Host):
		// DNS rebinding: a web page can point its own host name to this node, and make up a password where none is
		// needed. See docs/reference/http.md.
		fail(w, http.StatusForbidden,
			"BADHOST requests without a password need a host name that this node knows: see --http-hosts")
	default:
		c.Until(r.Context())
		return c
	}
	return nil
}

func (s *Server) authenticate(r *http.Request) (*server.Caller, error) {
	from, err := remote(r)
	if err != nil {
		return nil, err
	}
	if name, password, given := credentials(r); given {
		return s.node.Login(name, password, from)
	}
	return s.node.Guest(from)
}

// credentials returns the user and the password of a request. A bearer token is the password of the default
// user.
func credentials(r *http.Request) (name, password string, ok bool) {
	name, password, ok = r.BasicAuth()
	if ok {
		return name, password, true
	}
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	if ok && strings.EqualFold(scheme, "Bearer") {
		return "", strings.TrimSpace(token), true
	}
	// A malformed header counts as wrong credentials, and not as an anonymous request.
	return "", "", r.Header.Get("Authorization") != ""
}

func remote(r *http.Request) (net.Addr, error) {
	at, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return nil, errors.New("ERR the address of the client is not known")
	}
	return net.TCPAddrFromAddrPort(at), nil
}

// isOwnName reports whether the Host of a request is an IP address, or a name that is configured for this
// cluster. Browsers always send a Host.
func (s *Server) isOwnName(host string) bool {
	name := hostOf(host)
	isName := func(own string) bool { return strings.EqualFold(own, name) }
	if name == "" || name == "localhost" || slices.ContainsFunc(s.cfg.Hosts, isName) {
		return true
	}
	if _, err := netip.ParseAddr(name); err == nil {
		return true
	}
	return slices.ContainsFunc(s.report.get().Members, func(m server.MemberReport) bool {
		return isName(hostOf(m.ClientAddr))
	})
}

// hostOf returns an address without its port.
func hostOf(addr string) string {
	if host, _, err := net.SplitHostPort(addr); err == nil {
		return host
	}
	return strings.Trim(addr, "[]")
}

// Package web is the HTTP front end of a node. It serves keys as resources, health probes and the status page.
// Every request is translated into Redis commands, which server.Caller authorises by the same rules as on a RESP
// connection.
package web

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/cluster/overview"
	"redoubt/internal/system/await"
	"redoubt/server"
)

// These limits keep slow or idle connections from holding resources indefinitely.
const (
	headerTimeout  = 10 * time.Second
	readTimeout    = time.Minute      // extended for a large body: see transferTime
	writeTimeout   = 10 * time.Minute // counted from the end of the header; long enough for profiles
	idleTimeout    = 2 * time.Minute
	headerBytesMax = 64 << 10 // percent-encoding can triple the length of a key
	connectionsMax = 1000
	// HTTP may use 1/connectionsDivisor of the connections that the node's memory and open-file limit allow.
	connectionsDivisor = 2
)

// The estimated memory use of a connection, in bytes.
const (
	plainBytes = 32 << 10
	// receiveWindow is the HTTP/2 flow-control window, which bounds the request data that is buffered for handlers.
	receiveWindow = 128 << 10
	secureBytes   = 2*plainBytes + receiveWindow/2
)

// Config has the settings of the HTTP listener.
type Config struct {
	// Hosts are further host names of this node, without ports. Requests without a password must use one of
	// these names, an IP address, localhost, or the host of a member's client address.
	Hosts []string
	// TLS is nil for plain HTTP. With TLS, clients may use HTTP/2.
	TLS    *tls.Config
	Logger *zap.Logger
}

// Server serves HTTP requests by executing commands on a server.Server.
type Server struct {
	cfg    Config
	node   *server.Server
	log    *zap.Logger
	http   *http.Server
	guard  *http.CrossOriginProtection // rejects cross-origin writes
	pages  map[string]page             // by path
	groups []group                     // by path prefix
	report cached[server.Report]
	// busiest is cached separately from report, because it is more expensive to compute and few requests need it.
	busiest cached[[]commandStatus]
	// overview is shared by all viewers, so that their number does not affect the other nodes.
	overview cached[overview.Overview]
	history  history
	// startRecording starts the recording of the history once, however many listeners there are.
	startRecording func()
}

// page answers the requests for a path.
type page struct {
	needs   []string // a command that the user must be permitted to call; empty for a public page
	handler http.Handler
}

type group struct {
	prefix string
	page
}

// New returns a server that is not listening yet.
func New(cfg Config, node *server.Server) *Server {
	if cfg.Logger == nil {
		cfg.Logger = zap.NewNop()
	}
	s := &Server{cfg: cfg, node: node, log: cfg.Logger.Named("web"), pages: map[string]page{}}
	s.report.compute = node.Report
	s.busiest.compute = func() []commandStatus { return newCommands(node.Statistics().Commands) }
	tracker := &overview.Tracker{Ask: node.AskReport}
	s.overview.compute = func() overview.Overview { return s.updateOverview(tracker) }
	quiet, _ := zap.NewStdLogAt(s.log, zap.DebugLevel) // fails only for unknown levels
	s.http = &http.Server{
		Handler:           s,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ConnContext:       withConn,
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerConnection: receiveWindow,
			MaxReceiveBufferPerStream:     receiveWindow,
		},
		TLSConfig: cfg.TLS,
		ErrorLog:  quiet,
	}
	recording, stopRecording := context.WithCancel(context.Background())
	s.startRecording = sync.OnceFunc(func() { go s.record(recording) })
	s.http.RegisterOnShutdown(stopRecording)
	s.guard = http.NewCrossOriginProtection()
	s.Handle("/", statusNeeds, http.HandlerFunc(s.statusPage))
	s.Handle("/status.json", nil, http.HandlerFunc(s.statusJSON)) // the handler authorises the user
	s.Handle("/history.json", statusNeeds, http.HandlerFunc(s.historyJSON))
	s.Handle(pprofPath, nil, http.HandlerFunc(s.profiles))
	s.Handle(livePath, nil, http.HandlerFunc(s.healthz))
	s.Handle(readyPath, nil, http.HandlerFunc(s.readyz))
	return s
}

// Handle registers the handler for GET and HEAD requests for a path. If the path ends with a slash, and is
// not "/" itself, the handler also gets the requests for all paths below it. needs is a command that the user
// must be permitted to call. If needs is empty, the page is public and requires no password. Handle must not
// be called after Serve.
func (s *Server) Handle(path string, needs []string, h http.Handler) {
	p := page{needs, h}
	if len(path) > 1 && strings.HasSuffix(path, "/") {
		s.groups = append(s.groups, group{path, p})
		return
	}
	s.pages[path] = p
}

// Serve answers requests until Shutdown, and then returns nil.
func (s *Server) Serve(ln net.Listener) error {
	s.startRecording()
	bytes := int64(plainBytes)
	if s.cfg.TLS != nil {
		bytes = secureBytes
	}
	limit := min(max(s.node.ConnectionsPossible(bytes)/connectionsDivisor, 1), connectionsMax)
	return s.serve(newLimitedListener(ln, limit, func() (func(), bool) { return s.node.AdmitConnection(bytes) }))
}

func (s *Server) serve(ln *limitedListener) error {
	var err error
	if s.cfg.TLS != nil {
		err = s.http.ServeTLS(ln, "", "")
	} else {
		err = s.http.Serve(ln)
	}
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

// Shutdown stops accepting connections, and returns when all requests in progress were answered. If the
// context ends before that, it closes all connections and returns the error of the context.
func (s *Server) Shutdown(ctx context.Context) error {
	err := s.http.Shutdown(ctx)
	if err != nil {
		err = errors.Join(err, s.http.Close())
	}
	return err
}

// ServeHTTP passes a request to its page. It does not clean paths: a key may have slashes and dots anywhere.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer beginRequest(r.Context())()
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	h.Set("Content-Security-Policy", "default-src 'none'; frame-ancestors 'none'; sandbox")
	h.Set("Cache-Control", "no-store")
	if len(r.TransferEncoding) > 0 {
		// Request smuggling: the request may have a length as well, which net/http hides, but a proxy may
		// rely on. What follows could then be a request that the proxy has not seen (RFC 9112, 6.1).
		h.Set("Connection", "close")
	}
	if err := s.guard.Check(r); err != nil {
		fail(w, http.StatusForbidden, "DENIED a web page of another site must not change anything")
		return
	}
	p, ok := s.find(r.URL)
	switch unavailable := s.unavailable(r); {
	case unavailable != "":
		fail(w, http.StatusServiceUnavailable, unavailable)
	case strings.HasPrefix(r.URL.Path, dbPath):
		s.serveDB(w, r)
	case !ok:
		fail(w, http.StatusNotFound, "NOTFOUND there is no such page; keys are at /db/")
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		h.Set("Allow", "GET, HEAD")
		fail(w, http.StatusMethodNotAllowed, "METHOD this page can only be read")
	case len(p.needs) > 0 && s.admit(w, r, p.needs) == nil:
	default:
		p.handler.ServeHTTP(w, r)
	}
}

func (s *Server) find(u *url.URL) (page, bool) {
	if p, ok := s.pages[u.Path]; ok {
		return p, true
	}
	for _, g := range s.groups {
		if strings.HasPrefix(u.Path, g.prefix) {
			return g.page, true
		}
	}
	return page{}, false
}

// reportMaxAge is how long statistics are cached. Caching bounds the cost of frequent requests.
const reportMaxAge = 200 * time.Millisecond

// cached is a value that is recomputed on access when it is older than reportMaxAge.
type cached[T any] struct {
	compute func() T

	mu    await.Mutex
	value T
	at    time.Time
}

func (c *cached[T]) get() T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > reportMaxAge {
		c.value = c.compute()
		c.at = time.Now()
	}
	return c.value
}

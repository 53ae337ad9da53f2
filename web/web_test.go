package web

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/server"
)

// newServer returns a Server for a single-node cluster.
func newServer(t testing.TB, cfg server.Config) *Server {
	t.Helper()
	node, err := redoubt.Open(redoubt.Config{
		DataDir:         t.TempDir(),
		RaftListen:      "127.0.0.1:0",
		RaftAdvertise:   "127.0.0.1:1",
		ClientAdvertise: "node.example:6379",
	})
	if err != nil {
		t.Fatal(err)
	}
	srv := server.New(cfg, node.Table(), node.Engine())
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	})
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
		// Until the node is registered as a member.
		if members := srv.Report().Members; len(members) > 0 && members[0].ClientAddr != "" {
			return New(Config{Hosts: []string{"also.example"}}, srv)
		}
		if time.Now().After(deadline) {
			t.Fatal("the node does not become a member")
		}
	}
}

// answer sends a request from an address and returns the status and the error code of the response.
func (s *Server) answer(method, url, from string, header ...string) (status int, code string) {
	r := httptest.NewRequest(method, url, strings.NewReader("body"))
	r.RemoteAddr = from
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w.Code, w.Header().Get(errorHeader)
}

const here, away = "127.0.0.1:4000", "192.0.2.1:4000"

func TestHTTPAccess(t *testing.T) {
	protected, open := newServer(t, server.Config{}), newServer(t, server.Config{Unprotected: true})
	secret := newServer(t, server.Config{RequirePass: "sesame"})
	password := []string{"Authorization", "Bearer sesame"}
	for _, c := range []struct {
		name   string
		server *Server
		method string
		url    string
		from   string
		header []string
		status int
		code   string
	}{
		{"protected", protected, "PUT", "http://127.0.0.1/db/k", away, nil, 403, "DENIED"},
		{"protected, a password that is not needed", protected, "PUT", "http://127.0.0.1/db/k", away,
			password, 403, "DENIED"},
		{"protected, this machine", protected, "PUT", "http://127.0.0.1/db/k", here, nil, 201, ""},
		{"protected, probe", protected, "GET", "http://any.example/healthz", away, nil, 200, ""},
		{"protected, profile", protected, "GET", "http://127.0.0.1/debug/pprof/", here, nil, 200, ""},
		{"open", open, "PUT", "http://127.0.0.1/db/k", away, nil, 201, ""},
		{"open, foreign host name", open, "GET", "http://evil.example/db/k", here, nil, 403, "BADHOST"},
		{"open, foreign host name, page", open, "GET", "http://evil.example/", here, nil, 403, "BADHOST"},
		{"open, foreign host name, a password that is not needed", open, "PUT", "http://evil.example/db/k", here,
			password, 403, "BADHOST"},
		{"open, foreign host name, profile", open, "GET", "http://evil.example/debug/pprof/", here, password,
			403, "BADHOST"},
		{"open, own name", open, "GET", "http://NODE.example:80/db/k", away, nil, 200, ""},
		{"open, configured name", open, "GET", "http://also.example/db/k", away, nil, 200, ""},
		{"open, address", open, "GET", "http://[::1]:80/db/k", away, nil, 200, ""},
		{"open, request from a foreign page", open, "POST", "http://127.0.0.1/db/k", away,
			[]string{"Origin", "http://evil.example"}, 403, "DENIED"},
		{"open, request from its own page", open, "POST", "http://127.0.0.1:80/db/k", away,
			[]string{"Origin", "http://127.0.0.1:80"}, 204, ""},
		{"open, profile", open, "GET", "http://127.0.0.1/debug/pprof/heap", away, nil, 403, "DENIED"},
		{"open, profile with a password that is not needed", open, "GET", "http://127.0.0.1/debug/pprof/heap", away,
			password, 403, "DENIED"},
		{"secret", secret, "GET", "http://127.0.0.1/db/k", here, nil, 401, "NOAUTH"},
		{"secret, page", secret, "GET", "http://127.0.0.1/", here, nil, 401, "NOAUTH"},
		{"secret, page, any name: the browser asks for the password", secret, "GET", "http://any.example/", away,
			nil, 401, "NOAUTH"},
		{"secret, figures", secret, "GET", "http://127.0.0.1/status.json", here, nil, 401, "NOAUTH"},
		{"secret, profile", secret, "GET", "http://127.0.0.1/debug/pprof/", here, nil, 401, "NOAUTH"},
		{"secret, logged in", secret, "GET", "http://any.example/db/k", away, password, 404, "NOTFOUND"},
		{"secret, profile, logged in", secret, "GET", "http://any.example/debug/pprof/", away, password, 200, ""},
		{"secret, command line", secret, "GET", "http://any.example/debug/pprof/cmdline", away, password,
			404, "NOTFOUND"},
		{"secret, malformed login", secret, "GET", "http://127.0.0.1/db/k", here, []string{"Authorization", "Basic !"},
			401, "WRONGPASS"},
	} {
		status, code := c.server.answer(c.method, c.url, c.from, c.header...)
		if status != c.status || code != c.code {
			t.Errorf("%s: %d %s, want %d %s", c.name, status, code, c.status, c.code)
		}
	}
}

// TestNoHeadersForForeignPages: no response has a header that lets foreign pages read it.
func TestNoHeadersForForeignPages(t *testing.T) {
	s := newServer(t, server.Config{})
	for _, path := range []string{"/", "/status.json", "/db/k", "/db/", "/healthz", "/nothing"} {
		r := httptest.NewRequest("GET", "http://127.0.0.1"+path, nil)
		r.RemoteAddr = here
		r.Header.Set("Origin", "http://evil.example")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if h := w.Header(); h.Get("Access-Control-Allow-Origin") != "" ||
			h.Get("X-Content-Type-Options") != "nosniff" ||
			!strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: %v", path, h)
		}
	}
}

func TestHTTP2ByTLS(t *testing.T) {
	s := newServer(t, server.Config{})
	helper := httptest.NewUnstartedServer(http.NotFoundHandler())
	helper.StartTLS() // for its certificate and a client that trusts it
	defer helper.Close()
	secure := New(Config{TLS: &tls.Config{Certificates: helper.TLS.Certificates}}, s.node)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- secure.Serve(ln) }()
	client := helper.Client()
	client.Transport.(*http.Transport).ForceAttemptHTTP2 = true
	answer, err := client.Post("https://"+ln.Addr().String()+"/db/a%2Fb%00", "",
		strings.NewReader(strings.Repeat("v", 100_000)))
	if err != nil {
		t.Fatal(err)
	}
	_ = answer.Body.Close()
	if answer.ProtoMajor != 2 || answer.StatusCode != http.StatusCreated {
		t.Errorf("%s %s", answer.Proto, answer.Status)
	}
	if err := secure.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

func admitAll() (leave func(), ok bool) { return func() {}, true }

// TestLimitedConnections: a connection above the limit is accepted when another one has closed.
func TestLimitedConnections(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	few := newLimitedListener(ln, 2, admitAll)
	defer few.Close()
	for range 3 {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	accepted := make(chan net.Conn)
	go func() {
		for range 3 {
			if conn, err := few.Accept(); err == nil {
				accepted <- conn
			}
		}
	}()
	first := <-accepted
	<-accepted
	select {
	case <-accepted:
		t.Fatal("a connection above the limit was accepted")
	default:
	}
	if len(few.slots) != 2 {
		t.Errorf("%d connections are counted, want 2", len(few.slots))
	}
	for range 2 { // the second Close must not free another place
		_ = first.Close()
	}
	<-accepted
}

// TestSilentConnections: idle connections and incomplete requests don't prevent others from being served.
func TestSilentConnections(t *testing.T) {
	s := newServer(t, server.Config{})
	s.http.ReadHeaderTimeout, s.http.ReadTimeout = time.Hour, time.Hour
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	limited := newLimitedListener(ln, 4, admitAll)
	limited.grace = time.Millisecond
	go func() { served <- s.serve(limited) }()
	for range 9 {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_, _ = conn.Write([]byte("GET /healthz HTTP/1.1\r\nX: "))
	}
	client := http.Client{Timeout: time.Minute}
	defer client.CloseIdleConnections()
	for range 3 {
		answer, err := client.Get("http://" + ln.Addr().String() + "/healthz")
		if err != nil {
			t.Fatal(err)
		}
		_ = answer.Body.Close()
	}
	if err := s.http.Close(); err != nil {
		t.Error(err)
	}
	if err := <-served; err != nil {
		t.Error(err)
	}
}

// TestBurstOfConnections: more clients than the limit connect before any of them sends its request.
func TestBurstOfConnections(t *testing.T) {
	s := newServer(t, server.Config{})
	s.http.ReadHeaderTimeout = time.Hour
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	limited := newLimitedListener(ln, 4, admitAll)
	limited.grace = time.Hour
	go func() { _ = s.serve(limited) }()
	defer s.http.Close()
	var conns []net.Conn
	for range 12 {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	for len(limited.slots) < cap(limited.slots) {
		time.Sleep(time.Millisecond)
	}
	for i, conn := range conns {
		_, _ = conn.Write([]byte("GET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"))
		if _, err := conn.Read(make([]byte, 1)); err != nil {
			t.Errorf("client %d got no reply: %v", i, err)
		}
	}
}

// TestRequestSmuggling: with both a length and chunks, a proxy may take a second request for the body of the
// first. The server must not execute that second request.
func TestRequestSmuggling(t *testing.T) {
	front := httptest.NewServer(newServer(t, server.Config{}))
	defer front.Close()
	conn, err := net.Dial("tcp", front.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	hidden := "0\r\n\r\nGET /healthz HTTP/1.1\r\nHost: 127.0.0.1\r\nConnection: close\r\n\r\n"
	_, _ = fmt.Fprintf(conn,
		"PUT /db/k HTTP/1.1\r\nHost: 127.0.0.1\r\nTransfer-Encoding: chunked\r\nContent-Length: %d\r\n\r\n%s",
		len(hidden), hidden)
	answers, _ := io.ReadAll(conn) // a reset also ends the response
	if n := strings.Count(string(answers), "HTTP/1.1 "); n > 1 {
		t.Errorf("%d responses:\n%s", n, answers)
	}
}

func TestConditions(t *testing.T) {
	for _, c := range []struct {
		match, none string
		bad         bool
		holds       []uint64 // those of the versions 0 (no key), 7 and 8 that satisfy the conditions
	}{
		{holds: []uint64{0, 7, 8}},
		{match: "*", holds: []uint64{7, 8}},
		{none: "*", holds: []uint64{0}},
		{match: `"7"`, holds: []uint64{7}},
		{match: `"6", "8"`, holds: []uint64{8}},
		{match: `W/"7"`},
		{none: `W/"7"`, holds: []uint64{0, 8}},
		{none: `"7"`, holds: []uint64{0, 8}},
		{match: "*", none: `"7"`, holds: []uint64{8}},
		{match: `"other"`},
		{match: "7", bad: true},
		{match: `"7`, bad: true},
		{match: `"`, bad: true},
		{match: `*, "7"`, bad: true},
		{none: `"7"8"`, bad: true},
		{none: ",", bad: true},
	} {
		h := http.Header{}
		if c.match != "" {
			h.Set("If-Match", c.match)
		}
		if c.none != "" {
			h.Set("If-None-Match", c.none)
		}
		got, ok := parseConditions(h)
		if ok == c.bad {
			t.Errorf("%v: accepted: %v", h, ok)
		}
		for _, version := range []uint64{0, 7, 8} {
			want := false
			for _, v := range c.holds {
				want = want || v == version
			}
			if ok && got.hold(version) != want {
				t.Errorf("%v for version %d: %v", h, version, !want)
			}
		}
	}
}

func TestTimesToLive(t *testing.T) {
	for text, want := range map[string]string{"10": "10000", "1500ms": "1500", "2h": "7200000", "0.5s": "500",
		"": "", "0": "", "-1": "", "1us": "", "9e9": "", "keep it": "", "99999999999999999999": "", "9999999h": ""} {
		options, ok := ttlOptions(map[string][]string{"ttl": {text}})
		if ok != (want != "") || ok && string(options[1]) != want {
			t.Errorf("ttl=%s: %q, %v", text, options, ok)
		}
	}
}

// TestCutShort: an incomplete body is an error.
func TestCutShort(t *testing.T) {
	for _, body := range []io.Reader{
		strings.NewReader(""), strings.NewReader("part"),
		io.MultiReader(strings.NewReader(strings.Repeat("x", 100_000)), brokenReader{}),
	} {
		value, problem := fill(io.MultiReader(body, brokenReader{}), make([]byte, 0, 200_000))
		if problem != bodyBroken {
			t.Errorf("%d bytes: %v", len(value), problem)
		}
	}
}

type brokenReader struct{}

func (brokenReader) Read([]byte) (int, error) { return 0, io.ErrUnexpectedEOF }

// listen makes the node serve the Redis protocol and returns its address.
func (s *Server) listen(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.node.Serve(ln) }() // until the server closes
	return ln.Addr().String()
}

// dial connects with the Redis protocol. The returned function sends a line, unless it is empty, and checks
// the lines of the reply.
func dial(t *testing.T, addr string) (call func(line string, want ...string)) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	replies := bufio.NewReader(conn)
	return func(line string, want ...string) {
		t.Helper()
		if line != "" {
			if _, err := io.WriteString(conn, line+"\r\n"); err != nil {
				t.Fatal(err)
			}
		}
		for _, want := range want {
			if reply, err := replies.ReadString('\n'); err != nil || reply != want+"\r\n" {
				t.Fatalf("%s: %q, %v, want %q", line, reply, err, want)
			}
		}
	}
}

// TestSnapshotsOfStatus: the status lists snapshots from newest to oldest, including failed ones.
func TestSnapshotsOfStatus(t *testing.T) {
	r := server.Report{View: nodeinfo.View{Leader: 1, Live: true}}
	r.Status.Space = "ok"
	r.Status.LastSave = 1000
	r.Status.SnapshotIndex = 7
	r.Status.Snapshots = []nodeinfo.Snapshot{
		{Index: 7, AtMS: 1_000_001, TookMS: 12, Bytes: 345, OK: true}, {AtMS: 2_000_000, TookMS: 3},
	}
	text, err := json.Marshal(newStatus(&r))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		`"snapshot":{"index":7,"at_ms":1000000,"ok":false,"in_progress":false}`,
		`"snapshots":[{"index":0,"at_ms":2000000,"took_ms":3,"bytes":0,"ok":false},{"index":7,"at_ms":1000001,"took_ms":12,"bytes":345,"ok":true}]`,
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("%s is missing in %s", want, text)
		}
	}
}

// TestRequestsAreCalls: HTTP requests appear in the statistics, SLOWLOG and events like calls of the Redis
// protocol, without the password.
func TestRequestsAreCalls(t *testing.T) {
	s := newServer(t, server.Config{})
	addr := s.listen(t)
	call, events := dial(t, addr), dial(t, addr)
	call("ACL SETUSER writer on >sesame ~k* +set +get +version +pttl", "+OK")
	call("CONFIG SET slowlog-log-slower-than 0 notify-keyspace-events Em", "+OK")
	call("SLOWLOG RESET", "+OK")
	call("CONFIG RESETSTAT", "+OK")
	events("SUBSCRIBE __keyevent@0__:keymiss", "*3", "$9", "subscribe", "$22", "__keyevent@0__:keymiss", ":1")
	for _, c := range []struct {
		method, key string
		status      int
	}{{"GET", "kk", 404}, {"PUT", "k", 201}, {"GET", "other", 403}} {
		r := httptest.NewRequest(c.method, "http://127.0.0.1/db/"+c.key, strings.NewReader("body"))
		r.RemoteAddr = here
		r.SetBasicAuth("writer", "sesame")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != c.status {
			t.Errorf("%s %s: %d, want %d", c.method, c.key, w.Code, c.status)
		}
	}
	events("", "*3", "$7", "message", "$22", "__keyevent@0__:keymiss", "$2", "kk")
	var noted []string
	slow, _ := s.node.SlowCalls(100)
	for _, e := range slow {
		if words := string(bytes.Join(e.Args, []byte(" "))); e.Addr == here {
			noted = append(noted, words)
		} else if !strings.HasPrefix(words, "SUBSCRIBE") && !strings.HasPrefix(words, "SLOWLOG") &&
			!strings.HasPrefix(words, "CONFIG") {
			t.Errorf("%s from %s", words, e.Addr)
		}
	}
	if want := []string{
		"VERSION k", "SET k body", "VERSION k", "PTTL kk", "VERSION kk", "GET kk",
	}; !slices.Equal(noted, want) {
		t.Errorf("SLOWLOG has %q, want %q", noted, want)
	}
	for _, c := range s.node.Statistics().Commands {
		if c.Name == "set" && (c.Calls != 1 || c.Took.Count != 1) ||
			c.Name == "get" && (c.Calls != 1 || c.Rejected != 1) {
			t.Errorf("%+v", c)
		}
	}
	call("GET next", "$-1")
	events("", "*3", "$7", "message", "$22", "__keyevent@0__:keymiss", "$4", "next") // one event for each request
}

// TestSlowCommandsOfStatus: the status shows slow commands only to users with the right to SLOWLOG GET. For
// others it leaves them out without an entry in ACL LOG.
func TestSlowCommandsOfStatus(t *testing.T) {
	s := newServer(t, server.Config{})
	call := dial(t, s.listen(t))
	call("CONFIG SET slowlog-log-slower-than -1", "+OK") // else SLOWLOG gets the next two on a slow machine
	call("ACL SETUSER guard on >word +info", "+OK")
	call("ACL SETUSER reader on >word +info +slowlog|get", "+OK")
	call("CONFIG SET slowlog-log-slower-than 0", "+OK")
	call(`SET k "\xff<\x00"`, "+OK")
	call("CONFIG SET slowlog-log-slower-than -1", "+OK")
	for user, told := range map[string]bool{"": true, "reader": true, "guard": false} {
		r := httptest.NewRequest("GET", "http://127.0.0.1/status.json", nil)
		r.RemoteAddr = here
		if user != "" {
			r.SetBasicAuth(user, "word")
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		var st status
		if err := json.Unmarshal(w.Body.Bytes(), &st); err != nil {
			t.Fatalf("%s: %s", err, w.Body)
		}
		if (st.Slow != nil) != told {
			t.Errorf("%q: %s", user, w.Body)
		}
		if told &&
			(st.Slow.AboveUS != -1 || len(st.Slow.Calls) != 2 ||
				!slices.Equal(st.Slow.Calls[0].Args, []string{"SET", "k", "\ufffd<\x00"})) {
			t.Errorf("%q: %+v", user, st.Slow)
		}
		i := slices.IndexFunc(st.Commands, func(c commandStatus) bool { return c.Name == "set" })
		if i < 0 || st.Commands[i].Calls != 1 || st.Commands[i].P50US == nil ||
			*st.Commands[i].P99US < *st.Commands[i].P50US {
			t.Errorf("%q: %+v", user, st.Commands)
		}
	}
	call("ACL LOG", "*0")
}

// FuzzRequest: no request causes a panic or an internal error.
func FuzzRequest(f *testing.F) {
	for _, text := range []string{
		"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
		"PUT /db/k%00?ttl=1s&db=3 HTTP/1.1\r\nHost: localhost\r\nIf-Match: \"1\", W/\"2\"\r\nContent-Length: 2\r\n\r\nab",
		"POST /db/k HTTP/1.1\r\nHost: [::1]\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n0\r\n\r\n",
		"DELETE /db//../k HTTP/1.1\r\nHost: 127.0.0.1\r\nIf-None-Match: *\r\nAuthorization: Basic Og==\r\n\r\n",
		"GET /db/?prefix=%5B&cursor=7&count=2 HTTP/1.0\r\nAuthorization: Bearer\r\n\r\n",
		"GET /db/k HTTP/1.1\r\nHost: localhost\r\nRange: bytes=-1,5-,0-0\r\nIf-Range: \"1\"\r\n\r\n",
		"GET http://a:b@localhost/readyz?verbose&exclude=leader HTTP/1.1\r\n\r\n",
	} {
		f.Add([]byte(text))
	}
	s := newServer(f, server.Config{Unprotected: true})
	f.Fuzz(func(t *testing.T, text []byte) {
		r, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(text)))
		if err != nil || strings.HasPrefix(r.URL.Path, pprofPath) {
			return // profiles take too long
		}
		r.RemoteAddr = here
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code == http.StatusInternalServerError {
			t.Errorf("%q: %s", text, w.Body)
		}
	})
}

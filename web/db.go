package web

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/redis/resp"
	"redoubt/server"
)

const dbPath = "/db/"

const errLoading = "LOADING this node lacks a part of the data; nothing was executed"

// ttlHeader is the response header with the key's TTL in milliseconds. It is absent if the key does not expire.
const ttlHeader = "Redoubt-Ttl-Ms"

const (
	// A transfer may take transferTimeout, plus the time that its bytes need at rateMin bytes per second.
	rateMin         = 64 << 10
	transferTimeout = 30 * time.Second
	// attemptsMax limits the retries of a conditional write whose key other clients keep changing.
	attemptsMax = 100
)

// words returns the argument list of a command, starting with its name.
func words(name string, args ...[]byte) [][]byte { return append([][]byte{[]byte(name)}, args...) }

// keyRequest is a request for a key, or for a list of keys.
type keyRequest struct {
	caller *server.Caller
	db     int
	key    []byte
	query  url.Values
}

// serveDB serves requests for keys. The path is /db/ followed by the key, in which any byte may be percent-encoded.
func (s *Server) serveDB(w http.ResponseWriter, r *http.Request) {
	allowed := []string{http.MethodGet, http.MethodHead, http.MethodPut, http.MethodPost, http.MethodDelete}
	e := keyRequest{key: []byte(strings.TrimPrefix(r.URL.Path, dbPath))}
	if len(e.key) == 0 {
		allowed = allowed[:2]
	}
	if !slices.Contains(allowed, r.Method) {
		w.Header().Set("Allow", strings.Join(allowed, ", "))
		fail(w, http.StatusMethodNotAllowed, "METHOD this method is not allowed for "+dbPath+" and its keys")
		return
	}
	if !s.node.IsReady() { // unlike RESP connections, HTTP requests are not relayed to another node
		fail(w, http.StatusServiceUnavailable, errLoading)
		return
	}
	e.caller = s.caller(w, r)
	if e.caller == nil {
		return
	}
	if problem := e.parseQuery(r); problem != "" {
		fail(w, http.StatusBadRequest, "ERR "+problem)
		return
	}
	defer e.chargeMemory(w)()
	switch {
	case len(e.key) == 0:
		e.list(w)
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		s.put(w, r, &e)
	case r.Method == http.MethodDelete:
		e.write(w, r, false, words("DEL", e.key))
	default:
		s.get(w, r, &e)
	}
}

// chargeMemory charges the request to the client memory budget until release is called. If the server evicts the
// client, the transfer is aborted by moving its deadlines into the past.
func (e *keyRequest) chargeMemory(w http.ResponseWriter) (release func()) {
	var mu sync.Mutex // w must not be used after the handler has returned
	control := http.NewResponseController(w)
	free := e.caller.Hold(func() {
		mu.Lock()
		defer mu.Unlock()
		if past := time.Unix(1, 0); control != nil {
			_ = control.SetReadDeadline(past)
			_ = control.SetWriteDeadline(past)
		}
	})
	return func() {
		free()
		mu.Lock()
		defer mu.Unlock()
		control = nil
	}
}

// progressReader reports each read to the server as progress, so that the client is not evicted as stalled.
type progressReader struct {
	io.Reader
	caller *server.Caller
}

func (r progressReader) Read(p []byte) (int, error) {
	r.caller.Moved()
	return r.Reader.Read(p)
}

// parseQuery parses the query parameters, and returns a description of the first problem or "". Unknown parameters
// are rejected, because a misspelled ttl would otherwise silently store a key that never expires.
func (e *keyRequest) parseQuery(r *http.Request) (problem string) {
	known := []string{"db"}
	switch {
	case len(e.key) == 0:
		known = append(known, "prefix", "cursor", "count")
	case r.Method == http.MethodPut || r.Method == http.MethodPost:
		known = append(known, "ttl")
	}
	var err error
	if e.query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
		return "the query can't be read: " + err.Error()
	}
	for name, values := range e.query {
		if !slices.Contains(known, name) || len(values) != 1 {
			return "unknown or repeated parameter " + strconv.Quote(name) + "; known: " + strings.Join(known, ", ")
		}
	}
	if text := e.query.Get("db"); text != "" {
		if e.db, err = strconv.Atoi(text); err != nil || e.db < 0 || e.db >= fsm.Databases {
			return "DB index is out of range"
		}
	}
	return ""
}

// get sends the string at a key, or a range of its bytes.
func (s *Server) get(w http.ResponseWriter, r *http.Request, e *keyRequest) {
	replies := e.caller.DoAll(e.db, true, words("GET", e.key), words("VERSION", e.key), words("PTTL", e.key))
	value := &replies[0]
	switch {
	case value.IsError():
		refuse(w, *value)
		return
	case value.Kind == resp.Null:
		fail(w, http.StatusNotFound, "NOTFOUND no such key")
		return
	}
	if value.Stream != nil && !e.caller.ReserveReply(value.Stream.Len) {
		value.Drop()
		busy(w)
		return
	}
	whole, err := value.Whole()
	if err != nil {
		refuse(w, nodeinfo.ErrorReply(nodeinfo.ErrClosed))
		return
	}
	body := whole.Bytes
	if body == nil {
		body = []byte(whole.Text)
	}
	h := w.Header()
	h.Set("Content-Type", "application/octet-stream")
	h.Set("Etag", etag(uint64(replies[1].Int)))
	h.Set("Cache-Control", "no-cache") // a cache may keep the value, but has to validate it by the ETag
	if left := replies[2].Int; left >= 0 {
		h.Set(ttlHeader, strconv.FormatInt(left, 10))
	}
	// If the deadline can't be set, writeTimeout applies.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(transferTime(int64(len(body)))))
	content := bytes.NewReader(body)
	http.ServeContent(w, r, "", time.Time{}, struct {
		io.Reader
		io.Seeker
	}{progressReader{content, e.caller}, content})
}

// transferTime returns how long the transfer of n bytes may take.
func transferTime(n int64) time.Duration {
	return transferTimeout + time.Duration(n)*time.Second/rateMin
}

func busy(w http.ResponseWriter) {
	fail(w, http.StatusServiceUnavailable,
		"BUSY the requests of other clients use all of maxmemory-clients; nothing was executed")
}

// put stores the body of a request.
func (s *Server) put(w http.ResponseWriter, r *http.Request, e *keyRequest) {
	for _, name := range []string{"Content-Encoding", "Content-Range"} {
		if r.Header.Get(name) != "" {
			fail(w, http.StatusUnsupportedMediaType, "ERR "+name+" is not supported: the body is stored as it is")
			return
		}
	}
	options, ok := ttlOptions(e.query)
	if !ok {
		fail(w, http.StatusBadRequest,
			"ERR ttl must be a number of seconds, a duration such as 1500ms, 10s or 2h, or keep")
		return
	}
	call := append(words("SET", e.key, nil), options...)
	if refusal := e.caller.May(call...); refusal.IsError() { // check permissions before reading the body
		refuse(w, refusal)
		return
	}
	value, problem := s.body(w, r, e.caller)
	switch problem {
	case bodyTooLarge:
		fail(w, http.StatusRequestEntityTooLarge,
			fmt.Sprintf("ERR the value is larger than proto-max-bulk-len (%d bytes)", s.node.BodyMax()))
	case bodyBusy:
		busy(w)
	case bodyBroken:
		fail(w, http.StatusBadRequest, "ERR the body did not arrive")
	default:
		call[2] = value
		e.write(w, r, true, call)
	}
}

// ttlOptions converts the parameter ttl to options of SET.
func ttlOptions(query url.Values) (options [][]byte, ok bool) {
	text := query.Get("ttl")
	if !query.Has("ttl") {
		return nil, true
	}
	if text == "keep" {
		return words("KEEPTTL"), true
	}
	if seconds, err := strconv.ParseUint(text, 10, 32); err == nil {
		text = strconv.FormatUint(seconds, 10) + "s"
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Millisecond {
		return nil, false
	}
	return words("PX", resp.Decimal(d.Milliseconds())), true
}

// write executes call if the conditions of the request are met. call is a SET if set is true, and otherwise a DEL.
func (e *keyRequest) write(w http.ResponseWriter, r *http.Request, set bool, call [][]byte) {
	conditions, ok := parseConditions(r.Header)
	if !ok {
		fail(w, http.StatusBadRequest, "ERR If-Match and If-None-Match must be * or versions in quotes")
		return
	}
	version := words("VERSION", e.key)
	calls := [][][]byte{call}
	if set {
		calls = [][][]byte{version, call, version}
	}
	replies, stale := []resp.Reply(nil), false
	if conditions.none() {
		replies = e.caller.DoAll(e.db, true, calls...)
	}
	for attempt := 0; replies == nil; attempt++ {
		watched, refusal := e.caller.Watch(e.db, e.key)
		switch {
		case refusal.IsError():
			refuse(w, refusal)
			return
		case !conditions.hold(watched.Version):
			fail(w, http.StatusPreconditionFailed,
				"PRECONDITION the key does not meet the condition; nothing was executed")
			return
		case attempt == attemptsMax:
			fail(w, http.StatusServiceUnavailable, "BUSY other clients keep changing this key; nothing was executed")
			return
		}
		replies, stale = e.caller.DoIf(e.db, watched, calls...)
		if stale {
			replies = nil
		}
	}
	for i := range replies {
		if replies[i].IsError() {
			refuse(w, replies[i])
			return
		}
	}
	switch {
	case !set && replies[0].Int == 0:
		fail(w, http.StatusNotFound, "NOTFOUND no such key")
		return
	case set:
		w.Header().Set("Etag", etag(uint64(replies[2].Int)))
	}
	if set && replies[0].Kind == resp.Null {
		w.WriteHeader(http.StatusCreated)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

// bodyProblem is the outcome of reading a request body.
type bodyProblem int

const (
	bodyOK bodyProblem = iota
	bodyTooLarge
	bodyBusy
	bodyBroken
	bodyNotEnded // the buffer is full, and the body may have more data
)

// bodyStart is the size of the first buffer for a body of unknown length. It needs no reservation.
const bodyStart = 16 << 10

// body reads the body of a request into memory that the caller reserves.
func (s *Server) body(
	w http.ResponseWriter, r *http.Request, caller *server.Caller,
) (value []byte, problem bodyProblem) {
	limit := s.node.BodyMax()
	if r.ContentLength > limit {
		w.Header().Set("Connection", "close") // otherwise net/http would read the body to its end
		return nil, bodyTooLarge
	}
	control := http.NewResponseController(w)
	defer func() { _ = control.SetReadDeadline(time.Time{}) }()
	capacity := int64(bodyStart)
	if r.ContentLength >= 0 {
		capacity = r.ContentLength
	}
	body := progressReader{http.MaxBytesReader(w, r.Body, limit), caller}
	for {
		if !caller.Reserve(capacity - int64(len(value))) {
			w.Header().Set("Connection", "close")
			return nil, bodyBusy
		}
		_ = control.SetReadDeadline(time.Now().Add(transferTime(capacity))) // if this fails, readTimeout applies
		value = append(make([]byte, 0, capacity), value...)
		value, problem = fill(body, value)
		switch {
		case problem == bodyNotEnded && int64(len(value)) == r.ContentLength:
			return value, bodyOK
		case problem != bodyNotEnded:
			return value, problem
		}
		capacity = min(2*capacity, limit+1) // one extra byte detects a body that exceeds the limit
	}
}

// fill reads into value up to its capacity.
func fill(body io.Reader, value []byte) ([]byte, bodyProblem) {
	for len(value) < cap(value) {
		n, err := body.Read(value[len(value):cap(value)])
		value = value[:len(value)+n]
		tooLarge := (*http.MaxBytesError)(nil)
		switch {
		case err == io.EOF: // a truncated body yields io.ErrUnexpectedEOF instead
			return value, bodyOK
		case errors.As(err, &tooLarge):
			return value, bodyTooLarge
		case err != nil:
			return value, bodyBroken
		}
	}
	return value, bodyNotEnded
}

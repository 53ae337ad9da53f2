package web

import (
	"net/http"
	"strings"

	"redoubt/internal/redis/resp"
)

// statusUncertain reports a write whose outcome is unknown, for example because the leader was lost. It is not a 5xx
// status, because many clients and proxies retry those automatically, which could execute the write twice.
const statusUncertain = http.StatusFailedDependency

// errorHeader is the response header that carries the error code, which is the first word of the error, as in Redis.
const errorHeader = "Redoubt-Error"

// statusOf maps the codes of errors to HTTP statuses. Other codes are internal server errors.
var statusOf = map[string]int{
	"NOAUTH": http.StatusUnauthorized, "WRONGPASS": http.StatusUnauthorized,
	"NOPERM": http.StatusForbidden, "DENIED": http.StatusForbidden,
	"WRONGTYPE": http.StatusConflict, "READONLY": http.StatusConflict, "NOREPLICAS": http.StatusConflict,
	"OOM": http.StatusInsufficientStorage, "MISCONF": http.StatusInsufficientStorage,
	"TRYAGAIN":    http.StatusServiceUnavailable,
	"CLUSTERDOWN": http.StatusServiceUnavailable, "MASTERDOWN": http.StatusServiceUnavailable,
	"BUSY":    http.StatusServiceUnavailable,
	"CORRUPT": http.StatusServiceUnavailable, "CLOSING": http.StatusServiceUnavailable,
	"UNCERTAIN": statusUncertain,
}

// retrySeconds is how long a client should wait before it retries a request that was not executed.
const retrySeconds = "1"

// refuse sends a Redis error reply as an HTTP error.
func refuse(w http.ResponseWriter, reply resp.Reply) {
	text := reply.Text
	if reply.Cause == resp.CauseClosing {
		text = "CLOSING this node is stopping; nothing was executed"
	}
	code, _, _ := strings.Cut(text, " ")
	status := statusOf[code]
	if reply.Cause == resp.CauseOneDatabase {
		status = http.StatusBadRequest
	} else if status == 0 {
		status = http.StatusInternalServerError
	}
	fail(w, status, text)
}

// fail sends an error. Its text starts with its code, as in Redis.
func fail(w http.ResponseWriter, status int, text string) {
	h := w.Header()
	code, _, _ := strings.Cut(text, " ")
	h.Set(errorHeader, code)
	h.Set("Content-Type", "text/plain; charset=utf-8")
	switch status {
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", `Basic realm="redoubt", charset="UTF-8"`)
	case http.StatusServiceUnavailable:
		if code != "CORRUPT" { // a corrupt node does not recover
			h.Set("Retry-After", retrySeconds)
		}
	}
	w.WriteHeader(status)
	_, _ = w.Write([]byte(text + "\n")) // fails only if the client has disconnected
}

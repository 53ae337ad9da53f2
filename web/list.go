package web

import (
	"cmp"
	"net/http"
	"net/url"
	"strconv"

	"redoubt/internal/redis/resp"
)

// cursorHeader is the response header with the cursor for the next page of keys. It is absent on the last page.
const cursorHeader = "Redoubt-Cursor"

// countDefault and countMax are the default and the maximum number of keys that one request examines.
const (
	countDefault = "1000"
	countMax     = 10000
)

// list sends keys, one per line, escaped as in paths.
func (e *keyRequest) list(w http.ResponseWriter) {
	cursor := cmp.Or(e.query.Get("cursor"), "0")
	count := cmp.Or(e.query.Get("count"), countDefault)
	if n, err := strconv.Atoi(count); err != nil || n < 1 || n > countMax {
		fail(w, http.StatusBadRequest, "ERR count must be a number from 1 to "+strconv.Itoa(countMax))
		return
	}
	if _, err := strconv.ParseUint(cursor, 10, 64); err != nil {
		fail(w, http.StatusBadRequest, "ERR invalid cursor")
		return
	}
	call := words("SCAN", []byte(cursor), []byte("COUNT"), []byte(count))
	if prefix := e.query.Get("prefix"); prefix != "" {
		call = append(call, []byte("MATCH"), append(escapeGlob(prefix), '*'))
	}
	reply := e.caller.Do(e.db, call...)
	if reply.IsError() {
		refuse(w, reply)
		return
	}
	reply, _ = reply.Whole() // cannot fail: a SCAN reply is never streamed
	h := w.Header()
	if next := text(&reply.Elems[0]); next != "0" {
		h.Set(cursorHeader, next)
	}
	h.Set("Content-Type", "text/plain; charset=utf-8")
	var out []byte
	for i := range reply.Elems[1].Elems {
		out = append(out, url.PathEscape(text(&reply.Elems[1].Elems[i]))...)
		out = append(out, '\n')
	}
	_, _ = w.Write(out)
}

// text returns the text of a bulk string.
func text(r *resp.Reply) string {
	if r.Bytes != nil {
		return string(r.Bytes)
	}
	return r.Text
}

// escapeGlob escapes text so that it matches only itself as a glob pattern.
func escapeGlob(text string) []byte {
	out := make([]byte, 0, len(text)+1)
	for i := range len(text) {
		switch text[i] {
		case '*', '?', '[', ']', '\\', '^', '-':
			out = append(out, '\\')
		}
		out = append(out, text[i])
	}
	return out
}

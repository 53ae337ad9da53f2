package workload

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"redoubt/test/suites/faults/chaos/model"
)

// reply is a RESP value. Unlike the values of nodetest.Conn, it keeps its type and any nested errors.
type reply struct {
	kind  byte // the type's first byte; '_' for the nulls of both protocols
	text  string
	elems []reply // of a map, keys and values in turn
	proto int     // the only protocol version that has this encoding, or 0
}

var errMalformed = errors.New("malformed reply")

func readReply(in *bufio.Reader) (reply, error) {
	line, err := in.ReadString('\n')
	if err != nil {
		return reply{}, err
	}
	r := reply{kind: line[0], text: strings.TrimSuffix(line[1:], "\r\n")}
	if r.is("_,#=%~>") {
		r.proto = 3
	}
	if r.is("+-_,#") {
		return r, nil
	}
	n, err := strconv.Atoi(r.text)
	switch {
	case err != nil || !r.is(":$=*%~>"):
		return reply{}, fmt.Errorf("%w: %q", errMalformed, line)
	case r.is(":"):
		return r, nil
	case n < 0:
		return reply{kind: '_', proto: 2}, nil
	case r.is("$="):
		data := make([]byte, n+2)
		if _, err := io.ReadFull(in, data); err != nil {
			return reply{}, err
		}
		r.text = string(data[:n])
		return r, nil
	case r.is("%"):
		n *= 2
	}
	r.text = ""
	for range n {
		elem, err := readReply(in)
		if err != nil {
			return reply{}, err
		}
		r.elems = append(r.elems, elem)
	}
	return r, nil
}

func (r reply) is(kinds string) bool { return strings.IndexByte(kinds, r.kind) >= 0 }
func (r reply) null() bool           { return r.is("_") }

// number returns 0 for a null, as INCR does for a missing key.
func (r reply) number() int {
	n, _ := strconv.Atoi(r.text)
	return n
}

// at returns an element, or the zero reply if there is none.
func (r reply) at(i int) reply {
	if i >= len(r.elems) {
		return reply{}
	}
	return r.elems[i]
}

// fields returns the value after each occurrence of a name at any depth, which hides how the protocols nest maps.
func (r reply) fields(name string) (values []string) {
	for i, elem := range r.elems {
		if elem.text == name {
			values = append(values, r.at(i+1).text)
		}
		values = append(values, elem.fields(name)...)
	}
	return values
}

func (r reply) texts() (texts []string) {
	for _, elem := range r.elems {
		texts = append(texts, elem.text)
	}
	return texts
}

// flatten appends the texts at any depth.
func (r reply) flatten(texts []string) []string {
	switch {
	case r.null():
		return append(texts, model.Null)
	case !r.is("*%~"):
		return append(texts, r.text)
	}
	for _, elem := range r.elems {
		texts = elem.flatten(texts)
	}
	return texts
}

func (r reply) fitsProtocol(proto int) bool {
	return (r.proto == 0 || r.proto == proto) &&
		!slices.ContainsFunc(r.elems, func(elem reply) bool { return !elem.fitsProtocol(proto) })
}

// code returns the first word of an error, or of the reason that an EXECABORT gives.
func (r reply) code() string {
	if !r.is("-") {
		return ""
	}
	code, _, _ := strings.Cut(strings.TrimPrefix(r.text, "EXECABORT Transaction discarded because of: "), " ")
	return code
}

func (r reply) String() string {
	switch {
	case r.null():
		return "null"
	case r.is("*%~>"):
		return fmt.Sprintf("%c%v", r.kind, r.elems)
	case r.is("$="):
		return abbreviate(r.text)
	}
	return string(r.kind) + r.text
}

// shapes has the types that a command may return. Callers check the replies of other commands.
var shapes = map[string]string{
	"APPEND": ":", "DEL": ":", "DELEX": ":", "EXISTS": ":", "HSET": ":", "ONCE": ":", "PUBLISH": ":", "RPUSH": ":",
	"SPUBLISH": ":", "STRLEN": ":", "ZADD": ":", "VERSION": ":_",
	"AUTH": "+", "DISCARD": "+", "MSET": "+", "MULTI": "+", "READONLY": "+", "READWRITE": "+", "SELECT": "+",
	"UNWATCH": "+", "WATCH": "+", "SET": "+$_", "PING": "+*",
	"BLMOVE": "$_", "GET": "$_", "GETDEL": "$_", "XADD": "$",
	"BLPOP": "*_", "EXEC": "*_", "LRANGE": "*", "MGET": "*", "SCAN": "*",
	"FT.SEARCH": "*%", "HELLO": "*%", "XREADGROUP": "*%_",
}

// classify applies the table of errors in docs/reference/errors.md. legal is false for a reply that no fault explains.
func classify(args []string, r reply) (result outcome, legal bool) {
	if r.is("-") && r.text == "ERR Server is shutting down" {
		return refused, true
	}
	if r.is("-") && strings.HasPrefix(r.text, "ERR the node that this client has connected to does not answer") {
		return unknown, args[0] == "CONFIG" || args[0] == "INFO" // these go back through the relay
	}
	switch r.code() {
	case "":
	case "CLUSTERDOWN", "LOADING", "MASTERDOWN", "TRYAGAIN", "OOM", "MISCONF", "READONLY", "CORRUPT", "BUSY":
		return refused, true
	default:
		return unknown, r.code() == "UNCERTAIN"
	}
	if i := slices.IndexFunc(r.elems, func(elem reply) bool { return elem.is("-") }); i >= 0 {
		_, legal = classify(args, r.elems[i])
		return unknown, legal && args[0] == "EXEC"
	}
	if kinds, listed := shapes[args[0]]; listed && !r.is(kinds) || args[0] == "MGET" && len(r.elems) != len(args)-1 {
		return unknown, false
	}
	return done, true
}

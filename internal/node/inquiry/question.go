package inquiry

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/join"
	"redoubt/internal/node/logins"
	"redoubt/internal/node/oneline"
	"redoubt/internal/redis/resp"
)

const (
	// checkLimit bounds the check of a source. It is below the time for which a plan waits at a client port.
	checkLimit = 8 * time.Second
	// questionLimit bounds a whole question, including a search of the node's log.
	questionLimit = time.Minute
)

// Question asks a node for one thing that its Answer omits. Like any inquiry, it changes nothing.
type Question struct {
	// Source asks whether the node can read the source of a step. A backup may be any file, so that is only answered on
	// the client port: without a cluster secret, the Raft port has no login.
	Source *history.Source `json:"source,omitempty"`
	Shard  uint32          `json:"shard,omitempty"` // of Source
	// Logins asks for Response.Logins. That is only answered on the Raft port, like a request for a snapshot.
	Logins bool `json:"logins,omitempty"`
	// ChangesAfter asks for the changes to logins in the node's log after this index.
	ChangesAfter *uint64 `json:"changes_after,omitempty"`
}

// Response is the result of a Question.
type Response struct {
	// IsResponse is not set in the Answer that release 0.11.0 sends instead.
	IsResponse bool `json:"response"`
	// Fault says why the source is unreadable, or why Changes is incomplete.
	Fault    string         `json:"fault,omitempty"`
	LacksKey bool           `json:"lacks_key,omitempty"` // Fault is ErrNoKey
	Logins   *logins.Set    `json:"logins,omitempty"`
	Changes  logins.Changes `json:"changes,omitempty"`
}

var (
	// ErrNoResponse means that a node was reached, but has not responded to the question.
	ErrNoResponse = errors.New("it runs an earlier release, or cannot tell")
	// ErrNoKey is the error of Responder.CheckSource for a source that the node cannot decrypt.
	ErrNoKey = errors.New("it was started without the private key: restart it with Config.RestoreIdentities")
)

// Responder responds to questions for a node.
type Responder struct {
	CheckSource func(ctx context.Context, shard uint32, source history.Source) error
	Logins      func() *logins.Set // nil if the node has none to offer
	// Changes returns at least the changes after an index, and the index at which the log begins, or 0.
	Changes func(after uint64) (_ logins.Changes, first uint64)
}

// OnRaftPort implements transport.Responder.
func (r Responder) OnRaftPort(ctx context.Context, question []byte) ([]byte, error) {
	return r.respond(ctx, question, false)
}

// HasQuestion reports whether the arguments of a RAFT JOIN for which join.IsInquiry holds carry a question.
func HasQuestion(request [][]byte) bool {
	question, _ := join.CommandsIn(request)
	return len(question) > 0
}

// Reply responds to a RAFT JOIN for which HasQuestion holds.
func (r Responder) Reply(ctx context.Context, gate *join.Gate, request [][]byte) resp.Reply {
	keys, refusal := gate.CheckProof(request)
	if refusal.IsError() {
		return refusal
	}
	question, _ := join.CommandsIn(request)
	response, err := r.respond(ctx, question, true)
	if err != nil {
		return resp.NewError("ERR " + err.Error())
	}
	return join.Answer(keys, response)
}

func (r Responder) respond(ctx context.Context, question []byte, isClientPort bool) ([]byte, error) {
	var q Question
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("malformed question: %w", err)
	}
	var response Response
	switch {
	case q.Source != nil && (isClientPort || q.Source.Kind == history.FromArchive):
		ctx, cancel := context.WithTimeout(ctx, checkLimit)
		defer cancel()
		if err := r.CheckSource(ctx, q.Shard, *q.Source); err != nil {
			response.Fault = oneline.Error(err).Error()
			response.LacksKey = errors.Is(err, ErrNoKey)
		}
		response.IsResponse = ctx.Err() == nil
	case q.Logins && !isClientPort:
		response = Response{IsResponse: true, Logins: r.Logins()}
	case q.ChangesAfter != nil:
		changes, first := r.Changes(*q.ChangesAfter)
		response = ChangesAfter(*q.ChangesAfter, changes, first)
	}
	return json.Marshal(response)
}

// ChangesAfter returns the response to Question.ChangesAfter, given the results of Responder.Changes.
func ChangesAfter(after uint64, changes logins.Changes, first uint64) Response {
	response := Response{IsResponse: true, Changes: maps.Clone(changes)}
	maps.DeleteFunc(response.Changes, func(_ string, c logins.Change) bool { return c.Index <= after })
	switch {
	case first == 0:
		response.Fault = "its log cannot be read"
	case first > after+1:
		response.Fault = fmt.Sprint("its log begins at entry ", first)
	}
	return response
}

// Question asks the node that has given an answer, at the same port. client logs in if that is a client port.
func (d *Agent) Question(ctx context.Context, of Answer, client *join.Client, q Question) (r Response, err error) {
	ctx, cancel := context.WithTimeout(ctx, questionLimit)
	defer cancel()
	question, err := json.Marshal(q)
	if err != nil {
		return r, err
	}
	var encoded []byte
	if of.ClientPort {
		host, _, _ := net.SplitHostPort(of.Addr) // it has been resolved
		encoded, err = client.Question(ctx, host, of.At, question)
	} else {
		encoded, err = d.peers.Question(ctx, of.Addr, question)
	}
	if err == nil {
		err = json.Unmarshal(encoded, &r)
	}
	if err == nil && !r.IsResponse {
		err = ErrNoResponse
	}
	return r, err
}

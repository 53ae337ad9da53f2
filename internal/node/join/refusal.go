package join

import (
	"errors"
	"fmt"
	"strings"

	"redoubt/internal/command"
	"redoubt/internal/redis/peer"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

var errPastVersion = errors.New("the cluster is beyond the offered version")

// refusal is an error reply or an unexpected reply from a seed.
type refusal struct {
	text  string
	cause error // nil if no caller acts on it
}

func (r refusal) Error() string {
	text := fmt.Sprintf("it answered: %.300s", r.text)
	if errors.Is(r.cause, ErrNoLogin) {
		text += " Set Config.JoinPassword, or the Config.Secrets of that cluster"
	}
	return text
}

func (r refusal) Unwrap() error { return r.cause }

// decodeRefusal finds the cause of an error reply. These texts are part of the protocol between releases.
func decodeRefusal(reply peer.Error) refusal {
	r := refusal{text: reply.Text}
	_, waits := command.DecodeNotStarted(reply.Text)
	switch {
	case waits:
		r.cause = errNotLetIn
	case reply.Cause == resp.CauseLoading:
		r.cause = ErrLoading
	case reply.Cause == resp.CauseNoLogin:
		r.cause = ErrNoLogin
	case reply.Text == errWrongSecret.Text, reply.Text == errNoProof.Text:
		r.cause = ErrOtherSecret
	case strings.Contains(reply.Text, "the cluster is at version "): // a raftnode.VersionError
		r.cause = errPastVersion
	case strings.Contains(reply.Text, string(shard.ErrOtherCluster)):
		r.cause = shard.ErrOtherCluster
	}
	return r
}

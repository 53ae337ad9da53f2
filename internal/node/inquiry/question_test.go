package inquiry

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"redoubt/internal/cluster/history"
	"redoubt/internal/node/logins"
)

// The Raft port may have no login, so it opens no file of the caller's choice. The client port of a waiting node does
// not know the cluster's users, so it hands out no hashes.
func TestEachPortAnswersOnlyItsQuestions(t *testing.T) {
	r := Responder{
		CheckSource: func(context.Context, uint32, history.Source) error { return errors.New("no such file") },
		Logins:      func() *logins.Set { return new(logins.Set) },
	}
	for name, c := range map[string]struct {
		question             Question
		onRaft, onClientPort bool
	}{
		"backup":  {Question{Source: &history.Source{Kind: history.FromBackup, Location: "file"}}, false, true},
		"archive": {Question{Source: &history.Source{Kind: history.FromArchive}}, true, true},
		"logins":  {Question{Logins: true}, true, false},
	} {
		for isClientPort, want := range map[bool]bool{false: c.onRaft, true: c.onClientPort} {
			question, _ := json.Marshal(c.question)
			encoded, err := r.respond(t.Context(), question, isClientPort)
			var response Response
			if err := errors.Join(err, json.Unmarshal(encoded, &response)); err != nil {
				t.Fatal(err)
			}
			if tells := response.Fault != "" || response.Logins != nil; tells != want || response.IsResponse != want {
				t.Errorf("%s, on the client port %v: %s", name, isClientPort, encoded)
			}
		}
	}
}

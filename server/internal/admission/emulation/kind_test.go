package emulation

import (
	"strings"
	"testing"

	"redoubt/internal/command"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/messaging/pubsub"
)

func TestFirstCallsDecideTheKind(t *testing.T) {
	audiences := map[string]commands.Audience{
		"PING":             commands.ForBoth,
		"INFO":             commands.ForInfo,
		"GET":              commands.ForData,
		"SENTINEL MASTERS": commands.ForSentinel,
		"SENTINEL MASTER":  commands.ForSentinel,
	}
	for calls, want := range map[string]Kind{
		"PING":                      unknown,
		"PING,SENTINEL MASTERS,GET": Sentinel,
		"GET,SENTINEL MASTER":       Data,
		"INFO,SENTINEL MASTERS":     Data,
		"INFO,SENTINEL MASTER":      Sentinel,
	} {
		kind := unknown
		for name := range strings.SplitSeq(calls, ",") {
			kind.Observe(&commands.Entry{
				Spec:     &command.Spec{Name: name},
				Audience: audiences[name],
			}, &pubsub.Subscriber{})
		}
		if kind != want {
			t.Errorf("%s: kind %d, want %d", calls, kind, want)
		}
	}
}

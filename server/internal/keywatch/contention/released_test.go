package contention

import (
	"bytes"
	"testing"

	"redoubt/test/firstrelease"
)

func TestReleasedMessages(t *testing.T) {
	watched := []Key{KeyOf(1, []byte("a"))}
	written := []Key{KeyOf(0, []byte("b"))}
	for name, m := range map[string]message{
		"turn-conflicted": {kind: conflicted, written: written},
		"turn-requested":  {kind: requested, ticket: 9, watched: watched},
		"turn-granted":    {kind: granted, ticket: 9},
		"turn-released":   {kind: released, ticket: 9, watched: watched, written: written},
	} {
		want := firstrelease.Frame(t, name)
		if got := m.encode(); !bytes.Equal(got, want) {
			t.Errorf("%s is sent as %x, releases send %x", name, got, want)
		}
		if got, ok := decode(want); !ok || !bytes.Equal(got.encode(), want) {
			t.Errorf("%s is read as %+v", name, got)
		}
	}
}

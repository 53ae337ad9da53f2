package server

import (
	"strconv"
	"strings"
	"testing"

	"redoubt/server/internal/keywatch/tracking"
)

// New connections of a pool could not redirect to a receiver that stays relayed, and old ones would lose a receiver
// that returns.
func TestRedirectionEndsWithTheRelay(t *testing.T) {
	behind, current := startServer(t, Config{}), startServer(t, Config{})
	behind.relayTo(t, current)
	behind.engine.behind.Store(true)
	reader := behind.dial(t)
	receiver := behind.dial(t)
	subscriber := behind.dial(t)
	receiver.call("HELLO", "3")
	id := strings.Trim(receiver.call("CLIENT", "ID"), ":\r\n")
	reader.send(request("CLIENT", "TRACKING", "ON", "REDIRECT", id))
	reader.want("+OK\r\n")
	subscriber.call("SUBSCRIBE", tracking.Channel)
	behind.engine.behind.Store(false)
	eventually(t, "nobody is relayed", func() bool { return behind.Figures().Relayed == 0 })
	reader.wantClosed()
	receiver.wantClosed()
	subscriber.wantClosed()
}

// ioredis sends the text of a script once for each connection.
func TestReturningClientKeepsItsScripts(t *testing.T) {
	behind, current := startServer(t, Config{}), startServer(t, Config{})
	behind.relayTo(t, current)
	behind.engine.behind.Store(true)
	id, _ := strconv.ParseInt(strings.Trim(behind.dial(t).call("CLIENT", "ID"), ":\r\n"), 10, 64)
	current.clients.find(id).Backends.AddScript([]byte("return 1"))
	behind.engine.behind.Store(false)
	eventually(t, "the client has returned", func() bool { return behind.clients.find(id) != nil })
	if len(behind.clients.find(id).Backends.Scripts()) != 1 {
		t.Error("the script is forgotten")
	}
}

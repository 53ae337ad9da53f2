package router

import (
	"bytes"
	"testing"

	"redoubt/test/firstrelease"
)

// TestReleasedMessages compares what routers and proxies exchange, since shards are upgraded one at a time.
func TestReleasedMessages(t *testing.T) {
	begin := Begin{Mode: RESP3 | Busy | Traced, Wait: 5000, Author: 7, DB: 1, Addr: "c:1", Name: "worker", Router: 9}
	for name, message := range map[string][]byte{
		"proxy-begin":   begin.append(nil),
		"proxy-offer":   OfferNotice(),
		"proxy-answers": {AcceptOffer, repeatOffer},
		"proxy-idle":    WaitingNotice([][]byte{[]byte("BLPOP")}, true),
		"proxy-trace":   TraceNotice("call", "trace"),
	} {
		if released := firstrelease.Frame(t, name); !bytes.Equal(message, released) {
			t.Errorf("%s is sent as %q, releases send %q", name, message, released)
		}
	}
}

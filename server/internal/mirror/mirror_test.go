package mirror

import (
	"io"
	"net"
	"strings"
	"testing"

	"redoubt/internal/shard"
)

// twoShards is the view of shard 1.
type twoShards struct{ Shards }

func (twoShards) View() *shard.View {
	return &shard.View{Record: &shard.Record{Self: 1, Map: shard.Map{Shards: []shard.Shard{{ID: 1}, {ID: 2}}}}}
}

// recorder is a Client that speaks RESP3.
type recorder struct {
	pushed       strings.Builder
	disconnected bool
}

func (*recorder) Protocol() int         { return 3 }
func (r *recorder) Push(message []byte) { r.pushed.Write(message) }
func (r *recorder) Disconnect()         { r.disconnected = true }

func TestReceive(t *testing.T) {
	const confirmation = "*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n"
	const event = "3\r\n$7\r\nmessage\r\n$16\r\n__keyspace@0__:k\r\n$3\r\nset\r\n"
	long := "3\r\n$7\r\nmessage\r\n$1\r\na\r\n$9000\r\n" + strings.Repeat("x", 9000) + "\r\n"
	for name, c := range map[string]struct {
		shard              shard.ID
		events, disconnect bool
		sent, want         string
	}{
		"a plain client":   {2, true, true, confirmation + "*" + long + "*" + event, ">" + long + ">" + event},
		"a Cluster client": {2, false, true, "*" + event + "*" + long, ">" + long},
		"an error":         {2, true, true, "-ERR refused\r\n*" + event, ""},
		"a removed shard":  {3, true, false, "*" + event, ">" + event},
	} {
		near, far := net.Pipe()
		go func() {
			_, _ = io.WriteString(far, c.sent) // the mirror may hang up first
			_ = far.Close()
		}()
		client := &recorder{}
		m := &Mirror{shards: twoShards{}, client: client, events: c.events}
		m.receive(&guest{shard: c.shard, conn: near, marked: make(chan struct{}, 1)})
		if client.pushed.String() != c.want || client.disconnected != c.disconnect {
			t.Errorf("%s: got %.80q, disconnected: %v", name, client.pushed.String(), client.disconnected)
		}
	}
}

func TestCheck(t *testing.T) {
	client := &recorder{}
	m := &Mirror{client: client, guests: []*guest{{shard: 2}, {shard: 4}}}
	m.Check([]shard.ID{4})
	if client.disconnected {
		t.Error("a shard that has left disconnects the client")
	}
	m.Check([]shard.ID{2, 3, 4})
	if !client.disconnected {
		t.Error("the client would miss the messages of a new shard")
	}
}

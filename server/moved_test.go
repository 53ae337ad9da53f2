package server

import (
	"context"
	"encoding/gob"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
	"redoubt/internal/shard/trunk"
	"redoubt/test/nodetest"
)

// linkedShard is one of two servers in this process that are the shards 1 and 2. All keys in these tests have the hash
// tag {a}.
type linkedShard struct {
	link.Off
	*testServer
	t       *testing.T
	other   *linkedShard
	view    atomic.Pointer[shard.View]
	pending atomic.Pointer[shard.View] // the view after the next request, for a node that lags
	take    func(shard.ID, []byte, net.Conn) error
	cut     atomic.Bool
	guests  sync.Map // of net.Conn
}

func (l *linkedShard) View() *shard.View                                      { return l.view.Load() }
func (l *linkedShard) AcceptProxied(f func(shard.ID, []byte, net.Conn) error) { l.take = f }

func (l *linkedShard) Connect(ctx context.Context, _ shard.ID, about []byte) (net.Conn, error) {
	if l.cut.Load() {
		return nil, link.ErrUnreachable
	}
	server, client := nodetest.Sockets(l.t)
	l.guests.Store(net.Conn(server), true)
	go trunk.Serve(l.t.Context(), newRecordConn(server), func(about []byte, s *trunk.Stream) error {
		return l.other.take(l.View().Self, about, s)
	})
	s, err := trunk.Start(l.t.Context(), newRecordConn(client)).Open(ctx, about)
	return currentStream{s}, err
}

// currentStream implements router.Stream.
type currentStream struct{ *trunk.Stream }

func (currentStream) IsCurrent() bool  { return true }
func (currentStream) IsStranded() bool { return false }

// recordConn implements trunk.Conn.
type recordConn struct {
	conn net.Conn
	in   *gob.Decoder
	out  *gob.Encoder
}

func newRecordConn(conn net.Conn) recordConn {
	return recordConn{conn, gob.NewDecoder(conn), gob.NewEncoder(conn)}
}

func (c recordConn) Send(body ...[]byte) error { return c.out.Encode(slices.Concat(body...)) }
func (c recordConn) Close()                    { _ = c.conn.Close() }

func (c recordConn) Receive() (record []byte, err error) {
	err = c.in.Decode(&record)
	return record, err
}

// answer refuses the calls on a slot that is not served, and lets blocking calls wait.
func (l *linkedShard) answer(args [][]byte) resp.Reply {
	if v := l.pending.Swap(nil); v != nil {
		l.view.Store(v)
	}
	has := func(prefix string) bool {
		return slices.ContainsFunc(args, func(arg []byte) bool { return strings.HasPrefix(string(arg), prefix) })
	}
	switch {
	case has("{a}") && !l.View().Owned.Has(slotOfA):
		return command.Moved(slotOfA)
	case has("DBSIZE"):
		return resp.NewInt(1)
	case has("BLPOP"):
		return resp.NilArray
	}
	return resp.Reply{}
}

const slotOfA = 15495

// viewOf returns the view of a shard in which owner has the slot of {a}, and no shard has any other slot.
func viewOf(self, owner shard.ID) *shard.View {
	v := &shard.View{Record: &shard.Record{Self: self, Map: shard.Map{Shards: []shard.Shard{{ID: 1}, {ID: 2}}}}}
	v.Map.Shard(owner).Slots = slots.Range{First: slotOfA, Last: slotOfA}.Set()
	v.Owned = v.Map.Shard(self).Slots
	for i, addr := range []string{"one:1", "two:2"} {
		v.Reports = append(v.Reports, shard.Report{ID: shard.ID(i + 1), Up: true, Leader: 1,
			Members: []shard.Member{{ID: 1, Voter: true, Up: true, ClientAddr: addr, TLSAddr: addr}}})
	}
	return v
}

func startLinked(t *testing.T, cfg Config) (one, two *linkedShard) {
	one, two = &linkedShard{}, &linkedShard{}
	one.other, two.other = two, one
	for i, l := range []*linkedShard{one, two} {
		l.t = t
		l.view.Store(viewOf(shard.ID(i+1), 1))
		l.testServer = startNode(t, 1, cfg, func(e *fakeEngine) { e.shards, e.answer = l, l.answer })
	}
	return one, two
}

// giveAway moves the slot of {a} to the other shard.
func (l *linkedShard) giveAway() {
	left, to := l.View().Owned, l.other.View().Self
	l.other.view.Store(viewOf(to, to))
	l.view.Store(viewOf(l.View().Self, to))
	l.engine.observer.Applied(&fsm.Effects{Left: &left})
}

// exchange sends a command whose arguments are separated by spaces, and expects the given bytes.
func (c *client) exchange(command, want string) {
	c.t.Helper()
	c.send(request(strings.Fields(command)...))
	c.want(want)
}

func confirmation(word, name, count string) string {
	return "*3" + strings.TrimPrefix(request(word, name), "*2") + ":" + count + "\r\n"
}

func TestClientsOfASlotThatLeaves(t *testing.T) {
	const moved = "-MOVED 15495 two:2\r\n"
	one, _ := startLinked(t, Config{ClusterFace: true})
	c := one.dial(t)
	blocked := one.dial(t)
	subscriber := one.dial(t)
	queued := one.dial(t)
	caching := one.dial(t)
	c.exchange("GET b", "-CLUSTERDOWN Hash slot not served\r\n")
	subscriber.exchange("SSUBSCRIBE {a}", confirmation("ssubscribe", "{a}", "1"))
	queued.exchange("MULTI", "+OK\r\n")
	queued.exchange("SET {a} 1", "+QUEUED\r\n")
	caching.call("HELLO", "3")
	caching.exchange("CLIENT TRACKING ON", "+OK\r\n")
	caching.exchange("GET {a}", "_\r\n")
	blocked.send(request("BLPOP", "{a}list", "0"))
	eventually(t, "the client is blocked", func() bool {
		return strings.Contains(c.call("INFO", "clients"), "blocked_clients:1")
	})
	one.giveAway()
	blocked.want(moved)
	subscriber.want(confirmation("sunsubscribe", "{a}", "0"))
	caching.want(">2\r\n$10\r\ninvalidate\r\n" + request("{a}"))
	queued.exchange("EXEC", moved)
	for _, command := range []string{
		"GET {a}", "SET {a} 1", "WATCH {a}", "BLPOP {a} 0", "SPUBLISH {a} x", "SSUBSCRIBE {a}", "EVAL x 1 {a}",
	} {
		subscriber.exchange(command, moved)
	}
}

func TestNodeThatLagsDoesNotRedirect(t *testing.T) {
	_, two := startLinked(t, Config{ClusterFace: true})
	c := two.dial(t)
	c.exchange("GET {a}", "-MOVED 15495 one:1\r\n")
	two.pending.Store(viewOf(2, 2))
	c.exchange("GET {a}", "$-1\r\n")
}

// ruleOf returns the view of a shard in which the second has all slots.
func ruleOf(self shard.ID, rule *slots.Placement) *shard.View {
	v := viewOf(self, 2)
	v.Map.Shard(2).Slots = slots.All.Set()
	v.Owned = v.Map.Shard(self).Slots
	v.Map.Placement = rule
	return v
}

func TestNodeThatLagsLearnsThePlacement(t *testing.T) {
	one, two := startLinked(t, Config{})
	rule := &slots.Placement{DB: 1}
	one.view.Store(ruleOf(1, rule))
	for call, want := range map[string]string{
		"SELECT 2": "+OK\r\n", "WATCH b c": "+OK\r\n", "BLPOP b c 0.001": "*-1\r\n",
	} {
		two.view.Store(ruleOf(2, nil))
		two.pending.Store(ruleOf(2, rule))
		two.dial(t).exchange(call, want)
	}
}

func TestOutdatedPlacementMissesNoShard(t *testing.T) {
	one, two := startLinked(t, Config{})
	one.view.Store(ruleOf(1, &slots.Placement{}))
	two.view.Store(ruleOf(2, &slots.Placement{DB: 1}))
	c, atHome := two.dial(t), one.dial(t)
	c.send(request("DBSIZE"))
	eventually(t, "the home refuses to answer alone", func() bool {
		return strings.Contains(atHome.call("INFO", "commandstats"), "cmdstat_dbsize:calls=0")
	})
	two.view.Store(ruleOf(2, &slots.Placement{}))
	c.want(":2\r\n")
}

func TestEngineFindsThatASlotHasLeft(t *testing.T) {
	const moved = "-MOVED 15495 two:2\r\n"
	one, _ := startLinked(t, Config{ClusterFace: true})
	c := one.dial(t)
	for _, command := range []string{
		"GET {a}", "SET {a} 1", "WATCH {a}", "SPUBLISH {a} x", "SSUBSCRIBE {a}", "BLPOP {a} 0", "EXEC",
	} {
		one.view.Store(viewOf(1, 1))
		if command == "EXEC" {
			c.exchange("MULTI", "+OK\r\n")
			c.exchange("SET {a} 1", "+QUEUED\r\n")
		}
		one.pending.Store(viewOf(1, 2))
		c.exchange(command, moved)
	}
}

func TestSubscribersOfAllShards(t *testing.T) {
	const event = "__keyevent@0__:set"
	for _, clusterFace := range []bool{true, false} {
		one, two := startLinked(t, Config{ClusterFace: clusterFace})
		subscriber := one.dial(t)
		publisher := two.dial(t)
		long := strings.Repeat("x", 100_000)
		subscriber.exchange("SUBSCRIBE news", confirmation("subscribe", "news", "1"))
		subscriber.exchange("PSUBSCRIBE *", confirmation("psubscribe", "*", "2"))
		publisher.exchange("PUBLISH news "+long, ":2\r\n")
		subscriber.want(request("message", "news", long) + request("pmessage", "*", "news", long))
		two.engine.observer.Applied(&fsm.Effects{Messages: []fsm.Message{{Channel: []byte(event), Text: []byte("k")}}})
		if !clusterFace {
			subscriber.want(request("pmessage", "*", event, "k"))
		}
		subscriber.exchange("UNSUBSCRIBE", confirmation("unsubscribe", "news", "1"))
		publisher.exchange("PUBLISH news last", ":1\r\n")
		subscriber.exchange("PUNSUBSCRIBE *",
			request("pmessage", "*", "news", "last")+confirmation("punsubscribe", "*", "0"))
		publisher.exchange("PUBLISH news unheard", ":0\r\n")
	}
}

func TestPlainClientKeepsItsShardChannels(t *testing.T) {
	one, two := startLinked(t, Config{})
	subscriber := one.dial(t)
	subscriber.exchange("SSUBSCRIBE {a}", confirmation("ssubscribe", "{a}", "1"))
	for _, owner := range []*linkedShard{one, two} {
		owner.giveAway()
		for _, l := range []*linkedShard{one, two} {
			l.dial(t).exchange("SPUBLISH {a} text", ":1\r\n")
			subscriber.want(request("smessage", "{a}", "text"))
		}
	}
}

func TestSubscriberThatMayMissAShardIsDisconnected(t *testing.T) {
	one, _ := startLinked(t, Config{RequestTimeout: 50 * time.Millisecond})
	c := one.dial(t)
	c.exchange("SUBSCRIBE news", confirmation("subscribe", "news", "1"))
	for conn := range one.guests.Range {
		_ = conn.(net.Conn).Close()
	}
	c.wantClosed()

	one.cut.Store(true)
	c = one.dial(t)
	c.send(request("SUBSCRIBE", "news"))
	c.wantClosed()
}

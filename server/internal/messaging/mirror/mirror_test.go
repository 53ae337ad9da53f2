package mirror

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidwall/redcon"

	"redoubt/internal/cluster/gate"
	"redoubt/internal/shard"
	"redoubt/server/internal/messaging/pubsub"
	"redoubt/server/internal/remote/relay"
)

// recorder is a Client that speaks RESP3.
type recorder struct {
	mu           sync.Mutex
	pushed       string
	disconnected bool
}

func (*recorder) Protocol() int { return 3 }

func (*recorder) Position() pubsub.Position { return nil }

func (r *recorder) Send(message []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pushed += string(message)
}

func (r *recorder) Disconnect() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.disconnected = true
}

// node is a node of shard 2 with at most one proxy, which is subscribed to the channel c.
type node struct {
	mu     sync.Mutex
	feed   *pubsub.Feed
	conn   net.Conn
	frozen bool
}

func (*node) Protocol() int { return 2 }

func (n *node) Push(message []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.frozen {
		_, _ = n.conn.Write(message) // the proxy may have ended
	}
}

func (n *node) freeze() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frozen = true
}

func (n *node) hangUp() {
	n.mu.Lock()
	_ = n.conn.Close()
	n.mu.Unlock()
	synctest.Wait()
}

// hear gives the node messages whose texts are their numbers.
func (n *node) hear(numbers ...uint64) {
	for _, number := range numbers {
		n.feed.Heard(1, pubsub.Stamp{Source: 7, Number: number}, pubsub.Channels, []byte("c"), fmt.Append(nil, number))
	}
	synctest.Wait()
}

func (n *node) subscribe() {
	sub := &pubsub.Subscriber{}
	sub.Init(n)
	n.feed.Mirrors.Subscribe(sub, pubsub.Channels, names("c"), func([]byte, int) {})
}

func (n *node) serve(conn io.Reader) {
	var subscribed pubsub.Names
	for in := redcon.NewReader(conn); ; {
		switch call, err := in.ReadCommand(); {
		case err != nil:
			return
		case string(call.Args[0]) != relay.ControlCommand:
			if kind := slices.Index(subscribeWords, string(call.Args[0])); kind >= 0 {
				subscribed[kind] = append(subscribed[kind], bytes.Clone(call.Args[1]))
			}
		case string(call.Args[1]) == VerbComplete && !n.feed.NoneMatched(subscribed):
			n.Push([]byte(":0\r\n"))
		case string(call.Args[1]) == "ID", string(call.Args[1]) == VerbComplete:
			n.Push([]byte(":1\r\n"))
		default:
			n.Push(redcon.AppendBulk(nil, n.feed.EncodePosition([]uint64{1})))
		}
	}
}

// scene is a subscriber of shard 1, and the nodes of shard 2.
type scene struct {
	*Mirror
	recorder
	t              *testing.T
	primary, spare *node
	version        uint32
	crowded        atomic.Bool
	reserved       atomic.Int64
	removed        bool // guarded by recorder.mu
}

func (*scene) Changed() <-chan struct{} { return nil }

func (s *scene) Reserve(bytes int) bool {
	if s.crowded.Load() {
		return false
	}
	s.reserved.Add(int64(bytes))
	return true
}

func (s *scene) Defer(bytes, overhead int) bool { return s.Reserve(bytes + overhead) }

func (s *scene) Undefer(bytes, overhead int) { s.Release(bytes + overhead) }

func (s *scene) Release(bytes int) { s.reserved.Add(-int64(bytes)) }

func (s *scene) View() *shard.View {
	s.recorder.mu.Lock()
	defer s.recorder.mu.Unlock()
	if s.removed {
		return nil
	}
	members := []shard.Member{{Voter: true, Up: true, PeerAddr: "primary"}, {Voter: true, Up: true, PeerAddr: "spare"}}
	return &shard.View{Record: &shard.Record{Self: 1, Map: shard.Map{Shards: []shard.Shard{{ID: 1}, {ID: 2}}}},
		Reports: []shard.Report{{ID: 2, Version: s.version, Members: members}}}
}

func (s *scene) Connect(ctx context.Context, to shard.ID, about []byte) (net.Conn, error) {
	return s.ConnectAt(ctx, to, "primary", about)
}

func (s *scene) ConnectAt(_ context.Context, _ shard.ID, addr string, _ []byte) (net.Conn, error) {
	n := s.primary
	if addr == "spare" {
		n = s.spare
		time.Sleep(time.Millisecond)
	}
	near, far := net.Pipe()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conn = far
	go n.serve(far)
	return near, nil
}

// want checks the messages since the last call.
func (s *scene) want(texts string, disconnected bool) {
	s.t.Helper()
	time.Sleep(2 * failoverDelay)
	s.recorder.mu.Lock()
	defer s.recorder.mu.Unlock()
	want := ""
	for text := range strings.FieldsSeq(texts) {
		want += ">" + encoded(text)
	}
	if s.pushed != want || s.disconnected != disconnected {
		s.t.Errorf("got %.200q, disconnected: %v", s.pushed, s.disconnected)
	}
	s.pushed = ""
}

func encoded(text string) string {
	return fmt.Sprintf("3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$%d\r\n%s\r\n", len(text), text)
}

func play(t *testing.T, name string, version uint32, story func(s *scene)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &scene{t: t, version: version, primary: &node{}, spare: &node{}}
			for _, n := range []*node{s.primary, s.spare} {
				n.feed = pubsub.NewFeed(pubsub.NewRemote(pubsub.New(), nil))
				n.subscribe()
			}
			var err error
			if s.Mirror, err = Open(t.Context(), s, relay.Client{Proxied: &relay.Proxied{}}, s, nil); err != nil {
				t.Fatal(err)
			}
			s.Subscribe(pubsub.Channels, names("c"))
			story(s)
			s.Close()
			time.Sleep(timeout)
			if left := s.reserved.Load(); left != 0 {
				t.Errorf("%d bytes were not released", left)
			}
		})
	})
}

func names(text string) [][]byte { return bytes.Fields([]byte(text)) }

func TestTakeover(t *testing.T) {
	play(t, "the primary fails", gate.AcknowledgedMessages, func(s *scene) {
		s.spare.hear(1, 2, 3)
		s.primary.hear(1)
		s.primary.hangUp()
		s.want("1 2 3", false)
		s.spare.hangUp() // the first node has a proxy again
		s.primary.hear(3, 4)
		s.want("4", false)
	})
	play(t, "the primary lags", gate.AcknowledgedMessages, func(s *scene) {
		s.spare.hear(1, 2)
		s.want("1 2", false)
		s.primary.hear(1, 2, 3)
		s.want("3", false)
	})
	play(t, "the primary is frozen during a change", gate.AcknowledgedMessages, func(s *scene) {
		s.primary.freeze()
		s.spare.hear(1)
		s.Unsubscribe(pubsub.Channels, nil)
		s.spare.hear(2)
		s.want("1", false)
	})
}

func TestNewProxyLeavesNoGap(t *testing.T) {
	returns := func(s *scene) {
		s.spare.hangUp()
		s.spare.hear(1)
		s.want("", false)
		s.spare.hear(2)
		s.want("", false)
	}
	play(t, "the primary delivers what it lacks", gate.AcknowledgedMessages, func(s *scene) {
		returns(s)
		s.primary.hear(1)
		s.want("1 2", false)
	})
	play(t, "the primary has started after the last logged message", gate.AcknowledgedMessages, func(s *scene) {
		s.spare.feed.Logged(9, pubsub.Channels, []byte("other"), nil)
		s.spare.hangUp()
		s.want("", false)
		s.primary.hangUp()
		s.spare.hear(1)
		s.want("1", false)
	})
	play(t, "the primary fails first", gate.AcknowledgedMessages, func(s *scene) {
		returns(s)
		s.primary.hangUp()
		s.want("", true)
	})
}

func TestShardWithoutStamps(t *testing.T) {
	play(t, "an error", gate.AcknowledgedMessages-1, func(s *scene) {
		long := strings.Repeat("x", 9000)
		s.primary.Push([]byte("*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n*" + encoded(long) + "*" + encoded("y") +
			"-ERR refused\r\n"))
		s.want(long+" y", true)
	})
	play(t, "a removed shard", gate.AcknowledgedMessages-1, func(s *scene) {
		s.recorder.mu.Lock()
		s.removed = true
		s.recorder.mu.Unlock()
		s.primary.hangUp()
		s.want("", false)
	})
}

func TestQueuesAreCharged(t *testing.T) {
	play(t, "a spare without memory takes over", gate.AcknowledgedMessages, func(s *scene) {
		s.spare.hear(1)
		queued := s.reserved.Load()
		s.crowded.Store(true)
		s.spare.hear(2)
		if left := s.reserved.Load(); queued == 0 || left != 0 {
			s.t.Errorf("the queue took %d bytes, and then %d", queued, left)
		}
		s.want("1 2", false)
	})
	play(t, "a spare fails", gate.AcknowledgedMessages, func(s *scene) {
		s.spare.hear(1)
		s.spare.hangUp()
	})
}

func TestExtend(t *testing.T) {
	for _, c := range []struct {
		name   string
		before func(s *scene)
		stays  bool
	}{
		{"in time", func(*scene) {}, true},
		{"other channel", func(s *scene) { s.primary.feed.Logged(1, pubsub.Channels, []byte("d"), nil) }, true},
		{"missed channel", func(s *scene) { s.spare.hear(1) }, false},
		{"missed pattern", func(s *scene) { s.primary.feed.Logged(1, pubsub.Channels, []byte("p1"), nil) }, false},
		{"forgotten", func(s *scene) { s.primary.feed.Logged(1, pubsub.Channels, make([]byte, 1<<20), nil) }, false},
		{"no majority", func(s *scene) { s.spare.freeze() }, false},
		{"no stamps", func(s *scene) { s.version = gate.First }, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &scene{t: t, version: gate.AcknowledgedMessages, removed: true, primary: &node{}, spare: &node{}}
				nodes := []*node{s.primary, s.spare}
				for _, n := range nodes {
					n.feed = pubsub.NewFeed(pubsub.NewRemote(pubsub.New(), nil))
					n.feed.BeginShard()
				}
				m, err := Open(t.Context(), s, relay.Client{Proxied: &relay.Proxied{}}, s, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer time.Sleep(timeout)
				defer m.Close()
				m.Subscribe(pubsub.Channels, names("c"))
				m.Subscribe(pubsub.Patterns, names("p*"))
				c.before(s)
				s.removed = false
				m.Extend()
				s.want("", !c.stays)
				if !c.stays {
					return
				}
				for _, n := range nodes {
					n.subscribe()
					n.hear(1, 2)
				}
				s.primary.hangUp()
				s.spare.hear(3)
				s.want("1 2 3", false)
			})
		})
	}
}

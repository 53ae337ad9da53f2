package router

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
)

// thirdShard is a node of shard 3, which has no slots. The key b is at the home, and a is at shard 2. No other key is
// spread.
type thirdShard struct {
	stageHost
	down shard.ID
}

func (h thirdShard) View() *shard.View {
	v := viewOf(3, slots.Count/2)
	v.Map.Placement = &slots.Placement{Prefixes: words("a b")}
	return v
}

func (h thirdShard) Visitor() Visit {
	return func(ctx context.Context, to shard.ID) (net.Conn, int64, error) {
		if to == h.down {
			return nil, 0, errors.New("unreachable")
		}
		return h.stageHost.Visitor()(ctx, to)
	}
}

func newThirdShard(t *testing.T, down shard.ID) *stage {
	s := newStage(t, func(_ shard.ID, call string) string { return "+" + call + "\r\n" })
	node := thirdShard{stageHost{s}, down}
	s.shards = node
	s.host = node
	return s
}

func TestStretches(t *testing.T) {
	for _, want := range []string{"a b a b", "a | job", "job | a", "b job b | a b", "a b | job job b | a | job"} {
		s := newThirdShard(t, 0)
		keys := strings.Fields(strings.ReplaceAll(want, "|", ""))
		p := s.newPipeline(len(keys), func(i int) Call { return s.calls("INCR " + keys[i])[0] })
		var stretches []string
		for ; p.next < len(keys); p.next = p.end {
			p.plan(true)
			stretches = append(stretches, strings.Join(keys[p.next:p.end], " "))
		}
		if got := strings.Join(stretches, " | "); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// movingShard is a thirdShard that learns during its first fence that the home has got the slot of a.
type movingShard struct {
	thirdShard
	fenced *bool
}

func (h movingShard) View() *shard.View {
	v := h.thirdShard.View()
	if *h.fenced {
		moved := viewOf(3, slots.Count)
		moved.Map.Placement = v.Map.Placement
		return moved
	}
	return v
}

func (h movingShard) TryOrder(Call, shard.ID) bool { return *h.fenced }
func (h movingShard) Order([]Call, ...shard.ID)    { *h.fenced = true }

func TestSlotThatMovesDuringFenceKeepsOneLeg(t *testing.T) {
	s := newThirdShard(t, 0)
	node := movingShard{thirdShard{stageHost: stageHost{s}}, new(false)}
	s.shards = node
	s.host = node
	p := s.newPipeline(2, func(int) Call { return s.calls("INCR a")[0] })
	p.plan(true)
	if p.end != 1 {
		t.Errorf("the second call could overtake the first, with the legs %+v", p.legs)
	}
}

// leavingShard is a thirdShard that learns at some time that shard 2 was removed.
type leavingShard struct {
	thirdShard
	removal time.Time
}

func (h leavingShard) View() *shard.View {
	v := h.thirdShard.View()
	if time.Now().After(h.removal) {
		v.Map.Shards = slices.Delete(v.Map.Shards, 1, 2)
	}
	return v
}

func TestFenceEndsWithItsShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThirdShard(t, 2)
		node := leavingShard{thirdShard{stageHost{s}, 2}, time.Now().Add(s.timeout / 10)}
		s.shards = node
		begun := time.Now()
		if reply := s.Fence(2, nil); !reply.IsError() || time.Since(begun) >= s.timeout {
			t.Errorf("got %v after %v, which leaves no time to send the call to the new owner", reply, time.Since(begun))
		}
	})
}

func TestAllLegsAreSentBeforeAReplyIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newThirdShard(t, 0)
		lines := []string{"INCR a", "INCR b", "GET a", "GET b"}
		s.Run(s.calls(lines...), func(i int, reply *resp.Reply) {
			synctest.Wait()
			s.mu.Lock()
			defer s.mu.Unlock()
			if got := encoded(*reply); got != "+"+lines[i]+"\r\n" || !slices.Contains(s.received, "1: INCR b") {
				t.Errorf("reply %d is %q, when the shards have got %q", i, got, s.received)
			}
		})
	})
}

func TestNoWriteFollowsOneThatLacksItsShard(t *testing.T) {
	s := newThirdShard(t, 2)
	s.timeout = 10 * time.Millisecond
	const down, after = "-CLUSTERDOWN Shard 2", "-CLUSTERDOWN An earlier write"
	s.expect(t, []string{"GET a", "INCR b", "INCR a", "INCR b", "LPUSH queue a", "GET b", "GET a"},
		down, "+INCR b", down, after, after, "+GET b", down)
	s.expectReceived(t, "1: INCR b", "1: GET b")
}

// idleStream is a Stream without input, whose node leads until the test says otherwise.
type idleStream struct {
	net.Conn
	Stream
	deposed bool
}

func (*idleStream) Readable() bool    { return false }
func (s *idleStream) IsCurrent() bool { return !s.deposed }

type streamHost struct {
	stageHost
	user   string
	opened *[]*idleStream
}

func (h streamHost) User() User { return User{Name: h.user} }

func (h streamHost) Visitor() Visit {
	return func(ctx context.Context, to shard.ID) (net.Conn, int64, error) {
		conn, id, err := h.stageHost.Visitor()(ctx, to)
		stream := &idleStream{Conn: conn}
		*h.opened = append(*h.opened, stream)
		return stream, id, err
	}
}

func TestClientsShareProxies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, func(shard.ID, string) string { return "+OK\r\n" })
		var opened []*idleStream
		newClient := func(user string) *Client {
			return NewClient(s, s.pool, streamHost{stageHost{s}, user, &opened}, time.Minute)
		}
		check := func(when, user string, want int) {
			t.Helper()
			c := newClient(user)
			got := encoded(c.Do(s.calls("SET a 1")[0]))
			c.Release()
			c.Close()
			if got != "+OK\r\n" || len(opened) != want {
				t.Fatalf("%s: %q with %d proxies, want %d", when, got, len(opened), want)
			}
		}
		check("the first client", "app", 1)
		check("the second client", "app", 1)
		check("another user", "other", 2)
		watcher := newClient("app")
		watcher.Watch(s.calls("WATCH a")[0], nil)
		watcher.Release()
		check("beside a client that watches", "app", 3)
		opened[2].deposed = true
		check("after an election", "app", 4)
		time.Sleep(2 * idleMax)
		check("after a pause", "app", 5)
	})
}

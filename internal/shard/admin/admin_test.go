package admin

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/link"
)

// fakeCluster is the link of a node of the home, which has all slots, to two more shards. It executes no step but
// Place.
type fakeCluster struct {
	link.Cluster
	record shard.Record
	upFrom map[shard.ID]time.Time
	lost   bool // requests are sent, and get no answer
}

// newFakeCluster returns a cluster in which one shard is down for a while.
func newFakeCluster(down shard.ID, outage time.Duration) *fakeCluster {
	m := shard.Map{Manual: true, Shards: []shard.Shard{{ID: 1, Slots: slots.All.Set()}, {ID: 2}, {ID: 3}}}
	return &fakeCluster{
		record: shard.Record{Self: shard.Home, Map: m},
		upFrom: map[shard.ID]time.Time{down: time.Now().Add(outage)},
	}
}

func (f *fakeCluster) View() *shard.View {
	v := &shard.View{Record: &f.record}
	for _, s := range f.record.Map.Shards {
		v.Reports = append(v.Reports, shard.Report{ID: s.ID, Up: !time.Now().Before(f.upFrom[s.ID])})
	}
	return v
}

func (f *fakeCluster) Handle(string, link.Handler) {}

func (f *fakeCluster) Call(ctx context.Context, to shard.ID, _ string, _ []byte) ([]byte, error) {
	if !f.View().IsUp(to) {
		return nil, link.ErrUnreachable
	}
	if f.lost {
		<-ctx.Done()
	}
	return encode(outcome{Kind: resp.OK.Kind, Text: []byte("OK")}), ctx.Err()
}

func (f *fakeCluster) Submit(ctx context.Context, to shard.ID, step shard.Step) (*shard.Record, error) {
	if _, err := f.Call(ctx, to, "", nil); err != nil {
		return nil, err
	}
	if order, ok := step.(*shard.Place); ok {
		f.record.Map.Order = (*shard.Order)(order)
		f.upFrom[order.To] = time.Now().Add(time.Hour) // the target dies once the order is stored
	}
	return &f.record, nil
}

// TestOutcomes demands that a reply says truly whether a change is done, certainly not done, or unknown.
func TestOutcomes(t *testing.T) {
	ctx := context.Background()
	balance := func(c link.Cluster) resp.Reply { return Reply(Operator{c}.Balance(ctx, true)) }
	forward := func(c link.Cluster) resp.Reply { return NewCopier(Config{Cluster: c}).Forward(ctx, Change{}) }
	spread := func(c link.Cluster) resp.Reply { return Spread(ctx, c, resp.OK) }
	move := func(c link.Cluster) resp.Reply {
		return Reply(Operator{c}.Move(ctx, shard.Order{Range: slots.Range{Last: 9}, To: 2}))
	}
	for name, c := range map[string]struct {
		do     func(link.Cluster) resp.Reply
		down   shard.ID
		outage time.Duration
		lost   bool
		want   string
	}{
		"step during an election":   {do: balance, down: 1, outage: time.Second, want: "OK"},
		"step without the home":     {do: balance, down: 1, outage: time.Hour, want: "CLUSTERDOWN"},
		"step without an answer":    {do: balance, lost: true, want: "UNCERTAIN"},
		"user during an election":   {do: forward, down: 1, outage: time.Second, want: "OK"},
		"user without the home":     {do: forward, down: 1, outage: time.Hour, want: "CLUSTERDOWN"},
		"user without an answer":    {do: forward, lost: true, want: "UNCERTAIN"},
		"spread during an election": {do: spread, down: 3, outage: time.Second, want: "OK"},
		"spread without a shard": {do: spread, down: 3, outage: time.Hour,
			want: "UNCERTAIN the home shard has the change, but shards [3]"},
		"move without its target": {do: move, down: 2, outage: time.Hour, want: "CLUSTERDOWN Shard 2 is down"},
		"move that stalls": {do: move, down: 3, outage: time.Hour,
			want: "UNCERTAIN 10 slots have not moved yet: shard 2 is down"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := newFakeCluster(c.down, c.outage)
				cluster.lost = c.lost
				if got := c.do(cluster).Text; !strings.HasPrefix(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestCopyHasOnlyChangedUsers(t *testing.T) {
	user := func(name string, born uint64, rules string) shard.User {
		return shard.User{Name: []byte(name), Born: born, Rules: []byte(rules)}
	}
	own := &common{
		usersVersion: 7,
		Users: []shard.User{
			user("same", 1, "a"), user("changed", 2, "a"), user("reborn", 3, "a"), user("gone", 4, "a"),
		},
	}
	home := &common{
		Users: []shard.User{user("same", 1, "a"), user("changed", 2, "b"), user("reborn", 5, "a"), user("new", 6, "a")},
	}
	step := own.stepTo(home, 9)
	var got []string
	for _, u := range step.Changes {
		got = append(got, fmt.Sprintf("%s/%d/%s", u.Name, u.Born, u.Rules))
	}
	if strings.Join(got, " ") != "changed/2/b reborn/5/a new/6/a gone/0/" || step.After != 9 || step.Users != 7 {
		t.Errorf("copy %d changes %v in version %d of the users", step.After, got, step.Users)
	}
}

package settings

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

// cluster is one state machine and the offers of its members. The offer of a member that is down is nil.
type cluster struct {
	t       *testing.T
	table   *command.Table
	state   *fsm.Machine
	offers  map[uint64]*Offer
	isGuest bool // it is a shard other than the home
	fails   int  // how many of the next calls fail
	last    fsm.Call
	log     string // of the node that was started last
}

// newCluster returns an upgraded cluster that evicts keys and has the users ann and bob. Its nodes have the given
// configurations, none of which is in effect.
func newCluster(t *testing.T, configs ...string) *cluster {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	state, err := fsm.Open(fsm.Options{FS: vfs.NewMem(), Dir: "state", Exec: table.Exec, Version: gate.StartupValues})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = state.Close() })
	c := &cluster{t: t, table: table, state: state, offers: map[uint64]*Offer{}}
	c.do("SETCONFIG ALWAYS maxmemory 9000000 maxmemory-policy allkeys-lru appendfsync always")
	c.do("ACL SETUSER default >command")
	c.do("ACL SETUSER ann on >command")
	c.do("ACL SETUSER bob on >command")
	for i, config := range configs {
		c.offers[uint64(i+1)] = c.offer(config)
	}
	c.reconcile(1)
	c.want("9000000 allkeys-lru always ann:command bob:command default:command")
	return c
}

// offer parses a configuration: lines of the ACL file and name=value pairs, separated by commas.
func (c *cluster) offer(config string) *Offer {
	values := Values{}
	for entry := range strings.SplitSeq(config, ", ") {
		name, value, isPair := strings.Cut(entry, "=")
		if name == startup.Password {
			value = acl.HashPassword([]byte(value)).Hex()
		}
		if isPair {
			values[name] = value
		} else if users, _ := c.table.LoadUsers("file", []byte(entry)); users != nil {
			values[startup.ACLFile] = ""
			values[startup.User(users[0].Name)] = string(users[0].Encode())
		}
	}
	o := NewOffer(nil)
	o.Add(values)
	return o
}

func (c *cluster) apply(calls ...fsm.Call) (resp.Reply, error) {
	if c.fails > 0 {
		c.fails--
		return resp.Reply{}, errors.New("the disk is full")
	}
	c.last = calls[0]
	req := &fsm.Request{Calls: calls, Replies: make([]resp.Reply, 1), Users: fsm.Unchecked}
	err := c.state.Apply([]fsm.Entry{{
		Position: fsm.Position{Index: c.state.Applied().Index + 1, Term: 1},
		Time:     1,
		Batches:  []fsm.Batch{{Payload: fsm.AppendRequest(nil, req), Local: req}},
	}})
	if err != nil || req.Replies[0].IsError() {
		c.t.Fatalf("%q: %v %s", calls[0].Args, err, req.Replies[0].Text)
	}
	return req.Replies[0], nil
}

func (c *cluster) do(line string) { _, _ = c.apply(fsm.Call{Args: bytes.Fields([]byte(line))}) }

// roll restarts nodes with a configuration.
func (c *cluster) roll(config string, ids ...uint64) {
	for _, id := range ids {
		c.offers[id] = c.offer(config)
		c.reconcile(id)
	}
}

// reconcile makes the attempts of a node, but only one if another node is down.
func (c *cluster) reconcile(self uint64) {
	core, log := observer.New(zap.InfoLevel)
	own := c.offers[self]
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(c.offers)), func(id uint64) bool { return id == self })
	ctx, cancel := context.WithCancel(c.t.Context())
	defer cancel()
	r := &Reconciler{
		Self:    self,
		Offer:   own,
		Decides: func(entry string) bool { return !c.isGuest || command.IsOfOneShard(entry) },
		Log:     c.apply,
		Logger:  zap.New(core),
		warned:  map[warning]bool{},
		Notify: func(question []byte) {
			for _, id := range others {
				if peer := c.offers[id]; peer != nil {
					own.Heard(id, peer.Heard(self, question[1:])[1:])
				} else {
					cancel()
				}
			}
		},
	}
	for !r.attempt(ctx, newSurvey(own.values(), c.state.Settings(), others), true) && ctx.Err() == nil {
		continue
	}
	c.log = ""
	for _, line := range log.All() {
		c.log += fmt.Sprintln(line.Message, line.ContextMap())
	}
}

// want checks three settings, and the passwords of all users.
func (c *cluster) want(state string, logged ...string) {
	c.t.Helper()
	var got []string
	for _, name := range []string{"maxmemory", "maxmemory-policy", "appendfsync"} {
		value, _ := command.SettingValue(c.state.Settings(), name)
		got = append(got, value)
	}
	users, _ := c.table.Users(c.state.Users(), nil, nil)
	for _, user := range users.All() {
		rejects := func(password string) bool { return !user.Accepts(acl.HashPassword([]byte(password))) }
		accepted := slices.DeleteFunc([]string{"command", "old", "new"}, rejects)
		got = append(got, user.Name+":"+strings.Join(accepted, "+"))
	}
	if got := strings.Join(got, " "); got != state {
		c.t.Errorf("got  %s\nwant %s", got, state)
	}
	for _, part := range logged {
		if !strings.Contains(c.log, part) {
			c.t.Errorf("%q is not in the log:\n%s", part, c.log)
		}
	}
}

const (
	oldConfig = "maxmemory=8000000, maxmemory-policy=volatile-lru, requirepass=old, user ann on >old, user bob on >old"
	newConfig = "maxmemory=8000000, maxmemory-policy=noeviction, appendfsync=everysec, requirepass=new, " +
		"user ann on >old, user c\xff on >new"
	unchanged = "9000000 allkeys-lru always ann:command bob:command default:command"
	changed   = "9000000 noeviction everysec ann:command c\xff:new default:new"
)

func TestOnlyEditsApply(t *testing.T) {
	c := newCluster(t, oldConfig, oldConfig, oldConfig)
	c.roll(oldConfig, 1, 2, 3)
	c.want(unchanged, "setting:maxmemory]")
	c.roll(newConfig, 1, 2)
	c.want(unchanged, "user bob other_node:3", "requirepass other_node:3", "appendfsync other_node:3")
	c.roll(newConfig, 3)
	c.want(changed)

	edit := c.last
	c.do("SETCONFIG ALWAYS appendfsync always")
	_, _ = c.apply(edit) // another node has proposed it too
	c.roll(newConfig, 1, 2, 3)
	c.want(strings.Replace(changed, "everysec", "always", 1))
}

func TestRevertedEditLeavesNoTrace(t *testing.T) {
	for _, config := range []string{newConfig, ""} {
		c := newCluster(t, oldConfig, oldConfig, oldConfig)
		c.roll(config, 1, 2)
		c.roll(oldConfig, 1, 2, 3)
		c.want(unchanged)
	}
}

func TestEditWaitsForAllMembers(t *testing.T) {
	c := newCluster(t, oldConfig, oldConfig, oldConfig)
	c.offers[3] = nil
	c.roll(newConfig, 1, 2)
	c.want(unchanged, "name:user bob nodes:[3]")
	delete(c.offers, 3)
	c.reconcile(1)
	c.want(changed)
}

func TestAbsentEntriesChangeNothing(t *testing.T) {
	c := newCluster(t, oldConfig)
	c.roll("", 1)
	c.want(unchanged)
	c.roll("maxmemory=8000000, user ann on >old", 1) // the setting is new again, and the file has lost a user
	c.want("8000000 allkeys-lru always ann:command default:command")
}

func TestNodeWithoutFileDeletesNobody(t *testing.T) {
	c := newCluster(t, oldConfig, oldConfig)
	c.roll("", 1)
	c.roll("user ann on >old", 2)
	c.want(unchanged, "user bob other_node:1")
}

func TestLimitWaitsForItsPolicy(t *testing.T) {
	c := newCluster(t, "", "")
	c.roll("maxmemory=1, maxmemory-policy=noeviction", 1)
	c.roll("maxmemory=1", 2)
	c.want(unchanged, "maxmemory-policy other_node:1")
}

func TestNodesThatNeverAgreed(t *testing.T) {
	for _, other := range []string{"requirepass=new", ""} {
		c := newCluster(t, "requirepass=old", other)
		delete(c.offers, 2)
		c.reconcile(1)
		c.want(unchanged)

		c = newCluster(t, "requirepass=old", other)
		c.roll("requirepass=old", 2)
		c.want(strings.Replace(unchanged, "default:command", "default:old", 1))
	}
}

func TestDefaultUser(t *testing.T) {
	c := newCluster(t, "requirepass=old, aclfile=")
	c.do("ACL SETUSER default >new")
	for _, step := range [][2]string{
		{"requirepass=command, aclfile=", "command+new"}, // a rotation is in progress
		{"requirepass=old, user default on >new", "new"},
		{"requirepass=command, user default on >new", "new"},
		{"requirepass=command, aclfile=", "command"},
		{"user default on >old", "old"},
		{"aclfile=", "old"},
	} {
		c.roll(step[0], 1)
		c.want("9000000 allkeys-lru always ann:command bob:command default:" + step[1])
	}
}

func TestOtherShardsOnlyChangeTheirLimit(t *testing.T) {
	c := newCluster(t, oldConfig)
	c.isGuest = true
	c.roll(newConfig, 1)
	c.want(strings.Replace(unchanged, "allkeys-lru", "noeviction", 1), "no effect at this shard")
}

// An application opens its node some time before it creates the server, at the upgrade and at each restart.
func TestValuesOfTheServerComeLater(t *testing.T) {
	c := newCluster(t, "")
	_, _ = c.apply(command.StartupCall(c.state.Settings().Startup, startup.Record{}))
	for range 2 {
		c.offers[1] = NewOffer(nil)
		c.reconcile(1)
		c.roll(oldConfig, 1)
		c.want(unchanged)
	}
}

func TestFailedEditIsLoggedAndRetried(t *testing.T) {
	c := newCluster(t, "maxmemory=1000000")
	c.fails = 3
	c.roll("maxmemory=2000000", 1)
	c.want("2000000 allkeys-lru always ann:command bob:command default:command", "the disk is full")
}

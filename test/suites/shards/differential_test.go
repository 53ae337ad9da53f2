package shards_test

import (
	"cmp"
	"errors"
	"flag"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"redoubt/internal/command"
	"redoubt/test/compat"
	"redoubt/test/internal/harness"
	"redoubt/test/internal/scenario"
	"redoubt/test/nodetest"
	"redoubt/test/shardtest"
	"redoubt/test/tier"
)

var comparedCommands = flag.String("commands", "", "a regular expression for the commands of TestRoutedLikeHome")

// These lists have commands, or containers for all their subcommands.
var (
	// uncompared commands administer or describe one node or shard, or call other servers.
	uncompared = []string{
		"RAFT", "SHARD", "CLUSTER", "SENTINEL", "SHUTDOWN", "FAILOVER", "REPLICAOF", "SLAVEOF", "SYNC", "PSYNC",
		"REPLCONF", "MIGRATE", "DEBUG", "SAVE", "BGSAVE", "BGREWRITEAOF", "HOTKEYS", "LATENCY", "SLOWLOG", "COMMANDLOG",
		"ACL LOAD", "ACL SAVE", "CONFIG REWRITE",
	}
	// The replies of these commands have times, IDs or figures of a node, so only their types are compared.
	varying = []string{
		"INFO", "HELLO", "CLIENT ID", "CLIENT INFO", "CLIENT LIST", "CLIENT GETREDIR", "CLIENT TRACKINGINFO", "TIME",
		"ACL GENPASS", "MEMORY STATS", "MEMORY MALLOC-STATS", "ROLE", "LASTSAVE", "RANDOMKEY", "XADD", "XPENDING",
		"XINFO STREAM", "XINFO CONSUMERS", "FT.CURSOR", "VERSION",
	}
	// Only the errors of these commands are compared.
	refused = []string{"SCRIPT KILL", "FUNCTION KILL", "ASKING", "CLUSTERSCAN", "BF.LOADCHUNK", "FT.SYNADD"}
)

func isAmong(names []string, spec *command.Spec) bool {
	return slices.Contains(names, spec.Name) || slices.Contains(names, wordsOf(spec.Name)[0])
}

// clientMode is the state of a client. Calls are separated by semicolons.
type clientMode struct {
	setup    string // OBSERVER is the ID of the observer
	before   string // precedes each call
	observer string // the calls of a second client at the same node
	db       string // in database 1, one client is routed and the other is at the owner of the spread keys
}

var clientModes = []clientMode{
	{},
	{setup: "HELLO 3;CLIENT TRACKING ON"},
	{setup: "HELLO 3;CLIENT TRACKING ON NOLOOP"},
	{setup: "HELLO 3;CLIENT TRACKING ON BCAST"},
	{setup: "HELLO 3;CLIENT TRACKING ON BCAST NOLOOP"},
	{setup: "HELLO 3;CLIENT TRACKING ON OPTIN", before: "CLIENT CACHING YES"},
	{setup: "HELLO 3;CLIENT TRACKING ON OPTIN", observer: "MONITOR"},
	{setup: "CLIENT TRACKING ON REDIRECT OBSERVER", observer: "SUBSCRIBE __redis__:invalidate"},
	{setup: "HELLO 3;SUBSCRIBE a;SSUBSCRIBE {k};PSUBSCRIBE __keyspace*", observer: "PSUBSCRIBE *"},
	{setup: "HELLO 3;CLIENT TRACKING ON", observer: "MONITOR", db: "1"},
}

// callForms are the ways to make a call. An ampersand joins the calls of a pipeline.
var callForms = []string{"CALL", "CALL&PING", "MULTI;CALL;EXEC", "EVAL return(redis.call(unpack(ARGV))) 1 {k}1 CALL"}

// TestRoutedLikeHome makes the same calls in two equal clusters, at the home of one and at the other shard of the
// second, and compares all that the clients receive. The calls come from the syntax in the command table. A command
// for which none succeeds fails the test.
func TestRoutedLikeHome(t *testing.T) {
	tier.E2E(t)
	scenario.Simulate(t, func(t *testing.T) {
		scenario.Network().SeparateWrites()
		home, routed := startSide(t, 0), startSide(t, 1)
		wanted := regexp.MustCompile(*comparedCommands)
		for i, spec := range allSpecs(t) {
			if wanted.MatchString(spec.Name) && !isAmong(uncompared, spec) {
				compareCommand(t, home, routed, spec, i)
			}
		}
	})
}

// allSpecs returns the commands of the table, with subcommands in place of their containers.
func allSpecs(t *testing.T) (specs []*command.Spec) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, spec := range table.All() {
		for i := range spec.Sub {
			specs = append(specs, &spec.Sub[i])
		}
		if spec.Sub == nil {
			specs = append(specs, spec)
		}
	}
	return specs
}

// compareCommand looks for calls that succeed, and compares them in all modes. In tier 1, the forms take turns.
func compareCommand(t *testing.T, home, routed side, spec *command.Spec, turn int) {
	compare := func(mode clientMode, calls string) (last string) {
		want, last := home.record(spec, mode, calls)
		if got, _ := routed.record(spec, mode, calls); got != want {
			t.Errorf("%q with %v:\n  home: %.900q\nrouted: %.900q", calls, mode, want, got)
		}
		return last
	}
	syntax, err := spec.Arguments()
	if err != nil {
		t.Fatal(err)
	}
	r, replies := rand.New(rand.NewPCG(1, 1)), map[string]string{}
	var calls []string
	for tries := 0; tries < 100 && len(calls) < 3; tries++ {
		if call := cmp.Or(givenCalls[spec.Name], sampleCall(r, spec.Name, syntax)); replies[call] == "" {
			replies[call] = compare(clientMode{}, call)
			if !strings.HasPrefix(replies[call], "-") || isAmong(refused, spec) {
				calls = append(calls, call)
			}
		}
	}
	if calls == nil {
		t.Errorf("no call of %s succeeds; extend fixtures, sampleWords or givenCalls: %.100q", spec.Name, replies)
		return
	}
	for i, mode := range clientModes {
		for form := range len(callForms) {
			call := calls[r.IntN(len(calls))]
			compare(mode, strings.Replace(callForms[(turn+i+form)%len(callForms)], "CALL", call, 1))
		}
	}
}

// side is a cluster, and the node at which its clients are recorded.
type side struct {
	t      *testing.T
	addr   string
	writer *recording // at the home
}

// startCacheAndQueue starts a home and a second shard, which divide database 1.
func startCacheAndQueue(t *testing.T, nodes int, flags ...string) *shardtest.Shards {
	c := shardtest.NewShards(t, "", flags...)
	c.Found(nodes, "--spread=1")
	c.Add(nodes)
	c.AwaitBalanced()
	return c
}

func startSide(t *testing.T, shard int) side {
	c := startCacheAndQueue(t, 1)
	c.Home().MustDo("SHARD", "BALANCE", "OFF")
	c.Home().MustDo("CONFIG", "SET", "notify-keyspace-events", "KEAmn")
	return side{t, c.All[shard].Any().Addr, &recording{Conn: harness.Dial(t, c.Home().Any().Addr)}}
}

// write sends a pipeline at the home. A fixture may exist already, so errors do not count.
func (s side) write(calls string) {
	s.writer.do(strings.ReplaceAll(calls, ";", "&"))
	s.writer.stream = ""
}

// record returns all that a new client and its observer receive during some calls, and while another client then
// deletes the keys. It also returns the reply to the last call.
func (s side) record(spec *command.Spec, mode clientMode, calls string) (all, last string) {
	db := "SELECT " + cmp.Or(mode.db, "0")
	s.write(db + ";" + fixtureOf(spec))
	client, observer := s.dial(), &recording{}
	defer client.Close()
	if mode.observer != "" {
		observer = s.dial()
		defer observer.Close()
		mode.setup = strings.Replace(mode.setup, "OBSERVER", strings.Trim(observer.do("CLIENT ID"), ":\r\n"), 1)
	}
	client.do(db + ";" + mode.setup)
	if spec.Flags&command.ReadOnly == 0 { // reads have to track their keys themselves
		client.do(mode.before + ";EXISTS {k}1 {k}2 {k}3")
	}
	client.drain()
	observer.do(mode.observer)
	*client = recording{Conn: client.Conn, typesOnly: isAmong(varying, spec)}
	observer.stream = ""

	last = client.do(mode.before + ";" + calls)
	client.do("PING")
	client.drain()
	s.write("DEL {k}1 {k}2 {k}3")
	client.drain()
	observer.drain()
	return client.String() + "observer: " + observer.String(), last
}

// recording is a connection that keeps what it receives.
type recording struct {
	*nodetest.Conn
	typesOnly bool
	replied   bool // the last frame was a reply
	stream    string
	// Messages in RESP3 and the lines of MONITOR have no fixed place among the replies.
	messages, monitored string
}

func (c *recording) String() string { return c.stream + c.messages + c.monitored }

func (s side) dial() *recording {
	conn, err := nodetest.Dial(s.addr)
	if err != nil {
		s.t.Fatal(err)
	}
	return &recording{Conn: conn}
}

var (
	messagePush = regexp.MustCompile(`^>\d\r\n\$\d\r\n[ps]?message\r`)
	cursorID    = regexp.MustCompile(`("FT.CURSOR" "\w+" "a" )"\d+"`)
	lastValue   = regexp.MustCompile(`(?s)^\$\d+\r\n(.*)\r\n$|^.*:(\d+)\r\n$`)
	monitorHead = regexp.MustCompile(`^\+[\d.]+ (\[\d+ )[\d.:]*`)
)

// receive records the next frame. It returns "" if none arrives in time.
func (c *recording) receive(wait time.Duration) (frame string, isReply bool) {
	_ = c.SetReadDeadline(time.Now().Add(wait))
	late := c.replied && c.In.Buffered() == 0 // a library would have used its cache in between
	defer func() { c.replied = isReply }()
	raw, err := compat.ReadFrame(c.In)
	frame = monitorHead.ReplaceAllString(string(raw), "$1")
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
	case err != nil:
		c.stream += "closed "
	case frame != string(raw):
		c.monitored += cursorID.ReplaceAllString(frame, "$1")
	case messagePush.MatchString(frame):
		c.messages += frame
	case strings.HasPrefix(frame, ">2\r\n$10\r\ninvalidate"):
		if late {
			c.stream += "later "
		}
		c.stream += frame
	case c.typesOnly && frame[0] != '-':
		c.stream += frame[:1]
		return frame, true
	default:
		c.stream += frame
		return frame, true
	}
	return frame, false
}

// do makes calls, and returns the last reply. Some calls have none.
func (c *recording) do(calls string) (last string) {
	for pipeline := range strings.FieldsFuncSeq(calls, func(r rune) bool { return r == ';' }) {
		var request []byte
		for call := range strings.SplitSeq(pipeline, "&") {
			words := wordsOf(call)
			if i := slices.Index(words, "LAST"); i >= 0 {
				words[i] = lastValue.ReplaceAllString(last, "$1$2")
			}
			request = append(request, nodetest.Command(words...)...)
		}
		_, _ = c.Write(request) // receive notes a closed connection
		for owed := strings.Count(pipeline, "&") + 1; owed > 0; {
			if frame, isReply := c.receive(2 * time.Second); isReply || frame == "" {
				last = frame
				owed--
			}
		}
	}
	return last
}

// drain records frames until none can be under way in the simulated network.
func (c *recording) drain() {
	for c.Conn != nil {
		if frame, _ := c.receive(3 * time.Millisecond); frame == "" {
			return
		}
	}
}

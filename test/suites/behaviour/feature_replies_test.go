package behaviour

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"redoubt/internal/command"
	"redoubt/test/compat"
	"redoubt/test/nodetest"
	"redoubt/test/tier"
)

const changedInRedis8 = "Redis 8 treats some odd arguments differently from 7.2, whose replies Redoubt gives"

var (
	// replyFamilies are the files of test/suites/compat that are about keys.
	replyFamilies = strings.Fields("bitmap block expire geo hash hyperloglog key list set stream string zset")
	// incomparable has the commands that depend on time, chance or encodings, or need a second database.
	incomparable = strings.Fields(`TTL PTTL EXPIRETIME PEXPIRETIME XINFO XPENDING SPOP SRANDMEMBER HRANDFIELD ZRANDMEMBER
		HSCAN SSCAN ZSCAN OBJECT MEMORY DUMP PFDEBUG MOVE`)
	unorderedCommands = strings.Fields("SUNION SDIFF SINTER SMEMBERS")
	// hugeOffsets make strings of 64 MB, which would take most of the time.
	hugeOffsets = strings.Fields("536870912 67108863 67108864")
	// omittedScripts has cases of those files, with the reasons.
	omittedScripts = map[string]string{
		"string: the longest string":     "it takes hundreds of megabytes",
		"string: lcs":                    "it takes hundreds of megabytes",
		"bitmap: counts":                 changedInRedis8,
		"bitmap: places":                 changedInRedis8,
		"hyperloglog: damaged registers": changedInRedis8,
		"list: remove":                   changedInRedis8,
		"stream: reading":                changedInRedis8,
		"zset: ranges by score":          changedInRedis8,
	}
)

// replyScript is a case of test/suites/compat, without the calls that cannot be compared in all shapes.
type replyScript struct {
	name  string
	steps []replyStep
}

type replyStep struct {
	args      []string
	keys      []command.Key
	unordered bool
}

// recording is one way to run a script, with the replies of Redis.
type recording struct {
	script    replyScript
	calls     [][]string
	protocol  int
	pipelined bool
	replies   []string
}

// TestRepliesEqualRedis compares the bytes of replies with those of Redis, in both protocols, call by call and in
// pipelines. In the selection, each script takes one of these four ways.
func TestRepliesEqualRedis(t *testing.T) {
	tier.E2E(t) // needs Redis
	recordings := recordReplies(t, redisAt(nodetest.Redis(t, "8.0").Addr))
	inShapes(t, func(t *testing.T, d *deployment) {
		d.acrossMove(t, func(t *testing.T, d *deployment) {
			d.deleteKeys(t)
			clients := []*client{d.dial(t, 0), d.dial(t, 1), d.dial(t, 2)}
			for i, r := range recordings {
				r.compare(clients[i%len(clients)])
			}
		})
	}, smallMemory)
}

func recordReplies(t *testing.T, redis *deployment) (recordings []recording) {
	oracle := redis.dial(t, 0)
	recorded := 0
	for i, script := range readReplyScripts(t) {
		for way := range 4 {
			if !*everything && way != i%4 {
				continue
			}
			r := recording{
				script:    script,
				calls:     script.calls(redis.keyInSlot(i, fmt.Sprint(i, ":", way, ":"))),
				protocol:  2 + way%2,
				pipelined: way >= 2,
			}
			r.replies = replayCalls(oracle, r.calls, r.protocol, true)
			recordings = append(recordings, r)
			recorded += len(r.calls)
		}
	}
	if recorded < 2000 {
		t.Fatalf("only %d calls of test/suites/compat are compared", recorded)
	}
	return recordings
}

// compare replays the calls, and reports the first reply that differs.
func (r recording) compare(c *client) {
	got := replayCalls(c, r.calls, r.protocol, r.pipelined)
	for i, step := range r.script.steps {
		if step.normalise(got[i]) != step.normalise(r.replies[i]) {
			c.t.Errorf("%s, RESP%d: %.200s\n\tRedis:   %.200q\n\tRedoubt: %.200q",
				r.script.name, r.protocol, fmt.Sprintf("%q", step.args), r.replies[i], got[i])
			return
		}
	}
}

func replayCalls(c *client, calls [][]string, protocol int, pipelined bool) (replies []string) {
	c.must("HELLO", fmt.Sprint(protocol))
	if pipelined {
		c.postAll(calls...)
	}
	for _, call := range calls {
		if !pipelined {
			c.post(call...)
		}
		replies = append(replies, c.nextFrame())
	}
	return replies
}

// calls returns the calls of a script with a prefix before each key.
func (s replyScript) calls(prefix string) (calls [][]string) {
	for _, step := range s.steps {
		call := slices.Clone(step.args)
		for _, key := range step.keys {
			call[key.Index] = prefix + step.args[key.Index]
		}
		calls = append(calls, call)
	}
	return calls
}

func (s replyStep) normalise(reply string) string {
	if !s.unordered {
		return reply
	}
	return strings.Join(slices.Sorted(strings.Lines(reply)), "")
}

func readReplyScripts(t *testing.T) (scripts []replyScript) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	for _, family := range replyFamilies {
		text, err := os.ReadFile("../compat/testdata/" + family + ".txt")
		if err != nil {
			t.Fatal(err)
		}
		for _, section := range strings.Split("\n"+string(text), "\n== ")[1:] {
			name, lines, _ := strings.Cut(section, "\n")
			name = family + ": " + name
			if omittedScripts[name] == "" {
				scripts = append(scripts, replyScript{name, parseReplySteps(t, table, lines)})
			}
		}
	}
	return scripts
}

func parseReplySteps(t *testing.T, table *command.Table, lines string) (steps []replyStep) {
	for line := range strings.SplitSeq(lines, "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		args, err := compat.SplitWords(line)
		if err != nil {
			t.Fatal(err)
		}
		unordered := args[0] == "@sorted" || args[0] == "@pairs"
		if unordered {
			args = args[1:]
		}
		keys := comparableKeys(table, args)
		if len(keys) > 0 {
			steps = append(steps, replyStep{args, keys, unordered || slices.Contains(unorderedCommands, args[0])})
		}
	}
	return steps
}

// comparableKeys returns the keys of a call, or none if its reply may differ.
func comparableKeys(table *command.Table, args []string) []command.Key {
	name := strings.ToUpper(args[0])
	if slices.Contains(incomparable, name) || name == "COPY" && len(args) > 4 ||
		name == "XADD" && slices.Contains(args, "*") {
		return nil
	}
	if name == "GEOPOS" || strings.Contains(strings.ToUpper(strings.Join(args, " ")), "WITHCOORD") {
		// Redis 8 prints fewer digits
		return nil
	}
	if len(args) > 2 && slices.Contains(hugeOffsets, args[len(args)-2]) {
		return nil
	}
	var call [][]byte
	for _, arg := range args {
		call = append(call, []byte(arg))
	}
	spec := table.Find(call)
	if spec == nil {
		return nil
	}
	refusal := spec.CheckArity(call)
	if refusal.IsError() {
		return nil
	}
	return spec.CallKeys(call)
}

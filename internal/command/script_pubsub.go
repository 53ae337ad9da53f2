package command

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/census"
	"redoubt/internal/redis/resp"
)

const (
	// unknownCount is the placeholder for a count missing from the census. It is not 0, because applications take 0 to
	// mean that a peer has died and delete its data.
	unknownCount = 1
	// missedBytesMax bounds the total size of unanswered questions. A script that reaches it is aborted, since it may
	// be looping until a count drops to 0. Each question counts as questionBytes plus its name.
	missedBytesMax, questionBytes = 4 << 20, 32
	// pipelineMissesMax is how many misses a pipeline remembers per call of its first unit. The calls that had the
	// earlier ones have been answered.
	pipelineMissesMax = 8
	// countCost is the cost of looking up a count. Pattern matching costs the pattern length times the channel length,
	// divided by matchedBytesPerUnit.
	countCost, matchedBytesPerUnit = 2, 128
)

var errScriptChannels = resp.NewError("ERR The channels can't be listed for this script: there are too many, " +
	"or it is a read-only script between writes")

// missedQuestions collects the subscriber queries that a logged script's census could not answer.
type missedQuestions struct {
	all   []census.Question
	bytes int
}

func (m *missedQuestions) add(kind census.Kind, name []byte) {
	if !m.full() {
		m.all = append(m.all, census.Ask(kind, name))
		m.bytes += questionBytes + len(name)
	}
}

func (m *missedQuestions) full() bool { return m.bytes >= missedBytesMax }

// TakeCensus returns the census for the logged scripts of a request, or nil: see census.Taker.Take.
func (s *Scripts) TakeCensus(req *fsm.Request) (encoded []byte, release func()) {
	calls := make([][][]byte, 0, 1)
	for i := range req.Calls {
		switch c := &req.Calls[i]; {
		case c.Read:
		case c.Script && len(c.Args) > 2:
			calls = append(calls, c.Args)
		case len(c.Args) > onceArgs+2 && isOption(c.Args[0], "ONCE") && mayWriteInScript(c.Args[onceArgs]):
			calls = append(calls, c.Args[onceArgs:])
		}
	}
	if len(calls) == 0 {
		return nil, func() {}
	}
	if !req.Atomic {
		kept := pipelineMissesMax * len(FirstUnit(req.Calls))
		req.Uncounted = req.Uncounted[max(0, len(req.Uncounted)-kept):]
	}
	var missed census.Misses
	for _, m := range slices.Backward(req.Uncounted) {
		missed.Questions = append(missed.Questions, m.Questions)
		if m.Call == req.Uncounted[len(req.Uncounted)-1].Call {
			missed.OfLastCall++
		}
	}
	return s.Census.Take(calls, missed)
}

func mayWriteInScript(name []byte) bool {
	return isOption(name, "EVAL") || isOption(name, "EVALSHA") || isOption(name, "FCALL")
}

// publish executes PUBLISH or SPUBLISH. Most scripts drop the count, and need no census.
func (c *scriptCall) publish(shard bool, channel, text []byte) resp.Reply {
	if shard {
		c.tx.PublishShard(channel, text)
	} else {
		c.tx.Publish(channel, text)
	}
	switch {
	case c.dropsReply || c.tx.Version() < gate.ScriptSubscribers:
		return resp.NewInt(0)
	case shard:
		return resp.NewInt(c.count(census.ShardSubscribers, channel, unknownCount))
	}
	return resp.NewInt(c.count(census.Subscribers, channel, unknownCount) +
		c.count(census.PatternSubscribers, channel, 0))
}

// pubSub executes the subcommands of PUBSUB.
func (c *scriptCall) pubSub(spec *Spec, args [][]byte) resp.Reply {
	if c.tx.Version() < gate.ScriptSubscribers {
		return errScriptForbids
	}
	switch spec.Name {
	case "PUBSUB NUMSUB":
		return c.countEach(census.Subscribers, args[2:])
	case "PUBSUB SHARDNUMSUB":
		return c.countEach(census.ShardSubscribers, args[2:])
	case "PUBSUB CHANNELS":
		return c.channels(census.Channels, args)
	case "PUBSUB SHARDCHANNELS":
		return c.channels(census.ShardChannels, args)
	}
	return resp.NewInt(c.count(census.Patterns, nil, unknownCount))
}

func (c *scriptCall) countEach(kind census.Kind, channels [][]byte) resp.Reply {
	counts := make([]resp.Reply, 0, 2*len(channels))
	for _, channel := range channels {
		counts = append(counts, resp.NewBulk(channel), resp.NewInt(c.count(kind, channel, unknownCount)))
	}
	return resp.NewArray(counts)
}

// count returns a count of subscribers. If the census lacks it, the script continues with a guess, so that one run
// finds all of its questions.
func (c *scriptCall) count(kind census.Kind, name []byte, guess int64) int64 {
	c.table.scripts.Census.Note(c.run.Args[1], kind)
	if source := c.localSource(); source != nil {
		return int64(source.Count(kind, string(name)))
	}
	carried := census.Decode(c.tx.Census())
	c.tx.AddCost(countCost)
	if kind == census.PatternSubscribers {
		c.tx.AddCost(carried.PatternBytes() * int64(len(name)+1) / matchedBytesPerUnit)
	}
	count, known := carried.Count(kind, name)
	if known {
		return count
	}
	if !carried.Final() {
		c.missed.add(kind, name)
	}
	return guess
}

// localSource returns the counts of this node, or nil if other nodes execute the script too.
func (c *scriptCall) localSource() census.Source {
	if c.tx.Node() == nil {
		return nil
	}
	return c.table.scripts.Census.Source()
}

func (c *scriptCall) channels(kind census.Kind, args [][]byte) resp.Reply {
	if len(args) > 3 {
		return errorf("unknown subcommand or wrong number of arguments for '%s'. Try PUBSUB HELP.", args[1])
	}
	pattern := []byte("*")
	if len(args) == 3 {
		pattern = args[2]
	}
	if source := c.localSource(); source != nil {
		switch {
		case c.tx.InLog(): // the log must not wait for other nodes
			return errScriptChannels
		case !c.tx.MayBlock() || !c.tx.Node().Yield():
			return errAborted
		}
		return resp.BulkArray(source.Names(kind, string(pattern)))
	}
	carried := census.Decode(c.tx.Census())
	names, known := carried.Names(kind, pattern)
	switch {
	case known || len(c.tx.Census()) == 0:
	case carried.Final():
		return errScriptChannels
	default:
		c.missed.add(kind, pattern)
	}
	return resp.BulkArray(names)
}

package node

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/raftnode"
)

// In every fifth run, more happens beside the clients of the model: calls of all types, changes of users, eviction, and
// an entry that is longer than any buffer. Nodes have to agree on the result. Each request also leaves its number in a
// set, which shows whether it was executed as its reply has said.

const (
	simVariedDB, simTallyDB = 1, 2
	simLongValue            = 9 << 20
)

// simCalls are the varied calls. K is replaced by a digit, N by the number of the request, and MANY by so many words
// that the value needs pages.
var simCalls = []string{
	"HSET hashK fN N", "HSET hashK MANY", "HPEXPIRE hashK 200 FIELDS 2 w0 w2", "HDEL hashK w4",
	"RPUSH listK MANY", "LMOVE listK listK LEFT RIGHT", "LTRIM listK 100 -1",
	"SADD setK MANY", "SPOP setK 20", "SUNIONSTORE setK setK setK",
	"ZADD zsetK N mN", "ZUNIONSTORE zsetK 2 zsetK setK", "ZPOPMIN zsetK 5", "GEOADD geoK 1K 5K pN",
	"XADD streamK MAXLEN 20 * f N", "XGROUP CREATE streamK g 0 MKSTREAM",
	"XREADGROUP GROUP g cK COUNT 2 STREAMS streamK >",
	"PFADD countK MANY", "SETBIT bitsK 9N 1", "SETRANGE textK 70000 N",
	"COPY hashK hashK REPLACE", "RENAME listK listK", "PEXPIRE setK 150", "SORT setK ALPHA STORE listK", "FLUSHDB",
	"FT.CREATE indexK ON JSON SCHEMA $..n AS n NUMERIC $.t AS t TEXT", "FT.DROPINDEX indexK DD",
	`JSON.SET docK $ {"n":N,"t":"wK"}`, "JSON.NUMINCRBY docK $.n 0.1", "BF.MADD filterK MANY",
	`JSON.ARRAPPEND chatK $.t "wK,runs"`, `JSON.STRAPPEND chatK $.t[-1] "s,wK"`,
	"FT.SEARCH chats run|wK WITHSCORES LIMIT 0 2", "FT.SEARCH chats * SORTBY n LIMIT 0 2",
	"ACL SETUSER userK on nopass ~kN +get", "ACL DELUSER userK",
}

// simBacklogScript lets more keys expire at once than two sweeps delete.
const simBacklogScript = "#!lua flags=allow-oom\nfor i = 1, 1200 do redis.call('SET', 'brief' .. i, '', 'PX', 1) end"

// simVaried is the varied part of a run.
type simVaried struct {
	pending  []simVariedOp
	executed map[string]bool // by the number of a request whose outcome is known
	serial   int
	sentLong bool
	cursor   fsm.EvictionCursor
}

type simVariedOp struct {
	node     *simNode
	boots    int
	number   string
	req      *fsm.Request
	proposal *raftnode.Proposal
}

// vary sends a varied request.
func (w *world) vary() {
	v, n := w.varied, w.anyNode()
	if !n.up() || n.paused {
		return
	}
	v.serial++
	number := strconv.Itoa(v.serial)
	req := &fsm.Request{Calls: w.variedCalls(n, number), Users: n.node.state.Users().Version}
	tally := simCall(false, "SADD", "tally", number)
	tally.DB = simTallyDB
	req.Calls = append(req.Calls, tally)
	req.Replies = make([]resp.Reply, len(req.Calls))
	v.pending = append(v.pending, simVariedOp{n, n.boots, number, req, n.propose(req)})
	w.note("vary %s at %d", number, n.id)
}

func (w *world) variedCalls(n *simNode, number string) []fsm.Call {
	if n.node.Leading() && n.node.state.Memory().MaxMemory == 0 {
		return []fsm.Call{command.SetConfigCall(false, "maxmemory", "15000", "maxmemory-policy", "allkeys-lru")}
	}
	if n.node.Leading() && w.seed%2 == 0 && command.HasSetting(n.node.Settings(), "db1-maxmemory") &&
		!command.WasSet(n.node.Settings(), "db1-maxmemory") {
		return []fsm.Call{command.SetConfigCall(false, "db1-maxmemory", "8000", "db1-maxmemory-policy", "allkeys-lfu",
			"db0-maxmemory-policy", "noeviction", "db2-maxmemory-policy", "noeviction")}
	}
	var victims []fsm.EvictionCandidate
	if m := n.node.Memory(); n.node.Leading() && m.Excess > 0 {
		var err error
		if victims, err = n.node.state.EvictionCandidates(&w.varied.cursor, w.rnd.Uint64(), m.Excess,
			512); err != nil {
			w.fail("%v", err)
		}
	}
	if !command.WasSet(n.node.Settings(), "db1-maxmemory") { // otherwise the policies have to protect the model
		victims = slices.DeleteFunc(victims, func(c fsm.EvictionCandidate) bool { return c.DB != simVariedDB })
	}
	if len(victims) > 0 {
		return command.EvictCalls(victims) // the model knows nothing of eviction
	}
	var words []string
	for word := range strings.FieldsSeq(simCalls[w.rnd.IntN(len(simCalls))]) {
		switch {
		case word == "MANY":
			for i := range 600 {
				words = append(words, "w"+strconv.Itoa(i))
			}
		case word[0] >= 'A' && word[0] <= 'Z' && word != "N": // a keyword
			words = append(words, word)
		default:
			words = append(words, strings.NewReplacer("K", strconv.Itoa(w.rnd.IntN(3)), "N", number).Replace(word))
		}
	}
	if w.chance(0.03) {
		words = []string{"EVAL", simBacklogScript, "0"}
	}
	if !w.varied.sentLong && w.chance(0.02) {
		words, w.varied.sentLong = []string{"SET", "long", strings.Repeat("x", simLongValue)}, true
	}
	call := simCall(false, words...)
	if !strings.HasPrefix(words[0], "FT.") && !strings.HasPrefix(words[0], "JSON.") {
		// indexes exist only in database 0
		call.DB = simVariedDB
	}
	return []fsm.Call{call}
}

// raiseCalls returns the calls that take the state towards a version. A varied run stops on the way to make an index of
// the first format, which is then converted amid the faults.
func (w *world) raiseCalls(from, to uint32) (calls []fsm.Call) {
	if w.varied != nil && from < gate.Documents {
		to = min(to, gate.Documents)
	} else if w.varied != nil && from == gate.Documents {
		const create = "FT.CREATE chats ON JSON PREFIX 1 chat SCHEMA $.n AS n NUMERIC SORTABLE $.t AS t TEXT"
		calls = append(calls, simCall(false, strings.Fields(create)...))
		for i := range 8 {
			text := fmt.Sprintf(`{"n":%d,"t":["%*s"]}`, i%3, 1200>>i, "running") // the first two are long texts
			calls = append(calls, simCall(false, "JSON.SET", "chat"+strconv.Itoa(i), "$", text))
		}
	}
	return append(calls, command.SetVersionCall(to))
}

// pollVaried notes the outcomes of varied requests.
func (w *world) pollVaried() {
	v := w.varied
	v.pending = slices.DeleteFunc(v.pending, func(op simVariedOp) bool {
		if !op.node.up() || op.node.boots != op.boots {
			return true
		}
		done, err := op.node.step.Finished(op.proposal)
		if !done || err != nil {
			return done
		}
		v.executed[op.number] = !op.req.Outdated && !op.req.Postponed
		switch {
		case op.req.Outdated:
			w.seen.outdated++
		case op.req.Postponed:
		case string(op.req.Calls[0].Args[0]) == "SET":
			w.seen.long++
		case string(op.req.Calls[0].Args[0]) == "EVICT":
			w.seen.evictions++
		case !op.req.Replies[0].IsError():
			w.seen.varied++
		}
		return true
	})
}

// checkVaried compares the outcomes with the state of a cluster at rest.
func (w *world) checkVaried() {
	for number, executed := range w.varied.executed {
		call := simCall(true, "SISMEMBER", "tally", number)
		call.DB = simTallyDB
		req := &fsm.Request{Calls: []fsm.Call{call}, Users: fsm.Unchecked}
		if _, err := w.present()[0].node.state.Read(req, 0); err != nil {
			w.fail("%v", err)
		}
		if found := req.Replies[0].Int == 1; found != executed {
			w.fail("varied request %s: executed by its reply: %v, by the state: %v", number, executed, found)
		}
	}
}

package clients

import (
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/fsm"
	"redoubt/internal/cluster/load"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/syntax"
)

// Other is another client of this node. Its methods are safe to call from any goroutine.
type Other interface {
	ID() int64
	FillEntry(e *clientlist.Entry, now time.Duration)
	// Interrupt ends a wait with a reply, and reports whether there was a wait to end.
	Interrupt(reply resp.Reply) bool
	// IsExecutingSince reports whether the client is executing calls that it began before t.
	IsExecutingSince(t time.Duration) bool
	// Kill ends the connection at once.
	Kill()
}

// Registry holds the clients of this node.
type Registry interface {
	// Find returns the client with an ID, or nil.
	Find(id int64) Other
	// Listed returns the clients that CLIENT LIST shows. All adds the connections of other nodes.
	Listed() []Other
	All() []Other
}

var (
	errNoClient  = resp.NewError("ERR No such client")
	errUnblock   = resp.NewError("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
	errPauseMode = resp.NewError("ERR CLIENT PAUSE mode must be WRITE or ALL")
	errAmbiguous = resp.NewError("ERR Clients of several shards have this ID; use CLIENT KILL ADDR")

	errUnconfirmed = resp.NewFailure(resp.CauseUncertain,
		"UNCERTAIN Some node has not confirmed this command: it is down, slow, or runs an earlier release")
)

// unblock implements CLIENT UNBLOCK, which ends the wait of another client for keys or for replicas.
func (f *Family) unblock(c Client, args [][]byte) resp.Reply {
	reply := blocking.TimedOut
	if len(args) == 4 {
		switch {
		case syntax.Is(args[3], "ERROR"):
			reply = commands.ErrUnblocked
		case !syntax.Is(args[3], "TIMEOUT"):
			return errUnblock
		}
	}
	id, ok := fsm.ParseInt(args[2])
	if !ok {
		return syntax.ErrNotInteger
	}
	unblocked, refusal := f.actElsewhere(c, args, []int64{id})
	if refusal.IsError() {
		return refusal
	}
	if other := f.Clients.Find(id); other != nil && other.Interrupt(reply) {
		return resp.NewInt(1)
	}
	return resp.NewInt(unblocked)
}

// beginPause implements CLIENT PAUSE, for the clients of all nodes. It waits for calls already in progress, since
// single-threaded Redis has none when it replies.
func (f *Family) beginPause(c Client, args [][]byte) resp.Reply {
	mode := pause.All
	switch {
	case len(args) > 4:
		return syntax.Errorf("wrong number of arguments for 'client|pause' command")
	case len(args) == 4 && syntax.Is(args[3], "WRITE"):
		mode = pause.Writes
	case len(args) == 4 && !syntax.Is(args[3], "ALL"):
		return errPauseMode
	}
	duration, refusal := commands.ParseTimeout(args[2])
	if refusal.IsError() {
		return refusal
	}
	defer c.BeginWait()() // a client that begins another pause must not wait for this call
	by, _ := load.ClientOf(c.Identify())
	f.Pause.Set(mode, time.Now().Add(duration), by, commands.SeesOneShard(c))
	begun := f.Now()
	reply := f.repeatElsewhere(c, args)
	for _, other := range f.Clients.All() {
		f.Pause.Drain(func() bool { return other.IsExecutingSince(begun) })
	}
	f.Pause.Drain(f.Pause.Writing)
	f.Pause.Drain(f.Queues.Attempting)
	return reply
}

func (f *Family) endPause(c Client, args [][]byte) resp.Reply {
	f.Pause.End()
	return f.repeatElsewhere(c, args)
}

// repeatElsewhere executes a call on all other nodes, and answers OK if they all have.
func (f *Family) repeatElsewhere(c Client, args [][]byte) resp.Reply {
	if !f.Peers.Confirm(c, args) {
		return errUnconfirmed
	}
	return resp.OK
}

// list implements CLIENT LIST. It lists the clients of all nodes in the order in which they have connected, or in
// the order of the given IDs. A Cluster client gets those of this node.
func (f *Family) list(c Client, args [][]byte) resp.Reply {
	defer c.Profile().ShowArgs(args)()
	filter, refusal := clientlist.ParseFilter(f.Users.Current(), args[2:], true)
	if refusal.IsError() {
		return refusal
	}
	lines, _ := f.gather(c, args, &filter)
	ids := filter.IDs
	if ids == nil {
		ids = slices.Sorted(maps.Keys(lines))
	}
	ordered := make([]string, len(ids))
	for i, id := range ids {
		ordered[i] = lines[id]
	}
	return resp.NewVerbatim("txt", strings.Join(ordered, ""))
}

// gather returns the CLIENT LIST lines keyed by client ID, and the other shards that contributed any. An ID maps to
// several lines if shards issued it independently, as they do at cluster version 4.
func (f *Family) gather(c Client, args [][]byte, filter *clientlist.Filter) (lines map[int64]string, at []shard.ID) {
	lines = map[int64]string{}
	var line []byte
	for _, e := range f.selected(filter, c.ID()) {
		line = append(e.Append(line[:0]), '\n')
		lines[e.ID] = string(line)
	}
	if commands.SeesOneNode(c) || f.hasAll(filter.IDs) {
		return lines, nil
	}
	for _, answer := range f.Peers.Ask(c, args) {
		maps.Copy(lines, linesByID(answer)) // two nodes may list a relayed client that is being handed back
	}
	shards := f.Peers.OtherShards(c)
	for i, answer := range f.Peers.AskShards(c, shards, args) {
		for id, line := range linesByID(answer) {
			lines[id] += line
		}
		if len(answer.Bytes) > 0 {
			at = append(at, shards[i])
		}
	}
	return lines, at
}

func linesByID(list resp.Reply) map[int64]string {
	lines := map[int64]string{}
	for line := range strings.Lines(string(list.Bytes)) {
		first, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
		if id, ok := fsm.ParseInt([]byte(first)); ok {
			lines[id] = line
		}
	}
	return lines
}

// selected iterates over the local clients that match filter. The yielded entry is only valid until the next iteration.
// self is the calling client.
func (f *Family) selected(filter *clientlist.Filter, self int64) iter.Seq2[Other, *clientlist.Entry] {
	return func(yield func(Other, *clientlist.Entry) bool) {
		var e clientlist.Entry
		listed, now := f.Clients.Listed(), f.Now()
		for _, other := range listed {
			if !filter.MatchesID(other.ID(), self) {
				continue
			}
			other.FillEntry(&e, now)
			if filter.Matches(&e) && !yield(other, &e) {
				return
			}
		}
	}
}

// kill implements CLIENT KILL, for the clients of all nodes.
func (f *Family) kill(c Client, args [][]byte) resp.Reply {
	oldForm := len(args) == 3 // CLIENT KILL address, which does not skip the caller
	if oldForm {
		args = [][]byte{args[0], args[1], []byte("ADDR"), args[2], []byte("SKIPME"), []byte("NO")}
	}
	filter, refusal := clientlist.ParseFilter(f.Users.Current(), args[2:], false)
	if refusal.IsError() {
		return refusal
	}
	if c.IsForeignSentinel() {
		return resp.NewInt(0)
	}
	killed, refusal := f.actElsewhere(c, args, filter.IDs)
	if refusal.IsError() {
		return refusal
	}
	for other := range f.selected(&filter, c.ID()) {
		killed++
		if other.ID() == c.ID() {
			c.Dismiss()
		} else {
			other.Kill()
		}
	}
	switch {
	case !oldForm:
		return resp.NewInt(killed)
	case killed == 0:
		return errNoClient
	}
	return resp.OK
}

// hasAll reports whether ids is non-nil and names only local clients.
func (f *Family) hasAll(ids []int64) bool {
	return ids != nil && !slices.ContainsFunc(ids, func(id int64) bool { return f.Clients.Find(id) == nil })
}

// actElsewhere executes CLIENT KILL or UNBLOCK on the other nodes, and sums their counts. It first looks up any IDs, so
// that it cannot hit an unrelated client with the same ID on another shard.
func (f *Family) actElsewhere(c Client, args [][]byte, ids []int64) (count int64, refusal resp.Reply) {
	if f.hasAll(ids) {
		return 0, resp.Reply{}
	}
	shards := f.Peers.OtherShards(c)
	if ids != nil && shards != nil {
		lookup := [][]byte{[]byte("CLIENT"), []byte("LIST"), []byte("ID")}
		for _, id := range ids {
			lookup = append(lookup, resp.Decimal(id))
		}
		lines, at := f.gather(c, lookup, &clientlist.Filter{IDs: ids})
		if slices.ContainsFunc(ids, func(id int64) bool { return strings.Count(lines[id], "\n") > 1 }) {
			return 0, errAmbiguous
		}
		shards = at
	}
	for _, answer := range append(f.Peers.Ask(c, args), f.Peers.AskShards(c, shards, args)...) {
		count += answer.Int
	}
	return count, resp.Reply{}
}

package redoubt

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/node"
	"redoubt/internal/node/goargs"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
)

const (
	// As in the server, a pipeline is split into requests at these limits.
	pipelineCallsMax = 4096
	pipelineBytesMax = 1 << 20
	// argumentMax and requestMax match the server's default size limits, in bytes.
	argumentMax = 64 << 20
	requestMax  = argumentMax + 1<<20
)

const (
	errArgumentSize = Error("ERR string exceeds maximum allowed size (64 MB)")
	errRequestSize  = Error("ERR the command is larger than a request may be (65 MB)")
	errAtomicSize   = Error("ERR the transaction is larger than a request may be (65 MB)")
)

// ErrChanged means that a transaction was not executed because a watched key changed.
var ErrChanged = errors.New("a watched key has changed; nothing was executed")

// Cmd is a command and its arguments, in the form that Node.Do accepts.
type Cmd []any

// Do executes a command and returns its reply. Reply.Err returns the error, if any.
//
// Arguments may be strings, byte slices, numbers, booleans (sent as 1 and 0), nil (the empty string), or values that
// implement encoding.TextMarshaler or encoding.BinaryMarshaler. An argument is limited to 64 MB, and a command to 65
// MB.
//
// A time.Duration is converted to the right unit where the command expects a duration, such as after EX, and a
// time.Time where it expects a timestamp, such as after EXAT. Both are rounded up, and passing one in place of the
// other is an error. When used as data (a value, a member or a script argument), a time.Duration is encoded in
// nanoseconds and a time.Time in RFC 3339 format. A time.Duration is rejected anywhere else.
//
// A write returns once a majority has committed it. If ctx is done first, the outcome is unknown, and the error matches
// both ErrUncertain and ctx.Err(). If ctx is already done when Do is called, the command is not executed.
//
// Commands that need a connection, such as CLIENT and SUBSCRIBE, are rejected; use Node.Subscribe for the latter.
// Blocking commands return immediately, as they do in a transaction. ACLs do not apply.
func (n *Node) Do(ctx context.Context, args ...any) Reply { return n.DB(0).Do(ctx, args...) }

// Pipeline executes commands in order and returns one reply for each. It is faster than calling Do in a loop because
// writes share log entries. Other commands may be interleaved; use Atomic to prevent that.
func (n *Node) Pipeline(ctx context.Context, cmds ...Cmd) []Reply {
	return n.DB(0).Pipeline(ctx, cmds...)
}

// Atomic executes commands as a transaction, as MULTI and EXEC do: no other command runs between them. If any command
// is invalid, or is rejected because of maxmemory or a lack of disk space, none is executed. A command that fails
// during execution does not affect the others, and its Reply holds the error.
func (n *Node) Atomic(ctx context.Context, cmds ...Cmd) ([]Reply, error) {
	return n.DB(0).Atomic(ctx, cmds...)
}

// Watch records the current versions of keys for Watched.Atomic:
//
//	stock, err := node.Watch(ctx, "stock")
//	n, err := node.Do(ctx, "GET", "stock").Int()
//	if n > 0 {
//		_, err = stock.Atomic(ctx, redoubt.Cmd{"DECR", "stock"}, redoubt.Cmd{"RPUSH", "orders", id})
//	}
func (n *Node) Watch(ctx context.Context, keys ...string) (*Watched, error) {
	return n.DB(0).Watch(ctx, keys...)
}

// DB is a handle to one of the 16 logical databases that SELECT chooses from.
type DB struct {
	node *Node
	db   int
}

// DB returns the database with the given number. If number is not between 0 and 15, all commands on it fail.
func (n *Node) DB(number int) *DB { return &DB{n, number} }

// Do is Node.Do in this database.
func (d *DB) Do(ctx context.Context, args ...any) Reply { return d.Pipeline(ctx, args)[0] }

// Pipeline is Node.Pipeline in this database.
func (d *DB) Pipeline(ctx context.Context, cmds ...Cmd) []Reply {
	replies := make([]Reply, 0, len(cmds))
	r := request{db: d}
	flush := func() {
		replies = append(replies, r.execute(ctx)...)
		r = request{db: d}
	}
	for _, cmd := range cmds {
		spec, args, err := d.resolve(ctx, cmd)
		switch {
		case err != nil:
			flush()
			replies = append(replies, failed(err))
			continue
		case spec.Run == nil:
			flush()
			replies = append(replies, d.node.doWithoutKeys(ctx, spec, args))
			continue
		}
		alone := spec.Flags&command.Scan != 0
		if alone || r.bytes > pipelineBytesMax || len(r.req.Calls) == pipelineCallsMax {
			flush()
		}
		r.add(spec, args)
		if alone {
			flush()
		}
	}
	flush()
	return replies
}

// Atomic is Node.Atomic in this database.
func (d *DB) Atomic(ctx context.Context, cmds ...Cmd) ([]Reply, error) {
	return d.atomic(ctx, &Watched{}, cmds)
}

func (d *DB) atomic(ctx context.Context, watched *Watched, cmds []Cmd) ([]Reply, error) {
	r := request{db: d, req: fsm.Request{Atomic: true, Watched: watched.seen}}
	r.req.Absent = watched.absent
	for _, cmd := range cmds {
		spec, args, err := d.resolve(ctx, cmd)
		switch {
		case err != nil:
			return nil, err
		case spec.Run == nil, spec.Flags&command.NoMulti != 0:
			return nil, fmt.Errorf("%s can't be part of a transaction", spec.Name)
		}
		r.add(spec, args)
		if r.bytes > requestMax {
			return nil, errAtomicSize
		}
	}
	if len(r.req.Calls)+len(watched.seen) == 0 {
		return nil, nil
	}
	if err := d.execute(ctx, &r.req); err != nil {
		if refused, ok := errors.AsType[nodeinfo.Refusal](err); ok {
			err = Error(refused.Reply.Text)
		}
		return nil, err
	}
	if r.req.Stale {
		return nil, ErrChanged
	}
	return repliesTo(&r.req), nil
}

// Watched holds the versions that keys had at the time of Watch.
type Watched struct {
	db     *DB
	seen   []fsm.Watched
	absent []*absentkeys.Watch
}

// Watch is Node.Watch in this database.
func (d *DB) Watch(ctx context.Context, keys ...string) (*Watched, error) {
	if err := d.valid(); err != nil {
		return nil, err
	}
	names := make([][]byte, len(keys))
	for i, key := range keys {
		names[i] = []byte(key)
	}
	call := command.WatchCall(d.db, names)
	req := &fsm.Request{Calls: []fsm.Call{call}, NoTouch: true}
	absent := absentkeys.NewWatch(d.db, names)
	req.Absent = []*absentkeys.Watch{absent}
	if err := d.execute(ctx, req); err != nil {
		absent.Close()
		return nil, err
	}
	w := &Watched{db: d, seen: command.WatchedKeys(&call, &req.Replies[0])}
	w.absent = command.KeepMissing(nil, absent, w.seen)
	runtime.AddCleanup(w, (*absentkeys.Watch).Close, absent)
	return w, nil
}

// Atomic is like Node.Atomic, but executes nothing and returns ErrChanged if a watched key has been written since
// Watch. It may be called repeatedly, but its own writes to the watched keys also count as changes.
func (w *Watched) Atomic(ctx context.Context, cmds ...Cmd) ([]Reply, error) {
	defer runtime.KeepAlive(w) // its cleanup ends the watch
	return w.db.atomic(ctx, w, cmds)
}

func (d *DB) valid() error {
	if d.db < 0 || d.db >= fsm.Databases {
		return Error("ERR DB index is out of range")
	}
	return nil
}

// resolve looks up and validates a command, and encodes its arguments.
func (d *DB) resolve(ctx context.Context, cmd Cmd) (*command.Spec, [][]byte, error) {
	args, err := goargs.Encode(cmd)
	if err == nil {
		err = d.valid()
	}
	if err == nil && len(args) == 0 {
		err = errors.New("a command without a name")
	}
	if err == nil {
		err = checkSize(args)
	}
	if err != nil {
		return nil, nil, err
	}
	spec, refusal := d.node.node.Table().Admit(args, d.node.node)
	if refusal.Cause == resp.CauseNotEnabled {
		if err := d.node.node.AwaitVersions(ctx); err != nil {
			return nil, nil, err
		}
		spec, refusal = d.node.node.Table().Admit(args, d.node.node)
	}
	if spec == nil {
		return nil, nil, Error(refusal.Text)
	}
	return spec, args, goargs.EncodeTimes(args, cmd, spec.TimeUnits)
}

func checkSize(args [][]byte) error {
	total := 0
	for _, arg := range args {
		if len(arg) > argumentMax {
			return errArgumentSize
		}
		total += len(arg)
	}
	if total > requestMax {
		return errRequestSize
	}
	return nil
}

func (d *DB) execute(ctx context.Context, req *fsm.Request) error {
	return d.node.node.Requests().DoContext(ctx, req)
}

// request collects commands that are executed together.
type request struct {
	db    *DB
	req   fsm.Request
	bytes int
}

func (r *request) add(spec *command.Spec, args [][]byte) {
	r.req.Calls = append(r.req.Calls, spec.CallOf(r.db.db, args))
	for _, arg := range args {
		r.bytes += len(arg)
	}
}

// execute returns the reply to each command.
func (r *request) execute(ctx context.Context) []Reply {
	if len(r.req.Calls) == 0 {
		return nil
	}
	req := r.req // a copy, because r is reused, and a request must not be reused after ErrUncertain
	if err := r.db.execute(ctx, &req); err != nil {
		return slices.Repeat([]Reply{failed(err)}, len(r.req.Calls))
	}
	return repliesTo(&req)
}

// repliesTo returns the replies to an executed request. Replies that the server would stream are collected in memory.
func repliesTo(req *fsm.Request) []Reply {
	replies := make([]Reply, len(req.Replies))
	for i, r := range req.Replies {
		whole, err := r.Whole()
		if err != nil {
			replies[i] = failed(err)
			continue
		}
		replies[i] = Reply{reply: *whole.In(2)}
	}
	return replies
}

// doWithoutKeys executes a command that is not part of the keyspace, unless it needs a connection.
func (n *Node) doWithoutKeys(ctx context.Context, spec *command.Spec, args [][]byte) Reply {
	if err := ctx.Err(); err != nil {
		return failed(err)
	}
	if n.node.IsClosing() {
		return failed(ErrClosed)
	}
	switch name := spec.Name; {
	case name == "PING":
		return ReplyOf(command.Ping(args))
	case name == "ECHO":
		return ReplyOf(args[1])
	case name == "TIME":
		now := n.node.TimeOfDay()
		return ReplyOf([]string{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / 1000)})
	case name == "PUBLISH", name == "SPUBLISH":
		received, err := n.node.Publish(ctx, fsm.Message{Channel: args[1], Text: args[2], Shard: name == "SPUBLISH"})
		if err != nil {
			return failed(err)
		}
		return ReplyOf(received)
	case name == "CONFIG GET":
		return n.configGet(args[2:])
	case name == "CONFIG SET" && len(args)%2 == 0:
		return n.configSet(ctx, args[2:])
	case name == "COMMAND", strings.HasPrefix(name, "COMMAND "):
		return ReplyOf(n.Table().CommandReply(args))
	case strings.HasPrefix(name, "RAFT "):
		return ReplyOf(n.node.Raft(ctx, args))
	}
	return ReplyOf(Error("ERR '" + spec.FullName() +
		"' needs a connection: a program can't call it in its own process"))
}

func notOfCluster(name string) Reply {
	return ReplyOf(Error("ERR '" + name +
		"' is not a cluster-wide parameter: only those can be used without a connection"))
}

// configGet returns cluster-wide settings. All other settings belong to package server.
func (n *Node) configGet(names [][]byte) Reply {
	var pairs []resp.Reply
	for _, word := range names {
		name := strings.ToLower(string(word))
		value, ok := command.SettingValue(n.node.Settings(), name)
		if !ok {
			return notOfCluster(name)
		}
		pairs = append(pairs, resp.NewBulkString(name), resp.NewBulkString(command.AsShown(name, value)))
	}
	return ReplyOf(resp.NewMap(pairs))
}

// configSet changes cluster-wide settings, given as pairs of a name and a value.
func (n *Node) configSet(ctx context.Context, pairs [][]byte) Reply {
	var words []string
	for i := 0; i < len(pairs); i += 2 {
		name := strings.ToLower(string(pairs[i]))
		if _, ok := command.SettingValue(n.node.Settings(), name); !ok {
			return notOfCluster(name)
		}
		words = append(words, name, string(pairs[i+1]))
	}
	req := &fsm.Request{Calls: []fsm.Call{command.SetConfigCall(false, words...)}}
	if err := n.node.Requests().DoContext(ctx, req); err != nil {
		return failed(err)
	}
	return ReplyOf(req.Replies[0])
}

// subscriptionBuffer is the number of messages buffered for each subscriber.
const subscriptionBuffer = 1024

// These errors end a Subscription.
var (
	// ErrMissed means that messages may have been lost, because this node was cut off from another one.
	// Subscribe again, and reread the data that the messages refer to.
	ErrMissed = node.ErrMissed
	// ErrSlow means that the subscriber's buffer of 1024 messages overflowed.
	ErrSlow = errors.New("the subscriber is too slow")
)

// Message is a message that was published to a channel.
type Message struct {
	Channel, Text string
	Pattern       string // the subscription pattern that matched Channel
}

// Subscription is a stream of published messages. It ends with an error rather than skip a message; see Err.
type Subscription struct {
	node     *Node
	patterns [][]byte
	messages chan Message

	mu  sync.Mutex
	err error // nil until messages is closed
}

// Subscribe subscribes to all channels that match any of the patterns, like PSUBSCRIBE. It delivers messages published
// on any node, and the keyspace notifications enabled by notify-keyspace-events. The Subscription ends when ctx is
// done, the node closes, or a message may have been missed. Subscribe itself can fail with ErrNoLeader, ErrClosed or
// ctx.Err().
//
//	news, err := node.Subscribe(ctx, "news.*")
//	if err != nil {
//		return err
//	}
//	for m := range news.Messages() {
//		fmt.Println(m.Channel, m.Text)
//	}
//	return news.Err()
func (n *Node) Subscribe(ctx context.Context, patterns ...string) (*Subscription, error) {
	s := &Subscription{node: n, messages: make(chan Message, subscriptionBuffer)}
	for _, pattern := range patterns {
		s.patterns = append(s.patterns, []byte(pattern))
	}
	if err := n.node.Subscribe(ctx, (*subscriber)(s)); err != nil {
		return nil, err
	}
	return s, nil
}

// Messages returns the channel on which messages are delivered. It is closed when the subscription ends.
func (s *Subscription) Messages() <-chan Message { return s.messages }

// Err returns nil while the subscription is active. Afterwards it returns ErrMissed, ErrSlow, the context's error, or
// ErrClosed if the subscription or the node was closed.
func (s *Subscription) Err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// Close ends the subscription.
func (s *Subscription) Close() { s.node.node.Unsubscribe((*subscriber)(s)) }

// subscriber implements node.Subscriber without adding its methods to the exported Subscription.
type subscriber Subscription

var _ node.Subscriber = (*subscriber)(nil)

// Receive implements node.Subscriber.
func (s *subscriber) Receive(m fsm.Message) (wanted bool, err error) {
	for _, pattern := range s.patterns {
		if !glob.Match(pattern, m.Channel, false) {
			continue
		}
		select {
		case s.messages <- Message{string(m.Channel), string(m.Text), string(pattern)}:
			return true, nil
		default:
			return false, ErrSlow
		}
	}
	return false, nil
}

// End implements node.Subscriber.
func (s *subscriber) End(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.err = why
	close(s.messages)
}

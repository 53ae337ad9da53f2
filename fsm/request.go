package fsm

import (
	"bytes"
	"slices"

	"redoubt/fsm/internal/payload"
	"redoubt/internal/cluster/load"
	"redoubt/internal/cluster/phase"
	"redoubt/internal/redis/absentkeys"
	"redoubt/internal/redis/resp"
)

// Request is a batch of calls from one client, together with their results. The caller sets the fields up to Clock; the
// fields from Replies on are outputs.
type Request struct {
	// Input that goes into the log with the writes, because all nodes need it to come to the same result.

	Calls []Call
	// Watched are the conditions of a transaction. If one of these keys has changed, no call runs and Stale is set.
	Watched []Watched
	// Census holds the subscriber counts that logged scripts see, from cluster version 4 on. It is opaque here.
	Census []byte
	// Caller is the user for whom scripts in the calls run commands, until a call changes it: see Txn.ActAs. The empty
	// user may do everything.
	Caller string
	// Users is the ACL version against which the calls were authorized, or Unchecked. If the users have changed since,
	// no call runs and Outdated is set. A postponed request is updated to the version that its own calls produced.
	Users uint64
	// If HasSlot is set, a logged transaction is postponed or rejected unless the shard accepts writes to Slot.
	Slot    uint16
	HasSlot bool
	// Atomic marks a transaction. No call runs unless there is memory for all of them.
	Atomic bool
	// Clustered means that the client speaks Redis Cluster, and its calls have the restrictions of one. A logged
	// request may say so from cluster version 3 on.
	Clustered bool

	// Input that only this node knows. The state never depends on it.

	Local   bool // reads may be answered by this node's state if it is recent enough
	Latest  bool // reads see every acknowledged write, also on a node that is set to read locally
	NoTouch bool // lookups do not count as uses of the keys (CLIENT NO-TOUCH)
	// NoWrites means that this node rejects writes, so a script that runs as a read cannot be logged instead.
	NoWrites bool
	// SkipHeld means that a write to a locked key does not wait. It has no effect, its reply is Nil, and Held is set.
	SkipHeld  bool
	Tentative Tentative // which writes Machine.Read tries
	Client    uint64    // the client, for the Observer of this node; 0: none

	// Protocol is the version of RESP in which the replies are sent, if nothing looks at their elements: see
	// resp.Builder. Otherwise it is 0.
	Protocol int
	// SearchTimeout is the TIMEOUT of searches that name none, in milliseconds.
	SearchTimeout int64
	// Timer returns a channel that is closed after some time. If it is nil, a TIMEOUT interrupts no wait.
	Timer func(nanos int64) (expired <-chan struct{}, stop func())
	// Waits gets the time for which the request was blocked. It may be nil.
	Waits *phase.Times
	// Borrowed means that the memory of the arguments is reused after the replies were written. Apply replaces the
	// elements of Call.Args of the writes: see Batch.rebind.
	Borrowed bool
	// Allowance limits the bytes of rows that the calls change, unless it is 0. It goes into the log. The unit that
	// exceeds it is rolled back and postponed, and Needed is set to that unit's bytes.
	Allowance, Needed int64
	// Awaited lists the keys from which scripts must not take elements. It goes into the log, and is opaque here.
	// A unit that tries is rolled back, Yielded is set, and the rest is left to the server: see LeaveRest.
	Awaited []byte
	Yielded bool
	// Resumable means that the client submits unanswered calls again. The calls after a redirect are then left to
	// it, so that they can follow the redirected one: see LeaveRest.
	Resumable bool
	// Absent watches the Watched keys that were missing. A read also begins a watch that is new.
	Absent []*absentkeys.Watch
	// Absence is the result of checking Absent, and goes into the log. If it is in doubt there, the request is
	// postponed and Doubts is incremented: see absence.go.
	Absence payload.Absence
	Doubts  int
	// Replied is the memory of earlier replies that share the quota of Room.
	Replied int64
	// Cold is set when a call has had to wait for the disk.
	Cold bool
	// Failed is the number of trailing calls that were not executed, and have the error of a failed attempt.
	Failed int
	// Origin is the client. It is nil for the node's own requests, which only queue for drafts.
	Origin load.Origin
	// Meter, if not nil, replaces the machine's. Timed is the execution time that it has seen in the log.
	Meter load.Meter
	Timed int64
	// SearchDeadline is set if the Meter has stopped a search with a TIMEOUT. Queued is how long the request has
	// waited since, which counts against that TIMEOUT.
	SearchDeadline, Queued int64
	// Refuses, if not nil, returns the error with which a call's unit is rejected, or a reply of kind None.
	Refuses func(c *Call) resp.Reply

	// Hooks of this node. Each may be nil, and none may block.

	// OnRead is called with each key that a script is about to read: see Txn.TrackReads.
	OnRead func(key []byte, late bool)
	// Trace is notified of the commands that the request's scripts call.
	Trace Tracer
	// Abandoned reports whether the client has gone. A request that had to wait is not executed then, since the client
	// may send it again.
	Abandoned func() bool
	// Room reports whether the replies to the reads may grow from before bytes to after bytes. If not, this read and
	// all later reads get an error: see LackedRoom.
	Room func(before, after int64) bool
	// Clock returns a time in nanoseconds, to measure Ran and the TIMEOUT of searches.
	Clock func() int64

	// The result of the calls that have run.

	// Replies[i] answers Calls[i], and may share memory with stored rows.
	Replies []resp.Reply
	// KeyMisses are the keymiss events of a request that only reads, which the caller has to publish on all nodes.
	KeyMisses []Message
	Denied    []Denied // ACL denials for the Caller
	Ran       int64    // how long the calls have run on this node, without waiting

	// Why calls have not run.

	// Refusal is the error for a transaction that was undone: see Txn.CutOff. Replies are meaningless then.
	Refusal resp.Reply
	// Uncounted accumulates the counts missing from Census each time the request is postponed for lack of them.
	Uncounted []payload.Miss
	// Unexecuted is the number of trailing replies that are placeholders for calls to be retried, because the ACL users
	// changed between two attempts.
	Unexecuted int
	Outdated   bool // see Users
	Stale      bool // see Watched
	// NeedsLog means that a tried call would change something, and that there are no replies. After Apply it means
	// that a call has changed something.
	NeedsLog bool
	// Postponed means that the calls from len(Replies) on have not run, and can be proposed again. Held means that the
	// first of them writes to a locked key, and has to wait for Machine.Released. If Moving is also set, it accessed a
	// migrating slot instead, and has to wait for Machine.OwnershipChanged.
	Postponed, Held, Moving bool
}

// run runs calls and adds their duration to Ran.
func (r *Request) run(calls func()) {
	if r.Clock == nil {
		calls()
		return
	}
	begun := r.Clock()
	calls()
	r.Ran += r.Clock() - begun
}

// Exec runs one command on tx. Its reply is discarded if the command met an I/O error.
type Exec func(tx *Txn, args [][]byte) resp.Reply

// Batch holds the writes of one Request. Local is set on the proposing node, which runs the whole Request, including
// its reads, and fills in its Replies.
type Batch struct {
	Payload []byte // see AppendCalls and AppendRequest
	Local   *Request
}

// Entry is a committed log entry. An entry without batches only advances position and time.
type Entry struct {
	Position
	Time    int64  // of the log, in milliseconds since 1970; 0: as before
	Ahead   int64  // by how much Time is ahead of the time of day: see Txn.ToClock
	Seed    uint64 // from cluster version 4 on, the last three decimal digits are also the microseconds of Time
	Batches []Batch
	// Meta is what Machine.Meta returns from this entry on; nil: as before. The caller must not change it.
	Meta []byte
	// Succeeds marks the first entry of a cluster that takes over from another and may lack some of its acknowledged
	// changes. The key versions of those changes are never reused, and any following of a Redis server ends.
	Succeeds bool

	AcceptsLoss bool // the operator gives up acknowledged writes with this entry
}

// Discard drops replies that nobody will receive.
func (r *Request) Discard() { r.discardFrom(0) }

func (r *Request) discardFrom(first int) {
	for i := first; i < len(r.Replies); i++ {
		r.Replies[i].Drop()
	}
	clear(r.Replies[first:])
	r.Replies = r.Replies[:first]
}

// rebind replaces the borrowed arguments of a local request's writes by their copies in the payload. Writes thus see
// immutable bytes on every node, so neither the state nor the effects can refer to memory that is reused.
func (b *Batch) rebind(d *payload.Decoder) {
	if b.Local == nil || !b.Local.Borrowed {
		return
	}
	_ = d.Reset(b.Payload) // this process has encoded the payload from the request
	for i := range b.Local.Calls {
		if own := &b.Local.Calls[i]; !own.Read {
			logged, _, _ := d.Next()
			copy(own.Args, logged.Args)
		}
	}
}

// retainableArgument returns the argument that makes up most of a long payload, or nil. Entry data is immutable, so the
// state can retain that argument without copying it. It is also substituted into a local request, whose own copy
// belongs to a connection.
func (b *Batch) retainableArgument(d *payload.Decoder) []byte {
	if len(b.Payload) < payload.LongArgMin || d.Reset(b.Payload) != nil {
		return nil
	}
	for {
		c, ok, err := d.Next()
		if !ok || err != nil {
			return nil // execution reports the error
		}
		for _, arg := range c.Args {
			if len(arg) > len(b.Payload)/2 {
				if b.Local != nil {
					b.Local.replaceArgument(arg)
				}
				return arg
			}
		}
	}
}

// replaceArgument puts arg in the place of an equal argument.
func (r *Request) replaceArgument(arg []byte) {
	for i := range r.Calls {
		for j, own := range r.Calls[i].Args {
			if len(own) == len(arg) && bytes.Equal(own, arg) {
				r.Calls[i].Args[j] = arg
				return
			}
		}
	}
}

// content returns the part of the request that goes into the log.
func (r *Request) content() *payload.Content {
	return &payload.Content{
		Calls:     r.Calls,
		Watched:   r.Watched,
		Users:     r.Users,
		Caller:    r.Caller,
		Clustered: r.Clustered,
		Atomic:    r.Atomic,
		Slot:      r.Slot,
		HasSlot:   r.HasSlot,
		Census:    r.Census,
		Allowance: r.Allowance,
		Awaited:   r.Awaited,
		Absence:   r.Absence,
	}
}

// AppendCalls appends a payload with the calls that are not reads.
func AppendCalls(dst []byte, calls []Call) []byte {
	return payload.Append(dst, &payload.Content{Calls: calls}, false)
}

// AppendRequest appends a payload with the writes of a request and their conditions. Without conditions it
// is the payload of AppendCalls.
func AppendRequest(dst []byte, req *Request) []byte { return payload.Append(dst, req.content(), false) }

// SplitRequest is AppendRequest without copying long arguments. The payload is head followed by all of rest. together
// makes the calls one unit, and must not be set before cluster version 2.
func SplitRequest(dst []byte, req *Request, together bool) (head []byte, rest [][]byte) {
	return payload.Split(dst, req.content(), together)
}

// EachCall calls f with each call of a payload until f returns an error. The arguments share the payload's memory, and
// Args is valid until f returns.
func EachCall(data []byte, f func(c Call) error) error { return payload.EachCall(data, f) }

// DecodeCalls returns the calls of a payload, which share its memory. It is for tools that print a log.
func DecodeCalls(data []byte) (calls []Call, err error) {
	err = EachCall(data, func(c Call) error {
		c.Args = slices.Clone(c.Args)
		calls = append(calls, c)
		return nil
	})
	return calls, err
}

// postponeRest defers the unanswered calls to another proposal. users is the current ACL version, which only the
// request's earlier calls can have changed.
func (r *Request) postponeRest(users uint64) {
	r.Postponed = true
	if r.Users != Unchecked {
		r.Users = users
	}
}

// requestInput is what the calls of a Request have in common. The fields are documented there.
type requestInput struct {
	caller    string
	checked   uint64 // Request.Users
	client    uint64
	protocol  int
	census    []byte
	allowance int64  // 0 outside the log
	awaited   []byte // nil outside the log
	clustered bool
	noWrites  bool
	tries     Tentative
	onRead    func(key []byte, late bool)
	trace     Tracer
	abandoned func() bool
	quota     replyQuota
	call      int // index of the current call

	pop *PopID // of the current call

	sharedElements int // see sharedElementsMax

	atomic        bool
	marked        bool // the current call has the mark of a transaction
	clock         func() int64
	timer         func(nanos int64) (expired <-chan struct{}, stop func())
	searchTimeout int64
	queued        int64
	origin        load.Origin
	meter         load.Meter
}

// requestResult is what the calls of a Request report besides their replies.
type requestResult struct {
	denied    []Denied
	uncounted []string // of the last unit
	written   int64    // the part of the allowance that finished units have spent
	timed     int64    // see Request.Timed
	deadline  int64    // of a search that has to wait for its turn
	needsLog  bool
	awaits    bool // a read has met a slot that may be about to arrive

	redirected bool // a logged unit has been sent to another shard, and later ones must not overtake it
	streamsKey bool // LongReplyOf has left elements in the state, so that the size of the reply is unknown
}

// Unchecked is the ACL version for a node's own requests, to which no rules apply.
const Unchecked = ^uint64(0)

// UserVersion returns the version of the users.
func (tx *Txn) UserVersion() uint64 { return tx.ks.Users }

// Caller returns the user who makes the calls of the request. No rules apply to the empty user.
func (tx *Txn) Caller() string { return tx.request.caller }

// UsersChanged reports whether a call of this request has changed the users, so that the following calls
// must be checked again.
func (tx *Txn) UsersChanged() bool {
	return tx.request.checked != tx.ks.Users && tx.request.checked != Unchecked && tx.request.caller != ""
}

// ActAs switches the caller for the rest of the request. The remaining calls have already been authorized for user.
func (tx *Txn) ActAs(user string) { tx.request.caller = user }

// Login switches the caller for the rest of the request. The remaining calls have not been authorized yet.
func (tx *Txn) Login(user string) {
	tx.request.caller = user
	// Version 0 predates the first user, so the calls are checked if any rules exist.
	tx.request.checked = 0
}

// Denied records an ACL denial for the caller.
func (tx *Txn) Denied(d Denied) {
	d.Caller = tx.request.caller
	tx.result.denied = append(tx.result.denied, d)
}

// Denied describes an ACL denial.
type Denied struct {
	Reason uint8  // a reason of package acl
	Object string // the command, key or channel
	Script bool   // attempted by a script
	Caller string
}

// usersAreCurrent reports whether the calls of a request were checked with the current users.
func (tx *Txn) usersAreCurrent(users uint64) bool { return users == tx.ks.Users || users == Unchecked }

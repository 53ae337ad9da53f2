package fsm

import "redoubt/internal/resp"

// Call is one command.
type Call struct {
	DB     int      // 0 to Databases-1
	Args   [][]byte // the name of the command and its arguments
	Read   bool     // changes nothing; runs on the proposing node only and is not logged
	Script bool     // runs a script, which may turn out to change nothing; the Machine ignores this
	Makes  bool     // makes a value of others, so that Machine.Draft can execute it; Apply ignores this
	Aside  bool     // a read that no client has asked for: its lookups are neither hits nor misses
}

// Request is what a client has sent at once. Replies[i] answers Calls[i] and may share memory with stored
// rows.
type Request struct {
	Calls   []Call
	Replies []resp.Reply
	Local   bool   // reads may be answered by this node's state if it is recent enough
	Latest  bool   // reads see every acknowledged write, also on a node that is set to read locally
	NoTouch bool   // lookups do not count as uses of the keys (CLIENT NO-TOUCH)
	Client  uint64 // the client, for the Observer of this node; 0: none

	// For transactions. Atomic: no call runs unless there is memory for all of them. If a Watched key has
	// changed, no call runs and Stale is set.
	Atomic  bool
	Watched []Watched
	Stale   bool
	// Postponed: the calls from len(Replies) on have not run and never will, since their log entry was full. They
	// can be proposed again. Held: the first of them writes to a held key, so that this has to wait for Machine.Released.
	Postponed, Held bool
	// SkipHeld: a call that writes to a held key does not wait. It has no effect, its reply is Nil, and Held is set.
	SkipHeld bool
	// Refusal is the error for a transaction that was undone: see Txn.CutOff. Replies are meaningless then.
	Refusal resp.Reply
	// KeyMisses are the keymiss events of a request that only reads, which the caller has to publish on all
	// nodes. See Txn.NotifyKeyMiss.
	KeyMisses []Message

	// Users is the version of the ACL users by which the calls were permitted, or Unchecked. If the users
	// have changed since, no call runs and Outdated is set.
	Users    uint64
	Outdated bool
	// Caller is the user for whom scripts in the calls run commands, until a call changes it: see Txn.ActAs.
	// The empty user may do everything. Denied are the refused attempts.
	Caller string
	Denied []Denied
	// OnRead is called with each key that a script is about to read: see Txn.TrackRead. It must not block.
	// It may be nil.
	OnRead func(key []byte, late bool)
	Trace  Tracer // learns what scripts in the calls do; may be nil
	// Abandoned says that the client has gone. A request that had to wait is not executed then, since the client may send
	// the same again. It must not block. It may be nil.
	Abandoned func() bool
	// Clock returns a time in nanoseconds, for Ran: how long the calls have run here, without what they had to wait for.
	// It may be nil.
	Clock func() int64
	Ran   int64
}

// run measures what it calls: see Ran.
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

// Position is a place in the Raft log.
type Position struct {
	Index, Term uint64
}

// Batch has the writes of one Request. Local is set on the node that proposed it: there the whole Request
// runs, with its reads, and gets its Replies.
type Batch struct {
	Payload []byte // see AppendCalls and AppendRequest
	Local   *Request
}

// Entry is a committed log entry. An entry without batches only advances position and time.
type Entry struct {
	Position
	Time    int64 // of the log, in milliseconds since 1970; 0: as before
	Ahead   int64 // by how much Time is ahead of the time of day: see Txn.ToClock
	Seed    uint64
	Batches []Batch
	// Meta is what Machine.Meta returns from this entry on; nil: as before. The caller must not change it.
	Meta []byte
	// Succeeds says that this is the first entry of a cluster that succeeds another one, and may have forgotten changes which
	// that one has acknowledged. Their versions are not given to others. It follows no server.
	Succeeds bool
}

// Discard drops replies that nobody will receive.
func (r *Request) Discard() {
	for i := range r.Replies {
		r.Replies[i].Drop()
	}
	clear(r.Replies)
	r.Replies = r.Replies[:0]
}

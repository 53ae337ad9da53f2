package following

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"redoubt/fsm"
)

// Following records which server the cluster follows, or last followed, and its progress. It is stored as JSON in
// fsm.Following, and every build must encode it identically. Strings are therefore restricted to printable ASCII, and
// new fields must be omitted when zero.
type Following struct {
	Active bool   `json:"-"`
	Addr   string // as REPLICAOF gave it; empty: the cluster has never followed

	Node  uint64 // the node whose turn it is; 0 if unclaimed
	Turn  uint64
	Calls uint64 // incremented by each call that a node logs during its turn

	Link Link
	// Copy is the data set that clients see. It has no masters until the first full copy is complete. Load is the next
	// full copy while it is being loaded.
	Copy Copy
	Load *Copy

	// Halted is set when a full copy was rejected; no node connects again until an operator asks for it. Asked is set
	// when an operator has done so; the next full copy is then accepted even if it is empty.
	Halted, Asked bool

	Loads       int64 // begun
	FailedLoads int64 // begun since the cluster was last up to date
	Resumed     int64 // number of times a master resumed from the cluster's offset
}

// Link is the status of the connection, as its owner reports it.
type Link struct {
	Up      bool   // the source sends its commands
	Problem string // why replication is not making progress
	HeardAt int64  // when the source last sent data, in Unix milliseconds
	// Offset is the sum of the masters' replication offsets. LagMS is the age of the oldest command that the cluster
	// lacked.
	Offset, LagMS int64
	Mute          bool // a master is not reporting its offset
	// Read and Total track the progress of a full sync, in bytes. Total is 0 if the source does not announce the size.
	Read, Total int64

	At      int64 // when the report was logged, in Unix milliseconds
	Release bool  `json:",omitempty"` // the node gives up its turn
}

// Copy is a copy of the source.
type Copy struct {
	Masters []Master
	Keys    int64    // key count when the copy was loaded
	Lost    int64    // keys, libraries and commands that were skipped
	Named   []string // the first of them
}

// Master is a source, or one of the masters of a Redis Cluster.
type Master struct {
	Addr  string
	Slots string   // in CLUSTER NODES format; empty for a standalone server
	Peers []string // addresses of its replicas, which may take its place
	// ID is the master's replication id, and Offset the replication offset up to which its commands were executed. DB
	// is the database selected at that offset. Without an ID replication cannot resume. While the master's keys are
	// being loaded, Offset counts their pieces downwards from -1.
	ID     string
	Offset int64
	DB     int
	// FormerID is the ID that the master had until a new full copy was needed.
	FormerID string `json:",omitempty"`
}

// Offset returns the sum of the offsets of all masters.
func (c *Copy) Offset() (sum int64) {
	for i := range c.Masters {
		sum += c.Masters[i].Offset
	}
	return sum
}

// printableMax bounds the texts of a record.
const printableMax = 300

// Printable shortens a text and restricts it to printable ASCII, so that Following can store it.
func Printable(text string) string {
	b := []byte(text[:min(len(text), printableMax)])
	for i, c := range b {
		if c < ' ' || c > '~' {
			b[i] = '?'
		}
	}
	return string(b)
}

// RecordOf decodes the record in the state.
func RecordOf(state fsm.Following) *Following {
	rec := &Following{Active: state.Active}
	_ = json.Unmarshal([]byte(state.Record), rec) // save has written it, or it is empty
	return rec
}

func (rec *Following) save(tx *fsm.Txn) { tx.SetFollowing(rec.Active, string(asJSON(rec))) }

func asJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // these types have texts and numbers only
	}
	return b
}

// The states of following.
const (
	StateConnecting = "connecting"
	StateLoading    = "loading"
	StateUp         = "following"
	StateHalted     = "halted"
	StateEnded      = "ended"
)

// State returns one of the states of following.
func (rec *Following) State() string {
	switch {
	case !rec.Active:
		return StateEnded
	case rec.Halted:
		return StateHalted
	case rec.Load != nil:
		return StateLoading
	case rec.Link.Up:
		return StateUp
	}
	return StateConnecting
}

// reportTTL is the time in milliseconds for which a report of the link stays valid.
const reportTTL = 3000

// AsOf marks the link as down if its last report has expired at the given time. The owner of the link cannot report a
// failure while the log is unavailable.
func (rec *Following) AsOf(now int64) *Following {
	if rec.Active && rec.Link.Up && now-rec.Link.At > reportTTL {
		rec.Link.Up = false
		rec.Link.Problem = fmt.Sprintf("node %d has not been heard for %d s: is there a leader, and free disk space?",
			rec.Node, (now-rec.Link.At)/1000)
	}
	return rec
}

// Latest returns the copy that is being loaded, or else the one that clients see.
func (rec *Following) Latest() *Copy { return cmp.Or(rec.Load, &rec.Copy) }

// Behind returns the replication lag in bytes as of the last poll of the source, or -1 if it is unknown.
func (rec *Following) Behind() int64 {
	if !rec.Link.Up || rec.Link.Mute {
		return -1
	}
	return max(rec.Link.Offset-rec.Copy.Offset(), 0)
}

// LagMS returns the age of the oldest command that the cluster lacks, or -1 if that is unknown.
func (rec *Following) LagMS() int64 {
	if behind := rec.Behind(); behind <= 0 {
		return behind
	}
	return rec.Link.LagMS
}

// Summary describes the progress of following in one line.
func (rec *Following) Summary() string {
	if len(rec.Copy.Masters) == 0 {
		return fmt.Sprintf("no copy of %s was complete: the keys are those from before", rec.Addr)
	}
	return fmt.Sprintf("followed %s up to offset %d, %d keys or commands left out",
		rec.Addr, rec.Copy.Offset(), rec.Copy.Lost)
}

// takeLoad replaces all keys by the copy that was loaded, unless the source seems to have lost its data. A source that
// restarts without its files comes back empty, often before anybody can cut over, and the cluster then has the only
// copy. In that case takeLoad halts following and returns false.
func (rec *Following) takeLoad(tx *fsm.Txn) bool {
	restarted := slices.ContainsFunc(rec.Copy.Masters, func(had Master) bool {
		id := cmp.Or(had.ID, had.FormerID)
		return id != "" && !slices.ContainsFunc(rec.Load.Masters, func(m Master) bool { return m.ID == id })
	})
	staged, present := tx.StagedKeys()
	if restarted && !rec.Asked && HasLostKeys(staged, present, len(rec.Load.Masters)) {
		rec.endTurn(tx, 0)
		rec.Halted, rec.Link = true, Link{
			HeardAt: rec.Link.HeardAt,
			Problem: fmt.Sprintf("the source has restarted with %d keys instead of %d, "+
				"so the cluster keeps its own: REPLICAOF NO ONE takes over with these, "+
				"REPLICAOF with the address replaces them", staged, present),
		}
		return false
	}
	tx.SwitchToStaged()
	rec.Copy = *rec.Load
	rec.Load = nil
	rec.Asked = false
	return true
}

// HasLostKeys reports whether the source's key count has dropped by more than half of one master's average share.
func HasLostKeys(has, had int64, masters int) bool { return has < had-had/int64(2*masters) }

// endTurn ends the current turn and discards any partially loaded copy.
func (rec *Following) endTurn(tx *fsm.Txn, next uint64) {
	tx.DropStaged()
	rec.Node = next
	rec.Load = nil
	rec.Turn++
	rec.Calls++
}

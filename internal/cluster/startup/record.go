package startup

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// allNodes takes the place of the node IDs for an entry on which the nodes have agreed.
const allNodes = 0

// Record holds the entries on which all nodes last agreed, whether or not commands have overridden them since. Its
// methods take values in the form of Values.Digests. The zero value is the record of a cluster that has none.
type Record struct {
	HasServer bool `json:"server,omitempty"`
	// Entries omits those that are absent. An entry on which the nodes have never agreed has the first state of each.
	Entries map[string]map[uint64]State `json:"entries"`
}

// FirstRecord returns the record that makes the given values of each node, and those of self, count as unedited. It
// ignores nodes that are not at the same stage of adding a Server's entries.
func FirstRecord(self uint64, own Values, others map[uint64]Values) Record {
	r := Record{HasServer: own.Has(Server), Entries: map[string]map[uint64]State{}}
	nodes := map[uint64]Values{self: own}
	maps.Copy(nodes, others)
	maps.DeleteFunc(nodes, func(_ uint64, v Values) bool { return v.Has(Server) != r.HasServer })
	for _, entry := range r.names(slices.Collect(maps.Values(nodes))...) {
		r.Settle(entry, own)
		states := map[uint64]State{}
		for id, v := range nodes {
			states[id] = v.State(entry)
			if states[id] != own.State(entry) {
				r.Entries[entry] = states
			}
		}
	}
	return r
}

// names returns the entries that occur in the record or in any of the values, in order.
func (r Record) names(all ...Values) []string {
	names := slices.Collect(maps.Keys(r.Entries))
	for _, v := range all {
		names = slices.AppendSeq(names, maps.Keys(v))
	}
	slices.Sort(names)
	return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return name == Server || name == ACLFile })
}

// Covers reports whether the record can tell edits in a node's values. If not, it is time for FirstRecord.
func (r Record) Covers(own Values) bool { return r.Entries != nil && (r.HasServer || !own.Has(Server)) }

// Unsettled returns the entries in which a node's values differ from the record, in order.
func (r Record) Unsettled(own Values) []string {
	if !r.Covers(own) {
		return nil
	}
	return slices.DeleteFunc(r.names(own), func(entry string) bool {
		state, states := own.State(entry), r.Entries[entry]
		mayFollow := state == absent && r.HasServer && !own.Has(Server)
		return state == unknown || mayFollow || len(states) <= 1 && states[allNodes] == state
	})
}

// IsEdit reports whether the members have come to agree on an unsettled entry by an edit, and not merely because those
// that disagreed from the start have left.
func (r Record) IsEdit(entry string, agreed Values, members []uint64) bool {
	wasSeen := false
	for id, state := range r.Entries[entry] {
		if state == agreed.State(entry) {
			wasSeen = true
		} else if slices.Contains(members, id) {
			return true
		}
	}
	return !wasSeen
}

// Settle records an entry on which all nodes agree.
func (r Record) Settle(entry string, agreed Values) {
	delete(r.Entries, entry)
	if agreed.Has(entry) {
		r.Entries[entry] = map[uint64]State{allNodes: agreed.State(entry)}
	}
}

// Encode returns the argument for Store.
func (r Record) Encode() []byte {
	text, _ := json.Marshal(r) // strings always have an encoding
	return text
}

// Stored is a Record as part of the replicated state. It is comparable, and cheap to copy and to hash.
type Stored struct {
	text string
	sum  uint64
}

// Store wraps an encoded record. No bytes mean no record.
func Store(encoded []byte) Stored {
	if len(encoded) == 0 {
		return Stored{}
	}
	return Stored{text: string(encoded), sum: xxhash.Sum64(encoded)}
}

// Encoded is the reverse of Store.
func (s Stored) Encoded() []byte { return []byte(s.text) }

// Sum returns a hash of the record, or 0 if there is none.
func (s Stored) Sum() uint64 { return s.sum }

// String keeps the digests of passwords out of messages that print the state.
func (Stored) String() string { return "(hidden)" }

// Record returns a copy of the record. One that cannot be decoded counts as none, and so is replaced.
func (s Stored) Record() (r Record) {
	if json.Unmarshal(s.Encoded(), &r) != nil {
		return Record{}
	}
	return r
}

// Package settings applies the nodes' startup configuration to the cluster-wide settings and to the users.
//
// Flags and files belong to one node, but these values affect all. If any node could apply its own, a single
// misconfigured node could make the whole cluster evict keys, and a restart would undo CONFIG SET and ACL SETUSER. An
// entry of the configuration therefore takes effect only if all nodes were started with it, and one of these holds:
//
//   - It is a setting that has never been set. This works at every cluster version.
//   - It was edited: it differs from the startup.Record in the replicated state.
//
// A cluster without a record, which is a new or an upgraded one, first records the values that it finds and applies
// none of them as edits. The first users are not stored here, but by the server.
//
// Each node checks its values at startup, whether or not it is the leader, so the last node of a rolling restart is the
// one that finds agreement:
//
//  1. It passes a read barrier, and compares its values with the settings and the record.
//  2. If any differ, it asks the other members for theirs, outside the log. A node that does not answer, because it is
//     down or runs an older release, has not agreed yet.
//  3. It logs one call that applies the agreed edits and replaces the record, unless the record has changed since the
//     first step. Each edit is thus applied once. One that is reverted before all nodes have it leaves no trace.
package settings

import (
	"encoding/json"
	"maps"
	"sync"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/system/await"
)

// Values are the entries of a node's configuration.
type Values = startup.Values

// message tells the other nodes the digests of its sender's values. With Ask, they answer with their own.
type message struct {
	Ask    bool   `json:"ask,omitempty"`
	Values Values `json:"values,omitempty"`
}

func (m message) encode() []byte {
	text, _ := json.Marshal(m) // strings always have an encoding
	return append([]byte{nodeinfo.MessageAboutSettings}, text...)
}

// Offer holds this node's startup values and those reported by other nodes. It is safe for concurrent use.
type Offer struct {
	added chan struct{} // signals that own has changed
	first Values

	mu      sync.Mutex
	own     Values
	digests Values // of own
	others  map[uint64]Values
}

// NewOffer returns the offer of a node with the given values.
func NewOffer(values Values) *Offer {
	o := &Offer{added: make(chan struct{}, 1), first: values, own: Values{}, others: map[uint64]Values{}}
	o.add(nil)
	return o
}

// Add adds the values of the node's server. Those given to NewOffer prevail, or each startup would be two edits.
func (o *Offer) Add(values Values) {
	all := Values{startup.Server: ""}
	maps.Copy(all, values)
	o.add(all)
}

func (o *Offer) add(values Values) {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.Copy(o.own, values)
	maps.Copy(o.own, o.first)
	o.digests = o.own.Digests()
	await.Notify(o.added)
}

// Heard handles the body of a nodeinfo.MessageAboutSettings. It returns the reply to send, or nil.
func (o *Offer) Heard(from uint64, body []byte) (answer []byte) {
	var m message
	if json.Unmarshal(body, &m) != nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.others[from] = m.Values
	if !m.Ask {
		return nil
	}
	return message{Values: o.digests}.encode()
}

func (o *Offer) values() Values {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.own)
}

// question returns the message that asks the other nodes for their values. It discards earlier answers, because their
// senders may have been restarted since.
func (o *Offer) question() []byte {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.others)
	return message{Ask: true, Values: o.digests}.encode()
}

// answers returns the values of the nodes that have answered since the last question.
func (o *Offer) answers() map[uint64]Values {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.others)
}

// Package settings initialises cluster-wide settings from the nodes' startup configuration.
//
// Flags belong to one node, but these settings affect all. If any node's flags could set them, a single misconfigured
// node could make the whole cluster evict keys, and a restart could undo a CONFIG SET. A configured value therefore
// only takes effect if the setting has never been set and all nodes were started with the same value.
//
// Each node checks this once per startup, whether or not it is the leader, so the last node of a rolling restart is the
// one that finds agreement. Nodes compare values outside the log, which works at every cluster version. A node that
// does not answer, because it is down or runs an older release, has not agreed yet.
package settings

import (
	"encoding/json"
	"maps"
	"sync"

	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/system/await"
)

// Values maps cluster-wide setting names to values, in CONFIG GET's format.
type Values map[string]string

// message tells the other nodes the values of its sender. With Ask, they answer with their own.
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

	mu     sync.Mutex
	own    Values
	others map[uint64]Values
}

// NewOffer returns the offer of a node with the given values.
func NewOffer(values Values) *Offer {
	o := &Offer{added: make(chan struct{}, 1), own: Values{}, others: map[uint64]Values{}}
	o.Add(values)
	return o
}

// Add adds values to those of this node.
func (o *Offer) Add(values Values) {
	if len(values) == 0 {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.Copy(o.own, values)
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
	return message{Values: o.own}.encode()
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
	return message{Ask: true, Values: o.own}.encode()
}

// answers returns the values of the nodes that have answered since the last question.
func (o *Offer) answers() map[uint64]Values {
	o.mu.Lock()
	defer o.mu.Unlock()
	return maps.Clone(o.others)
}

package router

import (
	"redoubt/internal/command"
	"redoubt/internal/redis/slots"
	"redoubt/internal/redis/unit"
	"redoubt/internal/shard"
)

// Call is a call that the server has admitted.
type Call struct {
	Spec *command.Spec
	Args [][]byte
	DB   int

	// These are only for Client.Run.
	Unit   unit.Mark
	Cached bool // the unit follows CLIENT CACHING YES, and is tracked although the mode is Uncached
}

// writes reports whether the call has side effects, and so is unsafe to retry.
func (c Call) writes() bool {
	return c.Spec.MayWrite(c.Args) || c.Spec.Flags&command.PubSub != 0 || c.Spec.Name == "FT.CURSOR READ"
}

// IsPublish reports whether the call publishes a plain message. Its scope is Anywhere, so that it can share a
// transaction with any keys. Routed without keys, it goes to the home shard.
func (c Call) IsPublish() bool { return c.Spec.Name == "PUBLISH" }

// name returns the name of the command that the call executes.
func (c Call) name() string {
	spec, _ := c.Spec.Unwrap(c.Args)
	return spec.Name
}

// Scope classifies which shards a call involves.
type Scope uint8

// The values of Scope.
const (
	Anywhere  Scope = iota // any shard can execute the call, so the node's own does
	BySlot                 // the keys are in one slot, which may be slots.Home
	CrossSlot              // the keys are in several slots
	AllShards              // see properties.merge
	ByCursor               // SCAN
	// AtHome is for a keyless ONCE, which must find its record when retried through another node.
	AtHome
)

// Scope returns the scope of the call, and its slot if that is BySlot.
func (c Call) Scope(p *slots.Placement) (Scope, uint16) {
	switch slot, keyed, same := c.Spec.CallPlace(p, c.DB, c.Args); {
	case !same:
		return CrossSlot, 0
	case keyed:
		return BySlot, slot
	case p != nil && c.staysAtHome(p):
		return BySlot, slots.Home
	case commands[c.name()].merge != nil:
		return AllShards, 0
	case c.Spec.Name == "SCAN":
		return ByCursor, 0
	case c.Spec.Wrapped != nil:
		return AtHome, 0
	}
	return Anywhere, 0
}

// staysAtHome reports whether a call without keys concerns only keys that are not spread.
func (c Call) staysAtHome(p *slots.Placement) bool {
	spec, args := c.Spec.Unwrap(c.Args)
	if place, walks, same := spec.WalkPlace(p, c.DB, args); walks {
		return same && place == slots.Home
	}
	return spec.Flags&command.RunsScript != 0 || spec.Category == command.CategorySearch || spec.Name == "SWAPDB" ||
		commands[spec.Name].atHome
}

// nowhere is the pseudo-slot of a call that no longer maps to one shard after a change of the placement rule.
const nowhere = slots.Home + 1

// place returns the slot of a call that had the scope BySlot, or nowhere. Each attempt asks again, because the
// placement may have changed.
func (c Call) place(v *shard.View) uint16 {
	if scope, slot := c.Scope(v.Map.Placement); scope == BySlot {
		return slot
	}
	if c.IsPublish() {
		return slots.Home
	}
	return nowhere
}

// IsMisrouted reports whether a call sent to this shard alone implies that the sender has a different placement rule.
func (c Call) IsMisrouted(p *slots.Placement) bool {
	scope, _ := c.Scope(p)
	return scope == CrossSlot || scope == ByCursor || scope == AllShards && commands[c.name()].exact
}

// scope returns the call's Scope under this node's current placement rule.
func (c *Client) scope(call Call) (Scope, uint16) { return call.Scope(c.view().Map.Placement) }

// Batch groups consecutive pipelined calls into one request to the local shard. If one call in a request finds that its
// slot has moved, the rest must not overtake it. The log only ensures that for writes, from gate.OrderedMessages on, so
// a call on a slot that is known to move is only followed by calls on the same slot.
type Batch struct {
	View *shard.View

	limited bool
	slot    uint16
}

// Add reports whether a call may follow the earlier ones. The first call always may.
func (b *Batch) Add(scope Scope, slot uint16) bool {
	if b.limited || scope != BySlot {
		return !b.limited || scope == BySlot && slot == b.slot
	}
	move := b.View.Map.Move
	b.limited = !b.View.Serves(slot) || move != nil && move.From == b.View.Self && move.Range.Has(slot)
	b.slot = slot
	return true
}

// IsHere reports whether a call is for the node's own shard alone.
func IsHere(view *shard.View, scope Scope, slot uint16) bool {
	return scope == Anywhere || scope == BySlot && view.Serves(slot)
}

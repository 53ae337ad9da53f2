package commands

// Properties control how the server dispatches a command. Client-visible attributes such as arity, flags and categories
// belong in its command.Spec.
type Properties uint32

// Plain is the absence of properties: the command is short, and runs on whichever node serves the client.
const Plain Properties = 0

const (
	// Slow marks a command that may take long. Earlier replies are sent first, and it is timed by itself.
	Slow Properties = 1 << iota
	// AboutNode marks a command about the node that the client has connected to. That node executes it, even while
	// another one serves the client.
	AboutNode
	// AboutData exempts a subcommand from the AboutNode of its container.
	AboutData
	// RelaysItself marks a command that is AboutNode only with some arguments. Its handler decides whether to call
	// Client.AskOrigin.
	RelaysItself
	// AboutAllNodes marks a command whose handler passes the call on to the other nodes.
	AboutAllNodes
	// ShowsNode marks a command that only inspects the node. It works while the node loads, even if the users are
	// not known to be current, because operators need it most while nothing else works.
	ShowsNode
	// Diagnoses marks a command that must answer on a stalled node. It never gets BUSY, and waits for the newest users
	// no longer than a login does. ShowsNode implies it.
	Diagnoses
	// Routed marks a command that may concern other shards.
	Routed
	// NeverQueued marks a command that is executed at once between MULTI and EXEC.
	NeverQueued
	// Subscribes marks a command that changes subscriptions. Adjacent calls are confirmed together.
	Subscribes
	// Publishes marks a command that publishes a message. Adjacent calls are confirmed together.
	Publishes
	// WhileSubscribed marks a command that a RESP2 subscriber may call. It could mistake replies to other commands
	// for messages.
	WhileSubscribed
	// ChangesUsers marks a command on the keyspace after which later calls have to be checked against new rules.
	ChangesUsers
	// AlsoOnSentinel marks a command common to databases and Sentinels, so it works on a Sentinel port.
	AlsoOnSentinel
	// OnlyOnSentinel marks a command that identifies its caller as a Sentinel client.
	OnlyOnSentinel
	// Probes is like AlsoOnSentinel, but marks the command that tools send first when they inspect a database.
	Probes
)

// Audience is the kind of clients that call a command.
type Audience uint8

// The audiences follow from AlsoOnSentinel, Probes and OnlyOnSentinel, in this order after ForData.
const (
	ForData Audience = iota
	ForBoth
	ForInfo
	ForSentinel
)

func (p Properties) audience() Audience {
	switch {
	case p&OnlyOnSentinel != 0:
		return ForSentinel
	case p&Probes != 0:
		return ForInfo
	case p&AlsoOnSentinel != 0:
		return ForBoth
	}
	return ForData
}

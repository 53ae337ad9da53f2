package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

const pubSubFlags = PubSub | NoScript | Loading | Stale

const (
	cutOff = "Waits for a leader, and closes the connection without a reply if there is none. The connection is " +
		"also closed when an acknowledged message may have been lost, " +
		"so that a subscriber never misses any without noticing."
)

var pubSubCommands = []Spec{
	pubSubSpec("PSUBSCRIBE", -2, "2.0.0", "Subscribes the connection to the channels that match patterns.", cutOff).
		withSyntax("pattern..."),
	pubSubSpec("PUNSUBSCRIBE", -1, "2.0.0", "Ends subscriptions to patterns, or all of them.", "").withSyntax(
		"[pattern...]"),
	pubSubSpec("SUBSCRIBE", -2, "2.0.0", "Subscribes the connection to channels.", cutOff).withSyntax("channel..."),
	pubSubSpec("UNSUBSCRIBE", -1, "2.0.0", "Ends subscriptions to channels, or all of them.", "").withSyntax(
		"[channel...]"),
	shardSpec(pubSubSpec("SSUBSCRIBE", -2, "7.0.0", "Subscribes the connection to shard channels.", cutOff)).
		withSyntax("shardchannel..."),
	shardSpec(pubSubSpec("SUNSUBSCRIBE", -1, "7.0.0", "Ends subscriptions to shard channels, or all of them.", "")).
		withSyntax("[shardchannel...]"),

	{
		Name:       "PUBLISH",
		Arity:      3,
		Syntax:     "channel message",
		Flags:      PubSub | Loading | Stale | Fast,
		Category:   CategoryPubSub,
		Since:      "2.0.0",
		Complexity: "O(N+M), N subscribers of the channel, M patterns",
		Summary:    "Sends a message to the subscribers of a channel.",
	},
	{
		Name:       "SPUBLISH",
		Arity:      3,
		Syntax:     "shardchannel message",
		Flags:      PubSub | Loading | Stale | Fast,
		Category:   CategoryPubSub,
		Since:      "7.0.0",
		Keys:       oneKey(NotKey),
		Complexity: "O(N), N subscribers of the channel",
		Summary:    "Sends a message to the subscribers of a shard channel.",
	},
	{
		Name:       "PUBSUB",
		Arity:      -2,
		Category:   CategoryPubSub,
		Since:      "2.8.0",
		Complexity: "as the subcommand",
		Summary:    "Looks at subscriptions.",
		Help: []string{
			"CHANNELS [<pattern>]",
			"    Return the currently active channels matching a <pattern> (default: '*').",
			"NUMPAT",
			"    Return number of subscriptions to patterns.",
			"NUMSUB [<channel> ...]",
			"    Return the number of subscribers for the specified channels, excluding",
			"    pattern subscriptions(default: no channels).",
			"SHARDCHANNELS [<pattern>]",
			"    Return the currently active shard level channels matching a <pattern> (default: '*').",
			"SHARDNUMSUB [<shardchannel> ...]",
			"    Return the number of subscribers for the specified shard level channel(s)",
		},
		Sub: []Spec{
			pubSubLook("CHANNELS", -2, "2.8.0", "Lists the channels that have subscribers.").withSyntax("[pattern]"),
			helpSpec("PUBSUB", CategoryPubSub, "6.2.0"),
			pubSubLook("NUMPAT", 2, "2.8.0", "Counts the patterns that have subscribers."),
			pubSubLook("NUMSUB", -2, "2.8.0", "Counts the subscribers of channels.").withSyntax("[channel...]"),
			pubSubLook("SHARDCHANNELS", -2, "7.0.0", "Lists the shard channels that have subscribers.").withSyntax(
				"[pattern]"),
			pubSubLook("SHARDNUMSUB", -2, "7.0.0", "Counts the subscribers of shard channels.").withSyntax(
				"[shardchannel...]"),
		},
	},
	{
		Name:     publishName,
		Arity:    4,
		Flags:    Write | Internal | WhileFollowing,
		Version:  gate.AcknowledgedMessages,
		Category: CategoryServer,
		Since:    "0.9.0",
		Summary:  "Publishes a message through the log.",
		Run:      cmdNodePublish,
	},
	{
		Name:     "NODE|SERVES",
		Arity:    2,
		Flags:    ReadOnly | Internal | PubSub,
		Category: CategoryServer,
		Since:    "0.9.0",
		Keys:     oneKey(NotKey),
		Summary:  "Checks that the shard serves the slot of a shard channel.",
		Run:      func(*fsm.Txn, [][]byte) resp.Reply { return resp.OK }, // checkOwnership does the check
	},
}

// ServesCall returns a read whose reply is Moved unless the shard serves the slot of a shard channel.
func ServesCall(channel []byte) fsm.Call {
	return fsm.Call{Read: true, Args: [][]byte{[]byte("NODE|SERVES"), channel}}
}

const publishName = "NODE|PUBLISH"

// PublishCall returns the call that publishes a message through the log. Its reply is OK.
func PublishCall(m fsm.Message) fsm.Call {
	kind := "CHANNEL"
	if m.Shard {
		kind = "SHARD"
	}
	return fsm.Call{Args: [][]byte{[]byte(publishName), []byte(kind), m.Channel, m.Text}}
}

func cmdNodePublish(tx *fsm.Txn, args [][]byte) resp.Reply {
	channel, text := args[2], args[3]
	if string(args[1]) == "SHARD" {
		tx.PublishShard(channel, text)
	} else {
		tx.Publish(channel, text)
	}
	return resp.OK
}

func pubSubSpec(name string, arity int, since, summary, differs string) Spec {
	return Spec{
		Name:       name,
		Arity:      arity,
		Flags:      pubSubFlags,
		Category:   CategoryPubSub,
		Since:      since,
		Complexity: "O(N), N channels",
		Summary:    summary,
		Differs:    differs,
	}
}

func shardSpec(s Spec) Spec {
	s.Keys = allKeys(NotKey, 1)
	return s
}

func pubSubLook(name string, arity int, since, summary string) Spec {
	return Spec{
		Name:       "PUBSUB " + name,
		Arity:      arity,
		Flags:      PubSub | Loading | Stale,
		Category:   CategoryPubSub,
		Since:      since,
		Complexity: "O(N), N channels",
		Summary:    summary,
	}
}

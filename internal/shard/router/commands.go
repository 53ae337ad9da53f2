package router

import (
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// properties describes how a command is routed. The zero value sends it to the single slot of its keys.
type properties struct {
	// merge is set for commands that run on all shards, and combines their replies.
	merge func(v *shard.View, answers []answer) resp.Reply
	// exact retries such a command until every slot was covered by exactly one shard.
	exact bool
	// forClusterClients also fans the command out for Cluster clients, which treat it as keyless.
	forClusterClients bool
	// oneShardSuffices allows the command in a transaction, which runs on only one shard. With shard.Map.HomeCatalog it
	// also skips shards that are down, since they fetch missing scripts on demand.
	oneShardSuffices bool
	// atHome runs the command only on the home shard, for all clients, once shard.Map.HomeCatalog is set.
	atHome bool

	// join is set for commands that can be split by slot, and combines the replies to the parts.
	join func(parts []*part, keys int) resp.Reply
	// keyWords is the number of arguments for each key of such a call.
	keyWords int
	// counted is set if a key count precedes the keys and options follow them.
	counted bool
	// separable marks further commands that split-keys allows in a split transaction. Cache libraries such as Django's
	// use them to write many keys, with MULTI serving only as a pipeline.
	separable bool
}

var countsKeys = properties{
	join:     sumReplies,
	keyWords: 1,
}

var changesLibraries = properties{
	merge:  first,
	atHome: true,
}

var commands = map[string]properties{
	"DBSIZE": {
		merge: sum,
		exact: true,
	},
	"KEYS": {
		merge: concat,
		exact: true,
	},
	"RANDOMKEY": {
		merge: anyKey,
		exact: true,
	},
	"FLUSHALL": {
		merge: first,
		exact: true,
	},
	"FLUSHDB": {
		merge: first,
		exact: true,
	},

	"SESSION OPEN": {
		merge:             highest,
		exact:             true,
		forClusterClients: true,
		atHome:            true,
	},
	"SESSION CLOSE": {
		merge:             highest,
		exact:             true,
		forClusterClients: true,
		atHome:            true,
	},
	"SESSION COUNT": {
		merge:            highest,
		oneShardSuffices: true,
		atHome:           true,
	},
	"SESSION INFO": {
		merge:             latestSession,
		forClusterClients: true,
		atHome:            true,
	},

	"SCRIPT LOAD": {
		merge:            first,
		oneShardSuffices: true,
	},
	"SCRIPT EXISTS": {
		merge:            scriptsExist,
		oneShardSuffices: true,
	},
	"SCRIPT SHOW": {
		merge:            first,
		oneShardSuffices: true,
	},
	"SCRIPT FLUSH":     {merge: first},
	"FUNCTION LOAD":    changesLibraries,
	"FUNCTION DELETE":  changesLibraries,
	"FUNCTION FLUSH":   changesLibraries,
	"FUNCTION RESTORE": changesLibraries,

	"MGET": {
		join:     mergeValues,
		keyWords: 1,
	},
	"MSET": {
		join:     firstReply,
		keyWords: 2,
	},
	"MSETEX": {
		join:     firstReply,
		keyWords: 2,
		counted:  true,
	},
	"DEL":    countsKeys,
	"UNLINK": countsKeys,
	"EXISTS": countsKeys,
	"TOUCH":  countsKeys,

	"SET":     {separable: true},
	"SETEX":   {separable: true},
	"PSETEX":  {separable: true},
	"EXPIRE":  {separable: true},
	"PEXPIRE": {separable: true},
}

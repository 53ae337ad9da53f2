package router

import (
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// properties says how the router executes a command. With the zero value, a call goes to the one slot of its keys.
type properties struct {
	// merge is set if all shards execute the call, and makes one reply of theirs.
	merge func(v *shard.View, answers []answer) resp.Reply
	// exact means that such a call is repeated until each slot was in exactly one shard while that shard executed it.
	exact bool
	// forClusterClients means that it goes to all shards for Cluster clients too, which take it for a call without
	// keys.
	forClusterClients bool
	// oneShardSuffices means that it may be part of a transaction, which only one shard executes. With
	// shard.Map.HomeCatalog it also passes over shards that are down, since shards fetch the scripts that they lack.
	oneShardSuffices bool
	// atHome means that only the home executes it once shard.Map.HomeCatalog is set, for all kinds of clients.
	atHome bool

	// join is set if splitting divides the call by slot, and makes one reply of those to the parts.
	join func(parts []*part, keys int) resp.Reply
	// keyWords is the number of arguments for each key of such a call.
	keyWords int
	// counted means that the number of keys precedes them, and that options follow them.
	counted bool
	// separable marks the other commands with which split-keys still divides a transaction. Cache libraries, such as
	// those of Django, write many keys with them, and use a transaction only as a pipeline.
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

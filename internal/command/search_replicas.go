package command

import (
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search/index"
)

// Indexes are not keys, so index commands emit their own effects for Redis replicas. They use Redis's idempotent
// replication forms, which succeed whether or not the index or alias already exists.

const searchIndexes = "search indexes"

// replicateSearch sends a command, unless replicas lack the search module.
func replicateSearch(tx *fsm.Txn, name string, words ...string) {
	to := tx.Replicas()
	if to == nil || tx.Lacks(replication.RedisModules) {
		return
	}
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = []byte(word)
	}
	to.Add(name, args...)
}

// replicatedAs wraps run so that successful calls are sent to Redis replicas under the given command name.
func replicatedAs(name string, run func(*fsm.Txn, [][]byte) resp.Reply) func(*fsm.Txn, [][]byte) resp.Reply {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply {
		if tx.Lacks(replication.RedisModules) {
			return tx.CannotHold(searchIndexes)
		}
		reply := run(tx, args)
		if !reply.IsError() {
			tx.Replicas().Add(name, args[1:]...)
		}
		return reply
	}
}

// ReplicateIndexesCall returns the call that has to follow the position of each full sync.
func ReplicateIndexesCall() fsm.Call { return fsm.Call{Args: [][]byte{[]byte("NODE|SENDINDEXES")}} }

func cmdReplicateIndexes(tx *fsm.Txn, _ [][]byte) resp.Reply {
	tx.Replication().EndSelecting()
	db := fsm.IndexesOf(tx)
	for _, d := range index.All(db) {
		arguments := d.WithoutSkipScan(d.Arguments()) // the replica has its keys before it gets the index
		if tx.Version() < gate.FaithfulEffects {
			arguments = slices.DeleteFunc(arguments, func(word string) bool {
				return strings.EqualFold(word, "SKIPINITIALSCAN")
			})
		}
		replicateSearch(tx, "FT._CREATEIFNX", append([]string{d.Name}, arguments...)...)
		for _, alias := range d.Aliases {
			replicateSearch(tx, "FT.ALIASUPDATE", alias, d.Name)
		}
		for term, groups := range index.Open(db, d).Synonyms() {
			for _, group := range groups {
				replicateSearch(tx, "FT.SYNUPDATE", d.Name, group, "SKIPINITIALSCAN", term)
			}
		}
	}
	return resp.OK
}

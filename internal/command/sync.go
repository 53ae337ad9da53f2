package command

// syncCommands are those with which replicas of Redis, and redis-cli --rdb, ask for all data.
var syncCommands = []Spec{
	{Name: "SYNC", Arity: 1, Flags: syncFlags, Category: CategoryServer, Since: "1.0.0", Version: 2, Complexity: "O(N), N bytes of all data",
		Summary: "Sends all data as an RDB file, for `redis-cli --rdb`.",
		Differs: "No writes follow the file, so Redis can't be a replica of a node."},
	{Name: "PSYNC", Arity: -3, Flags: syncFlags, Category: CategoryServer, Since: "2.8.0", Version: 2, Complexity: "O(1)",
		Summary: "Is refused: nodes replicate by Raft."},
	{Name: "REPLCONF", Arity: -1, Flags: Admin | NoScript | Loading | Stale | AllowBusy, Category: CategoryServer, Since: "3.0.0", Version: 2,
		Complexity: "O(1)", Summary: "Says what the following SYNC is to send."},
}

const syncFlags = Admin | NoScript | NoAsyncLoading | NoMulti

// Package command defines the command table and implements the commands that operate on the keyspace.
//
// Each command is declared once, as a Spec. Dispatch, ACL checks, COMMAND and docs/reference/commands.md all derive
// from it. A keyspace command also has a Run function, which takes a transaction and arguments and returns a reply. The
// package is independent of connections, the Raft log and the storage engine. Throughout, a "call" is one invocation of
// a command, and a "logged call" is one that goes through the log and is executed by every node.
//
// # Determinism
//
// The log replicates calls, not their effects, so every node must compute the same state and the same reply from a
// logged call. A Run function may therefore depend only on its transaction and arguments:
//
//   - Take time and randomness from the transaction (tx.Now, tx.Rand). Never depend on map iteration order.
//   - Read node-local information through tx.Node, which is nil for logged calls.
//   - Validate before writing. A call that returns an error must not have changed anything.
//   - Do not modify a row returned by the transaction, or the bytes of its value.
//   - Do not handle I/O errors. The transaction records them and returns zero values, and the node then stops.
//
// Work is limited by a deterministic cost rather than by elapsed time. Data types charge for their own work, and a Run
// function must charge for any additional loops or allocations. test/suites/bounds catches missing charges, as well as
// work that grows with data the call neither returns nor changes. lookupString assembles chunked strings, so a string
// command needs a separate code path only if it operates on part of a long string (long_string.go).
//
// # Cluster versions
//
// During a rolling upgrade, old and new builds apply the same log (docs/internals/design/versions.md). Spec.Version is
// the cluster version that introduced a command, or 0 for the first release. Until the cluster reaches that version,
// the command is rejected for clients and is invisible to scripts, ACL rules, ONCE and COMMAND: there is one table per
// version, and Table.Exec selects the one that matches the replicated state. New node-internal commands take the prefix
// NODE| so that they cannot collide with custom commands (custom.go).
//
// Changing the effect, reply or cost of an existing command also requires a gate, which Run compares with tx.Version.
// This applies even to fixing a panic. A call that panics is rolled back and returns an error, and log replay must
// reproduce that result, so the function has to keep panicking below the gate.
//
// # Adding a command
//
// A command on an existing data type takes the following steps. For example, to add HINCRBYMAX:
//
//  1. internal/cluster/gate/gate.go: add a gate with the value Next. Older builds cannot execute the command, so it is
//     rejected until the whole cluster is upgraded. Read-only commands also need a gate, because scripts can call them.
//  2. hash.go: add the Spec to the list at the top of the file, and the Run function below it.
//  3. hash_test.go (create it if necessary): list the expected replies in RESP3. A score, for example, is ",1.5".
//  4. docs/reference/commands.md: run "make generate".
//  5. CHANGELOG.md: add a line to the unreleased section.
//
// The Spec, function and test look like this:
//
//	{
//		Name:       "HINCRBYMAX",
//		Arity:      5,
//		Syntax:     "key field increment max:integer",
//		Flags:      Write | DenyOOM | Fast,
//		Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
//		Elements:   elementArgs{first: 2},
//		Category:   CategoryHash,
//		Origin:     RedoubtOnly,
//		Since:      sinceNextRelease,
//		Version:    gate.HIncrByMax,
//		Complexity: "O(log N), N fields",
//		Summary:    "Increments a field of a hash, but not beyond a maximum.",
//		Run:        cmdHIncrByMax,
//	},
//
//	func cmdHIncrByMax(tx *fsm.Txn, args [][]byte) resp.Reply {
//		... // parse with parseInt, and return errNotInteger
//		h, bad := lookupHash(tx, args[1])
//		if bad.IsError() {
//			return bad
//		}
//		... // check everything before the first write
//		h.Update(args[2], resp.Decimal(sum))
//		h.Save()
//		tx.Notify(fsm.EventHash, "hincrby", args[1])
//		return resp.NewInt(sum)
//	}
//
//	func TestHIncrByMax(t *testing.T) {
//		newMachine(t).expect("HINCRBYMAX h f 7 5", ":5", "HGET h f", "$1\r\n5")
//	}
//
// Helpers return failures as a resp.Reply, conventionally named bad, which is the zero Reply on success.
//
// Flags must include Write or ReadOnly. Add DenyOOM if the command can grow the data set, and KeyMisses if a write
// should report missing keys the way a read does. syntax.go documents Syntax, and keyspec.go documents Keys. The
// optional Elements field identifies arguments whose pages are worth prefetching (prefetch.go). Argument parsers are in
// args.go, common errors in errors.go, and the Run adapters onKey and variant in adapters.go.
//
// These tests pick up the new command automatically by generating calls from its Syntax:
//
//	go test ./internal/command                            arity, keys and options agree with Syntax
//	go test ./test/suites/compat -run TestReplicasAgree          replicas reach the same state
//	go test ./test/suites/bounds -run TestBounds/HINCRBYMAX  memory and work stay within the limits and charged cost
//	go test -tags e2e ./test/suites/bounds -run TestGrowth   work grows only with what the call returns or changes
//
// If the work legitimately grows with something else, add an exception and its reason to
// test/suites/bounds/growths_test.go. HINCRBYMAX needs one, because a field lookup slows down as neighbouring fields
// grow. TestGrowth also fails if a small change sends a whole collection to Redis replicas, which is correct but
// wasteful. To avoid that, list HINCRBYMAX next to HINCRBY in effects.go. Hashes and streams report their changed
// elements themselves. A command on another type must also report all of its changes to a key through Encoder.For,
// as SPOP does, or the key is still sent in full.
//
// If the command exists in Redis, copy its flags, keys, ACL categories and tips from COMMAND INFO and COMMAND DOCS, set
// Origin and Since, and describe any difference in Differs. If it exists in Redis 7.2, recorded replies replace step 3:
// add calls to test/suites/compat/testdata/hash.txt and a template to testdata/random/hash.txt, then run
//
//	go test ./test/suites/compat -record -redis PATH
//
// # Adding an option
//
// An old node would reject a new option as a syntax error while a new node performed the write, so options need gates
// too. Return the gate from Spec.VersionOf for calls that use the option, parse the option in the Run function
// (option.go for SET), extend Syntax, and follow steps 3 to 5. Update Spec.KeysOf if the option changes how keys are
// used.
//
// Below the gate, scripts get a syntax error before Run is called. If an old node would first look up keys or report a
// different error, set Spec.gatesOptions and check tx.Version in the parser instead.
//
// # Special cases
//
//   - A write command may be run speculatively as a read, up to its first mutation. See fsm.Txn.TryWrite.
//   - A blocking command sets Wait to describe what it waits for. See block.go.
//   - A command that builds a value from the full contents of other keys sets BuildsLargeValue. It also sets
//     BytesNeeded if some calls read only part of their inputs.
//   - A connection or node command has a Spec without Run in connection.go or node.go, and a handler in the server;
//     follow the checklist in server/internal/commands/doc.go. If it takes channel arguments, add it to channelsOf
//     (acl.go).
//   - Commands for a new data type go in their own file and are registered in newVersionTable. Follow the checklist in
//     internal/datatype/doc.go.
//
// # Files
//
// Start with spec.go (the Spec), table.go (lookup and execution) and admit.go (validation of client calls). Each data
// type's commands are in files named after the type. The other main files are:
//
//	key.go           DEL, RENAME, COPY and other generic commands; also expire.go, scan.go and sort.go
//	compare.go       DIGEST, DELEX, VERSION and conditional SET
//	once.go          ONCE and SESSION
//	eval.go          EVAL and SCRIPT
//	scripts.go       the compiled script cache
//	script_host.go   redis.call; script_time.go and script_pubsub.go make TIME and pub/sub deterministic
//	acl.go           ACL and permission checks; acl_compile.go compiles stored users
//	custom.go        custom commands registered by an embedding application
//	notify.go        keyspace notifications
//	settings.go      cluster-wide CONFIG settings
//	command_info.go  COMMAND
//	inspect.go       Specs for MONITOR, SLOWLOG, COMMANDLOG and LATENCY (see server/internal/commands)
//	follow.go        Specs for following a Redis server (see package following)
//	shard_log.go     Specs for slot moves (see internal/shard)
//
// Node errors such as ErrNoLeader are defined in internal/cluster/nodeinfo.
package command

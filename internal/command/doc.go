// Package command implements the commands of Redis. A table has a Spec for each command, which the dispatcher, COMMAND
// and docs/COMMANDS.md read. Each command that works on the keyspace has a function. The package knows nothing of
// connections, the log or storage engines.
//
// # Adding a command
//
// A command on an existing type touches five files. The example adds HINCRBYMAX.
//
//  1. internal/cluster/gate/gate.go: add a gate with the value Next. Nodes of older builds can't execute the command,
//     so it is refused until the whole cluster has been upgraded. Commands that only read need a gate, too: scripts can
//     call them.
//  2. The file of the type, here hash.go: add the Spec to the list at the top, and the function below it.
//  3. The test file of the type, here hash_test.go (create it if there is none): write down the replies, in RESP3.
//     A score, for example, is ",1.5".
//  4. docs/COMMANDS.md: run "make generate".
//  5. CHANGELOG.md: add a line to the section of the unreleased version.
//
// The Spec, the function and the test:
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
//		h.Update(args[2], formatInt(sum))
//		h.Save()
//		tx.Notify(fsm.EventHash, "hincrby", args[1])
//		return resp.NewInt(sum)
//	}
//
//	func TestHIncrByMax(t *testing.T) {
//		newMachine(t).expect("HINCRBYMAX h f 7 5", ":5", "HGET h f", "$1\r\n5")
//	}
//
// Flags has Write or ReadOnly, DenyOOM if the command can make the data grow, and KeyMisses if a write should report
// missing keys as a read does. syntax.go explains the notation of Syntax, and keyspec.go that of Keys. args.go has the
// parsers of arguments, errors.go the common errors, and shared.go the adapters onKey and variant, which some Specs use
// for Run. Elements is optional, and says which arguments name elements whose pages are worth prefetching: see
// prefetch.go.
//
// These tests generate calls of the new command from Syntax:
//
//	go test ./internal/command                            arity, keys and options agree with Syntax
//	go test ./test/compat -run TestReplicasAgree          replicas reach the same state
//	go test ./test/e2e/bounds -run TestBounds/HINCRBYMAX  memory and work stay within the bounds and the cost
//	go test -tags e2e ./test/e2e/bounds -run TestGrowth   work grows only with what the call returns or changes
//
// If the work grows with more, TestGrowth fails until a sixth file, test/e2e/bounds/growths_test.go, names the command
// beside the reason. HINCRBYMAX needs that entry, since the lookup of a field grows with the size of its neighbours.
// TestGrowth also fails if Redis replicas get a whole collection for a small change. That is correct but wasteful, so
// HINCRBYMAX joins HINCRBY in effects.go.
//
// If Redis has the command, copy flags, keys, ACL categories and tips from its COMMAND INFO and COMMAND DOCS, set
// Origin and Since, and explain any difference in Differs. If Redis 7.2 has it, step 3 is replaced by recorded replies:
// add calls to test/compat/testdata/hash.txt and a template to testdata/random/hash.txt, and run go test ./test/compat
// -record -redis PATH.
//
// # What the function of a command may do
//
// Every node executes the logged calls, and must reach the same state and the same reply. A function therefore depends
// on its transaction and its arguments alone:
//
//   - Time and random numbers come from the transaction (tx.Now, tx.Rand). Output never depends on the order of a map.
//   - Facts that only this node knows come from tx.Node, which is nil if all nodes execute the call.
//   - The function validates first and then writes: a call that is answered with an error has changed nothing.
//   - It does not modify a row that the transaction has returned, nor the bytes of its value.
//   - It ignores I/O errors. The transaction records them and returns zero values, and the node stops.
//
// The data types charge the cost of their own work. A function that loops or allocates beyond that charges the rest
// itself; test/e2e/bounds fails if it does not, or if the work of a call grows with data that the call neither returns
// nor changes. lookupString returns any string as a whole, so a command on strings needs a second path only if it has
// to work on a part of a long string (long_string.go).
//
// # Cluster versions
//
// During an upgrade, old and new builds execute the same log (docs/adr/0013-versions.md). Spec.Version is the cluster
// version that introduced a command; 0 stands for the first release. Until the cluster has reached that version,
// clients are refused, and scripts, ACL rules, ONCE and COMMAND do not find the command: there is a table for each
// version, and Table.Exec picks the one of the state. A new call that only nodes make has a name that begins with
// NODE|: see shadow.go.
//
// A change to the effect, the reply or the cost of an existing command needs a gate, too, which its function compares
// with tx.Version. That includes the repair of a panic. A panic is undone and answered with an error, and a node that
// replays its log must reach the same result, so the function continues to panic before that version.
//
// # Adding an option
//
// An old node would answer a new option with a syntax error where a new node writes. So the option needs a gate, which
// Spec.VersionOf returns for calls that use the option. Parse the option in the command's function (option.go has those
// of SET), extend Syntax, and follow steps 3 to 5. If the option changes how keys are used, update Spec.KeysOf. Below
// the version of the gate, a script gets a syntax error at once. If an old node would look up keys or find other errors
// first, set Spec.gatesOptions, and let the parser compare tx.Version.
//
// # Other kinds of commands
//
//   - A command that writes may also run within a read, up to its first change: see fsm.Txn.TryWrite. It must not
//     modify the bytes of a row that it has looked up.
//   - A command that blocks has a Wait, which says what it waits for: see block.go.
//   - A command that builds a value from whole other keys sets BuildsLargeValue, and BytesNeeded if a call may read
//     only a part of them.
//   - A command of the connection or the node has a Spec without Run in connection.go or node.go, and a handler:
//     server/internal/commands/doc.go has the checklist. If its arguments are channels, it also
//     needs an entry in channelsOf (acl.go).
//   - The commands of a new data type have a file of their own, and a place in the list of newVersionTable.
//     internal/datatype/doc.go has the checklist for the type itself.
//
// # Where to find what
//
// spec.go describes one command, table.go holds all of them, and admit.go checks the calls of clients. Each type has
// a file of its name. The other commands are in:
//
//	key.go              DEL, RENAME, COPY and other commands for keys of any type; expire.go, scan.go,
//	                    cluster_scan.go, sort.go
//	compare.go          DIGEST, DELEX, VERSION, and the conditions of SET; once.go has ONCE and SESSION
//	eval.go             EVAL and SCRIPT; scripts.go has the compiled scripts, script_host.go what they may call,
//	                    script_time.go their TIME, and script_pubsub.go their PUBLISH and PUBSUB
//	acl.go              ACL and the checks of permissions; acl_compile.go compiles the stored users
//	custom.go           commands of the embedding program
//	notify.go           keyspace notifications
//	settings.go         what CONFIG SET stores in the state
//	command_info.go     COMMAND
//	inspect.go          MONITOR, SLOWLOG, COMMANDLOG, LATENCY, whose code is in server/internal/commands
//	follow.go           the Specs of the calls that follow a Redis server, whose code is in package following
//	shard_log.go        the Specs of the calls that move slots, whose code is in internal/shard
//
// What does not depend on the table is in other packages:
//
//	internal/cluster/nodeinfo      the errors of a node, such as ErrNoLeader, and broadcasts between nodes
//	internal/numeric/geo           geohashes and distances
//	internal/datatype/hyperloglog  the registers of a HyperLogLog
package command

// Package script is a deterministic Lua 5.1 interpreter for EVAL and FUNCTION. Its libraries, type conversions and
// error messages match Redis 7.2.
//
// Every node executes a logged script independently, so all of them must reach the same result, even when the script
// exceeds a limit. A run therefore depends only on its source, keys, arguments, seed and the replies from its Host.
// Limits count instructions and reachable Lua values instead of elapsed time and heap size, and tables reproduce Lua
// 5.1's layout so that iteration order is fixed. The package is independent of the command table and the log;
// redis.call goes through the Host. docs/internals/design/execution.md#scripts explains why no existing interpreter is
// used.
//
// There is no bytecode. Source is parsed into a syntax tree, and each node is compiled to a Go closure.
//
//	lex.go, parse*.go, ast.go    lexer, parser and syntax tree
//	compile*.go                  compilation to closures
//	program.go, library.go       entry points for EVAL scripts and function libraries
//	run.go                       execution state and function calls
//	value.go, table.go, meta.go  values, tables and metatables
//	memory.go, pool.go           memory accounting and reuse
//	redis.go, convert.go         the redis library and reply conversion
//	lib_*.go                     the other libraries
package script

import "redoubt/internal/redis/resp"

// Host is the server as a script sees it.
type Host interface {
	// Call executes a command. An error reply is raised by redis.call and returned by redis.pcall. cost is measured in
	// instructions and excludes converting the arguments and reply.
	Call(args [][]byte) (reply resp.Reply, cost int64)
	// Allowed reports whether the user of the script may run a command, and whether the command exists.
	Allowed(args [][]byte) (allowed, known bool)
	// Log writes a message of redis.log. The level is LogDebug or higher.
	Log(level int, text string)
	// SetRESP sets the protocol version for the replies of further commands.
	SetRESP(version int)
}

// Levels of Host.Log.
const (
	LogDebug = iota
	LogVerbose
	LogNotice
	LogWarning
)

// Flags are declared by a script in its first line, or for a function when it is registered.
type Flags uint

// The flags of Redis 7.2. Compat is the mode of an EVAL script that does not begin with "#!lua".
const (
	NoWrites Flags = 1 << iota
	AllowOOM
	AllowStale
	NoCluster
	Compat
	AllowCrossSlotKeys
)

var flagNames = []struct {
	name string
	flag Flags
}{
	{"no-writes", NoWrites}, {"allow-oom", AllowOOM}, {"allow-stale", AllowStale},
	{"no-cluster", NoCluster}, {"allow-cross-slot-keys", AllowCrossSlotKeys},
}

// Names returns the names of the flags as Redis prints them.
func (f Flags) Names() (names []string) {
	for _, each := range flagNames {
		if f&each.flag != 0 {
			names = append(names, each.name)
		}
	}
	return names
}

// Limits bound a run. They must be the same on all nodes. Zero stands for the default.
type Limits struct {
	// Instructions is the run's instruction budget. String and table operations are charged by size.
	Instructions int64
	// StringBytes is the length of the longest string.
	StringBytes int64
	// Memory limits the script's live data, in bytes. 0 means no limit.
	Memory int64
	// CountsReply applies Memory to the reply too.
	CountsReply bool
}

// The defaults of Limits.
const (
	DefaultInstructions = 100_000_000
	DefaultStringBytes  = 64 << 20
)

// Options are the options of one run.
type Options struct {
	Limits Limits
	// Name is printed in errors: the SHA-1 of a script, or the name of a function.
	Name string
	// Seed seeds math.random, which uses 32 bits of it.
	Seed uint64
	// Stop, if non-nil, is called periodically and before a large allocation, whose size it receives as more. Returning
	// an error aborts the script, which cannot catch it.
	Stop func(more int64) error
	// Large is called when the script reaches Limits.Memory, after which it continues without that limit. If it is nil,
	// the script ends there.
	Large func()
	// CountLoading charges each call of a function for the instructions that loading its library took.
	CountLoading bool
	// WrapInts converts a number to an int by taking its lowest 32 bits, as C does by way of a long. Without it, every
	// number that does not fit becomes the smallest int.
	WrapInts bool
	// ValkeyNames adds the global server, and constants such as SERVER_NAME.
	ValkeyNames bool
	// Used, if non-nil, receives the instructions consumed so far, including command costs. It is updated before each
	// command and when the run ends.
	Used *int64
	// DropsReply, if non-nil, is set before each command to whether the script discards the result.
	DropsReply *bool
	// ReplyProtocol is the RESP version in which the elements of the reply may be encoded, or 0: see resp.Builder.
	ReplyProtocol int
}

// ErrKilled is the error that Stop returns after SCRIPT KILL and FUNCTION KILL.
var ErrKilled error = redisError("ERR Script killed by user with SCRIPT KILL...")

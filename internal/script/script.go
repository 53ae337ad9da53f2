// Package script runs Lua 5.1 for EVAL and FUNCTION as Redis 7.2 does, with the same libraries, conversions
// and error texts. It knows nothing of commands or of the log: calls of a script go to a Host. The result of
// a run depends only on its program, keys, arguments, seed and the replies of the Host, so that it is the
// same on all nodes, and a run ends within its Limits.
//
// A script is parsed to a syntax tree (lex.go, parse.go), which is compiled to Go functions (compile.go).
// run.go has the state of a run and calls functions. The files lib_*.go have the libraries. See
// docs/adr/0017-scripts.md for why this is not a library of others.
package script

import "redoubt/internal/redis/resp"

// Host is the server as a script sees it.
type Host interface {
	// Call runs a command. redis.call raises an error reply, redis.pcall returns it. cost is the price of the
	// call in instructions, without that of arguments and reply.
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
	// Instructions is the budget of a run. Work on strings and tables costs more, the larger they are.
	Instructions int64
	// StringBytes is the length of the longest string.
	StringBytes int64
	// Memory is what a script may keep, in bytes. 0: there is no bound.
	Memory int64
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
	// Stop is called regularly, and before the script takes much memory: more bytes. Its error ends the script, which
	// can't catch it. It may be nil.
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
	// Used gets the number of instructions that the run has taken, with the cost of its calls: before each call, and at
	// the end. It may be nil.
	Used *int64
	// DropsReply gets, before each call, whether that call is a statement, whose result the script never sees. It may
	// be nil.
	DropsReply *bool
	// ReplyProtocol is the version of RESP in which the elements of the reply may be encoded, or 0: see resp.Builder.
	ReplyProtocol int
}

// ErrKilled is the error that Stop returns after SCRIPT KILL and FUNCTION KILL.
var ErrKilled error = refusal("ERR Script killed by user with SCRIPT KILL...")

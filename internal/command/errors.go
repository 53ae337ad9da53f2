package command

import (
	"bytes"
	"fmt"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// NoRoom is the error for a write that was rejected because too many nodes are short of disk space.
var NoRoom = resp.NewFailure(resp.CauseDiskFull,
	"MISCONF Not enough free disk space for this write, which was not executed; "+
		"reads and deletes go on")

// NoRoomToDelete replaces NoRoom when even a deletion does not fit.
var NoRoomToDelete = resp.NewFailure(resp.CauseDiskFull,
	"MISCONF Not enough free disk space for this write, not even a delete; nothing was executed. "+
		"Delete less at a time, or make room on the disks; reads, FLUSHDB and FLUSHALL go on")

// Redis's errors with a fixed text.
var (
	errSyntax         = resp.NewError("ERR syntax error")
	errWrongType      = resp.NewError("WRONGTYPE Operation against a key holding the wrong kind of value")
	errNotInteger     = resp.NewError("ERR value is not an integer or out of range")
	errNotFloat       = resp.NewError("ERR value is not a valid float")
	errIntRange       = resp.NewError("ERR value is out of range, value must between -2147483648 and 2147483647")
	errOverflow       = resp.NewError("ERR increment or decrement would overflow")
	errDecrOverflow   = resp.NewError("ERR decrement would overflow")
	errNaN            = resp.NewError("ERR increment would produce NaN or Infinity")
	errOffset         = resp.NewError("ERR offset is out of range")
	errPadding        = resp.NewError("ERR too many zeros would have to be made at once: send such commands one by one")
	errTooLong        = resp.NewError("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
	errHashNotInteger = resp.NewError("ERR hash value is not an integer")
	errHashNotFloat   = resp.NewError("ERR hash value is not a float")
	errNaNOrInf       = resp.NewError("ERR value is NaN or Infinity")
	errRange          = resp.NewError("ERR value is out of range")
	errCountRange     = resp.NewError(
		"ERR value is out of range, value must between -9223372036854775807 and 9223372036854775807")
	errIndex       = resp.NewError("ERR index out of range")
	errNotPositive = resp.NewError("ERR value is out of range, must be positive")
	errCountZero   = resp.NewError("ERR count should be greater than 0")
	errNumKeys     = resp.NewError("ERR numkeys should be greater than 0")
	errTooManyKeys = resp.NewError("ERR Number of keys can't be greater than number of args")
	errLimit       = resp.NewError("ERR LIMIT can't be negative")
	errNoSuchKey   = resp.NewError("ERR no such key")
	errSameObject  = resp.NewError("ERR source and destination objects are the same")
	errDBRange     = resp.NewError("ERR DB index is out of range")
	errFirstDB     = resp.NewError("ERR invalid first DB index")
	errSecondDB    = resp.NewError("ERR invalid second DB index")
	errNoValues    = resp.NewError("ERR NOVALUES option can only be used in HSCAN")
	errCursor      = resp.NewError("ERR invalid cursor")
	errOnlyHere    = resp.NewError(
		"ERR Each node has its own idle times and frequencies: a script or command that writes can't use them")
	errLFU = resp.NewError("ERR An LFU maxmemory policy is selected, idle time not tracked. " +
		"Please note that when switching between policies at runtime LRU and LFU data will take some time to adjust.")
	errNotLFU = resp.NewError("ERR An LFU maxmemory policy is not selected, " +
		"access frequency not tracked. Please note that when switching between policies at " +
		"runtime LRU and LFU data will take some time to adjust.")
	errExpireNX   = resp.NewError("ERR NX and XX, GT or LT options at the same time are not compatible")
	errExpireGTLT = resp.NewError("ERR GT and LT options at the same time are not compatible")
	errLCSType    = resp.NewError("ERR The specified keys must contain string values")
	errLCSBoth    = resp.NewError("ERR If you want both the length and indexes, please just use IDX.")
	errLCSMemory  = resp.NewError("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")

	errGetKeysCommand = resp.NewError("ERR Invalid command specified")
	errGetKeysNone    = resp.NewError("ERR The command has no key arguments")
	errGetKeysArity   = resp.NewError("ERR Invalid number of arguments specified for command")
	errGetKeysArgs    = resp.NewError("ERR Invalid arguments specified for command")
)

// quotedMax bounds the bytes of a client's arguments that an error repeats.
const quotedMax = 128

// errorf returns an ERR reply. Like Redis it removes line breaks at both ends.
func errorf(format string, args ...any) resp.Reply {
	return resp.NewError("ERR " + strings.Trim(fmt.Sprintf(format, args...), "\r\n"))
}

func wrongArity(fullName string) resp.Reply {
	return errorf("wrong number of arguments for '%s' command", fullName)
}

func invalidExpire(name string) resp.Reply {
	return errorf("invalid expire time in '%s' command", name)
}

func unsupportedOption(option []byte) resp.Reply {
	return errorf("Unsupported option %s", cString(option))
}

func unknownSubcommand(container, sub []byte) resp.Reply {
	return errorf("unknown subcommand '%s'. Try %s HELP.",
		clip(cString(sub), quotedMax), bytes.ToUpper(container)).WithCause(resp.CauseUnknownCommand)
}

// Unknown returns the error for a command that does not exist, with its name and first arguments.
func Unknown(args [][]byte) resp.Reply {
	var rest []byte
	for _, arg := range args[1:] {
		if len(rest) >= quotedMax {
			break
		}
		rest = fmt.Appendf(rest, "'%s' ", clip(cString(arg), quotedMax-len(rest)))
	}
	return resp.NewFailure(resp.CauseUnknownCommand,
		fmt.Sprintf("ERR unknown command '%s', with args beginning with: %s",
			clip(cString(args[0]), quotedMax), rest))
}

func clip(b []byte, n int) []byte { return b[:min(len(b), n)] }

// withLimit names the limit that has caused an error. Entries from before gate.NamedLimits keep their results.
func withLimit(tx *fsm.Txn, failure resp.Reply, format string, args ...any) resp.Reply {
	if tx.Version() >= gate.NamedLimits {
		failure.Text += " (" + fmt.Sprintf(format, args...) + ")"
	}
	return failure
}

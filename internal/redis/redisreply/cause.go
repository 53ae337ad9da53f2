package redisreply

import (
	"errors"
	"slices"
	"strings"

	"github.com/gomodule/redigo/redis"
)

// Cause is a class of error replies. RESP carries an error only as text, and this file is the one place where the tools
// and the follower interpret that text. Other packages cannot make a Cause.
type Cause struct{ prefix string }

// Any matches every error reply, but no failure of the connection.
var Any = Cause{}

// These causes have a code of their own.
var (
	Generic      = Cause{prefix: "ERR"}
	Ask          = Cause{prefix: "ASK"}
	Loading      = Cause{prefix: "LOADING"}
	Moved        = Cause{prefix: "MOVED"}
	NoAuth       = Cause{prefix: "NOAUTH"}
	NoGroup      = Cause{prefix: "NOGROUP"}
	NoMasterLink = Cause{prefix: "NOMASTERLINK"}
	NoPerm       = Cause{prefix: "NOPERM"}
	TryAgain     = Cause{prefix: "TRYAGAIN"}
	Uncertain    = Cause{prefix: "UNCERTAIN"}
	WrongPass    = Cause{prefix: "WRONGPASS"}
	WrongType    = Cause{prefix: "WRONGTYPE"}
)

// These causes are also Generic. Redis, Valkey and all releases of Redoubt begin them with the same words.
var (
	Unknown        = Cause{prefix: "ERR unknown"}
	UnknownCommand = Cause{prefix: "ERR unknown command"}
	UnknownOption  = Cause{prefix: "ERR Unrecognized"}
	MaxClients     = Cause{prefix: "ERR max number of clients reached"}
	NoSuchKey      = Cause{prefix: "ERR no such key"}
	NoSuchFilter   = Cause{prefix: "ERR not found"}
	Protocol       = Cause{prefix: "ERR Protocol error"}
)

// These causes are also Generic, and come from a node that rejects a login by the cluster secret.
var (
	NoSecret       = Cause{prefix: "ERR this node has no cluster secret"}
	OtherSecret    = Cause{prefix: "ERR the cluster secret"}
	InvalidAddress = Cause{prefix: "ERR invalid address"}
)

// Is reports whether err is, or wraps, an error reply with one of the causes.
func Is(err error, causes ...Cause) bool {
	reply, ok := errors.AsType[redis.Error](err)
	return ok && slices.ContainsFunc(causes, func(c Cause) bool { return strings.HasPrefix(string(reply), c.prefix) })
}

// IsWrongArity reports whether err says that a known command has the wrong number of arguments.
func IsWrongArity(err error) bool {
	reply, _ := errors.AsType[redis.Error](err)
	return strings.Contains(string(reply), "wrong number of arguments")
}

// IsNameTaken reports whether err says that the key, library, function, index or alias to be created exists.
func IsNameTaken(err error) bool {
	reply, _ := errors.AsType[redis.Error](err)
	return strings.Contains(string(reply), "already exists")
}

// LacksCode reports whether err is an error reply that does not begin with a code, like most of those of search.
func LacksCode(err error) bool {
	reply, _ := errors.AsType[redis.Error](err)
	first, _, _ := strings.Cut(string(reply), " ")
	return first != strings.ToUpper(first)
}

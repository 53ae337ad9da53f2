// Package syntax provides helpers for parsing command arguments and reporting syntax errors.
package syntax

import (
	"bytes"
	"fmt"
	"net"
	"strconv"
	"strings"

	"redoubt/internal/redis/resp"
)

// Errors that many commands return, with the texts of Redis.
var (
	ErrSyntax       = resp.NewError("ERR syntax error")
	ErrNotInteger   = resp.NewError("ERR value is not an integer or out of range")
	ErrDBRange      = resp.NewError("ERR DB index is out of range")
	ErrNotZeroOrOne = resp.NewError("ERR value is out of range, value must between 0 and 1")
)

// Is reports whether an argument equals a keyword, ignoring case.
func Is(arg []byte, keyword string) bool { return bytes.EqualFold(arg, []byte(keyword)) }

// Errorf returns an error reply with the code ERR.
func Errorf(format string, args ...any) resp.Reply {
	return resp.NewError("ERR " + fmt.Sprintf(format, args...))
}

// SplitAddr returns the parts of host:port, or zero values if addr has another form.
func SplitAddr(addr string) (host string, port int) {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0
	}
	port, _ = strconv.Atoi(portText)
	return host, port
}

// UnknownSubcommand returns the error for a known subcommand with the wrong number of arguments, in the cases that
// Redis does not catch with its arity check.
func UnknownSubcommand(name string, sub []byte) resp.Reply {
	return Errorf("unknown subcommand or wrong number of arguments for '%s'. Try %s HELP.", sub, strings.ToUpper(name))
}

// OneIf converts a boolean to 1 or 0, as Redis displays flags.
func OneIf(on bool) int {
	if on {
		return 1
	}
	return 0
}

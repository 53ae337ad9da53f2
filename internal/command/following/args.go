package following

import (
	"bytes"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

var errSyntax = resp.NewError("ERR syntax error")

func newCall(name string, args ...[]byte) fsm.Call {
	return fsm.Call{Args: append([][]byte{[]byte(name)}, args...)}
}

func formatUint(n uint64) []byte { return strconv.AppendUint(nil, n, 10) }

// isOption reports whether arg equals name, ignoring case. As in Redis, an argument ends at a NUL byte. Comparing
// lengths excludes non-ASCII letters that fold to ASCII ones.
func isOption(arg []byte, name string) bool {
	arg, _, _ = bytes.Cut(arg, []byte{0})
	return len(arg) == len(name) && bytes.EqualFold(arg, []byte(name))
}

package command

import (
	"strconv"
	"strings"

	"redoubt/internal/redis/resp"
	"redoubt/internal/script"
)

// Before gate.Causes, failures are recognised by their error text, regardless of what produced it. Log entries from
// those versions must give the same results in every build, so the functions here never change.

// decodeScriptLimit returns the limit that the reply of a script names. The reply need not be an error.
func decodeScriptLimit(text string) resp.Cause {
	switch {
	case !strings.HasPrefix(text, "ERR script exceeded its limit"):
		return resp.NoCause
	case strings.HasSuffix(text, "of memory"):
		return resp.CauseScriptMemory
	}
	return resp.CauseScriptWork
}

// decodeLoadLimit returns script.ErrLimit if a library load error mentions an exceeded limit, and otherwise err.
func decodeLoadLimit(err error) error {
	if strings.Contains(err.Error(), "exceeded its limit") {
		return script.ErrLimit
	}
	return err
}

// escapeMoved prefixes "ERR" to a script error that looks like Moved, since a version 3 router would otherwise rerun
// the script. It is not gated, because that router may belong to another shard, whose version does not cap this
// shard's.
func escapeMoved(text string) string {
	slot, found := strings.CutPrefix(text, "MOVED ")
	if _, err := strconv.ParseUint(slot, 10, 14); !found || err != nil {
		return text
	}
	return "ERR " + text
}

package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

var xnackSpec = Spec{
	Name:       "XNACK",
	Arity:      -7,
	Syntax:     "key group (mode: SILENT | FAIL | FATAL) IDS (ids: numids id...) [RETRYCOUNT count] [FORCE]",
	Flags:      Write | Fast,
	Keys:       oneKey(KeyRW | KeyUpdate),
	Category:   CategoryStream,
	Since:      "8.8.0",
	Version:    gate.Redis810,
	Complexity: "O(M log N), M ids, N pending",
	Summary: "Releases pending entries so that any consumer can claim them immediately. The delivery count is " +
		"decremented (SILENT), left unchanged (FAIL) or set to the maximum (FATAL).",
	Run:    cmdXNack,
	Origin: LaterRedis,
}

var (
	errXNackMode    = resp.NewError("ERR mode must be SILENT, FAIL, or FATAL")
	errXNackCount   = resp.NewError("ERR numids must be a positive integer")
	errXNackMissing = resp.NewError("ERR number of IDs doesn't match numids")
	errXNackNoIDs   = resp.NewError("ERR syntax error, expected IDS keyword")
	errXNackRetry   = resp.NewError("ERR Invalid RETRYCOUNT value, must be >= 0")
)

// xnackArgs are the arguments of XNACK.
type xnackArgs struct {
	ids           []fsm.StreamID
	retries       int64 // the new number of deliveries; -1: it depends on the old one
	silent, force bool
}

// parseXNack parses the arguments from the mode on.
func parseXNack(args [][]byte) (o xnackArgs, bad resp.Reply) {
	o.retries, o.silent = -1, isOption(args[0], "SILENT")
	if isOption(args[0], "FATAL") {
		o.retries = math.MaxInt64
	} else if !o.silent && !isOption(args[0], "FAIL") {
		return o, errXNackMode
	}
	var ids [][]byte
	for args = args[1:]; len(args) > 0; args = args[1:] {
		switch {
		case isOption(args[0], "FORCE"):
			o.force = true
		case isOption(args[0], "IDS") && len(args) > 1:
			n, ok := parseInt(args[1])
			if !ok || n < 1 || n > math.MaxInt32 {
				return o, errXNackCount
			} else if n > int64(len(args)-2) {
				return o, errXNackMissing
			}
			ids, args = args[2:2+n], args[1+n:]
		case isOption(args[0], "RETRYCOUNT") && len(args) > 1:
			n, ok := parseInt(args[1])
			if !ok {
				return o, errNotInteger
			} else if n < 0 {
				return o, errXNackRetry
			}
			o.retries, args = n, args[1:]
		default:
			return o, errorf("Unrecognized XNACK option '%s'", cString(args[0]))
		}
	}
	if ids == nil {
		return o, errXNackNoIDs
	}
	o.ids, bad = parseIDs(ids)
	return o, bad
}

func cmdXNack(tx *fsm.Txn, args [][]byte) resp.Reply {
	s, g, bad := requireGroup(tx, args[1], args[2])
	if bad.IsError() {
		return bad
	}
	o, bad := parseXNack(args[3:])
	if bad.IsError() {
		return bad
	}
	if tx.Lacks(replication.ReleasedEntries) {
		return tx.CannotHold("pending entries without a consumer")
	}
	released := countTrue(o.ids, func(id fsm.StreamID) bool {
		p, found := g.FindPending(id)
		if !found && o.force {
			_, found = s.Get(id)
		}
		if found {
			g.Release(id, o.deliveries(p.Count))
		}
		return found
	})
	if released > 0 {
		s.Save()
	}
	return resp.NewInt(released)
}

// deliveries returns the number of deliveries that a released entry gets.
func (o *xnackArgs) deliveries(old uint64) uint64 {
	switch {
	case o.retries >= 0:
		return uint64(o.retries)
	case o.silent && old > 0:
		return old - 1
	}
	return old
}

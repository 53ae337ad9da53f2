package command

import (
	"slices"

	"redoubt/fsm"
)

// popNames are the commands with which workers take jobs, and the internal ones that wrap them.
var popNames = []string{
	"LPOP", "RPOP", "LMPOP", "LMOVE", "LMOVEM", "RPOPLPUSH", "SPOP", "ZPOPMIN", "ZPOPMAX", "ZMPOP", "JSON.ARRPOP",
	"BLPOP", "BRPOP", "BLMPOP", "BLMOVE", "BLMOVEM", "BRPOPLPUSH", "BZPOPMIN", "BZPOPMAX", "BZMPOP",
	"XREADGROUP", "TRY", "LINEUP",
}

// IsPop reports whether a call takes a job, which is lost or stranded if nobody receives the reply. A script is never a
// pop, since it may do anything else as well.
func IsPop(args [][]byte) bool {
	name := args[0]
	return slices.ContainsFunc(popNames, func(pop string) bool { return len(pop) == len(name) && isOption(name, pop) })
}

// IsExpendable reports whether a call is only made for its reply: it reads keys, or pops.
func (s *Spec) IsExpendable(args [][]byte) bool { return s.Flags&ReadOnly != 0 || IsPop(args) }

// CountExpendable returns the number of calls in the leading units that only read or pop.
func CountExpendable(calls []fsm.Call) int {
	write := slices.IndexFunc(calls, func(c fsm.Call) bool { return !c.Read && !IsPop(c.Args) })
	if write < 0 {
		return len(calls)
	}
	return UnitStart(calls, write)
}

// AreExpendable reports whether all calls only read or pop.
func AreExpendable(calls []fsm.Call) bool { return CountExpendable(calls) == len(calls) }

// ReturnsRemoved narrows MayDeliver to calls whose replies may be the last copy of what they remove. A mere deletion
// only counts together with a read, as in a transaction of LRANGE and LTRIM.
func ReturnsRemoved(calls []fsm.Call) bool {
	return MayDeliver(calls) && slices.ContainsFunc(calls, func(c fsm.Call) bool {
		runsCode := c.Script || c.Custom
		return c.Read || runsCode || IsPop(c.Args) || isOption(c.Args[0], "GETDEL") || isOption(c.Args[0], "HGETDEL")
	})
}

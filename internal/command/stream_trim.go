package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var (
	errTrimBoth   = resp.NewError("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
	errTrimMaxLen = resp.NewError("ERR The MAXLEN argument must be >= 0.")
	errTrimLimit  = resp.NewError("ERR The LIMIT argument must be >= 0.")
	errTrimNone   = resp.NewError("ERR syntax error, XTRIM must be called with a trimming strategy")
	errTrimOnly   = resp.NewError("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
	errTrimExact  = resp.NewError("ERR syntax error, LIMIT cannot be used without the special ~ option")
)

// trimStrategy describes how XADD and XTRIM choose the entries to remove from the beginning of a stream.
type trimStrategy uint8

const (
	trimNone trimStrategy = iota
	trimMaxLen
	trimMinID
)

// xaddArgs are the arguments of XADD and XTRIM.
type xaddArgs struct {
	strategy   trimStrategy
	maxLen     int64
	minID      fsm.StreamID
	about      bool // "~": only whole blocks are removed
	limit      int64
	limited    bool // LIMIT was given
	refs       references
	noMkStream bool

	producer, entryName []byte // of IDMP; IDMPAUTO has no name

	id      fsm.StreamID
	idGiven bool // not "*"
	idAuto  bool // "<ms>-*"
	fields  [][]byte
}

// trimLimit returns the default of LIMIT with "~": a hundred blocks.
func trimLimit(p *fsm.Packing) int64 {
	const minimum, maximum = 10_000, 1_000_000
	limit := 100 * p.StreamEntries // may overflow, as in Redis
	if limit <= 0 {
		return minimum
	}
	return min(limit, maximum)
}

// parseXAdd parses the options of XADD or XTRIM that the cluster has, and the id and the fields of XADD.
func parseXAdd(tx *fsm.Txn, args [][]byte, xadd bool) (o xaddArgs, bad resp.Reply) {
	i, version := 2, tx.Version()
options:
	for ; i < len(args); i++ {
		more, taken := len(args)-1-i, 0
		switch opt := args[i]; {
		case xadd && isOption(opt, "*"):
			break options
		case isOption(opt, "MAXLEN") && more > 0, isOption(opt, "MINID") && more > 0:
			taken, bad = o.addTrim(args[i:])
			if bad.IsError() {
				return o, bad
			}
			i += taken
		case isOption(opt, "LIMIT") && more > 0:
			i++
			n, ok := parseInt(args[i])
			switch {
			case !ok:
				return o, errNotInteger
			case n < 0:
				return o, errTrimLimit
			}
			o.limit = n
			o.limited = true
		case version >= gate.Redis8 && o.refs.take(opt):
		case xadd && isOption(opt, "NOMKSTREAM"):
			o.noMkStream = true
		case xadd && version >= gate.Redis8 &&
			(isOption(opt, "IDMPAUTO") && more > 0 || isOption(opt, "IDMP") && more > 1):
			taken, bad = o.addProducer(args[i:])
			if bad.IsError() {
				return o, bad
			}
			i += taken
		case xadd:
			o.id, o.idAuto, bad = parseStreamID(opt, idAuto, 0)
			if bad.IsError() {
				return o, bad
			}
			if o.producer != nil {
				return o, errIDMPGiven
			}
			o.idGiven = true
			break options
		default:
			return o, errSyntax
		}
	}
	if i < len(args) {
		o.fields = args[i+1:]
	}
	if tx.Replays() && !o.about { // Redis replicates a "~" trim as "=", but leaves LIMIT in the call
		o.limit = 0
		o.limited = false
	}
	return o, o.check(xadd)
}

// addTrim parses MAXLEN or MINID. taken is the number of words after the option.
func (o *xaddArgs) addTrim(args [][]byte) (taken int, bad resp.Reply) {
	if o.strategy != trimNone {
		return 0, errTrimBoth
	}
	taken = 1
	o.about = false
	if about := isOption(args[1], "~"); len(args) > 2 && (about || isOption(args[1], "=")) {
		o.about = about
		taken = 2
	}
	if isOption(args[0], "MINID") {
		o.strategy = trimMinID
		o.minID, bad = parseID(args[taken])
		return taken, bad
	}
	o.strategy = trimMaxLen
	n, ok := parseInt(args[taken])
	switch {
	case !ok:
		return 0, errNotInteger
	case n < 0:
		return 0, errTrimMaxLen
	}
	o.maxLen = n
	return taken, resp.Reply{}
}

// check returns an error for options that cannot be combined.
func (o *xaddArgs) check(xadd bool) resp.Reply {
	switch {
	case o.limit > 0 && o.strategy == trimNone:
		return errTrimOnly
	case !xadd && o.strategy == trimNone:
		return errTrimNone
	case o.limited && !o.about:
		return errTrimExact
	}
	return resp.Reply{}
}

// With ACKED, a trim examines at most this many entries that groups still need. The limit is lower for XADD, which runs
// for every entry.
const (
	xaddKeptMax  = 1000
	xtrimKeptMax = 100_000
)

// trim applies the trim options. It returns the number of entries removed and whether the stream must be saved. For
// keptMax, see fsm.StreamTrim.
func (o *xaddArgs) trim(tx *fsm.Txn, s *fsm.StreamValue, keptMax int64) (removed int64, changed bool) {
	length := int64(math.MaxInt64)
	switch o.strategy {
	case trimNone:
		return 0, false
	case trimMaxLen:
		length = o.maxLen
	}
	limit := o.limit
	if o.about && !o.limited {
		limit = trimLimit(tx.Packing())
	}
	switch {
	case o.refs.matter():
		return s.TrimReferences(fsm.StreamTrim{
			Below:   o.minID,
			Length:  length,
			Limit:   limit,
			Acked:   o.refs == refsAcked,
			KeptMax: keptMax,
		})
	case o.about:
		removed = s.TrimBlocks(o.minID, length, limit)
	default:
		removed = s.Trim(o.minID, length)
	}
	return removed, removed > 0
}

func cmdXTrim(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseXAdd(tx, args, false)
	if bad.IsError() {
		return bad
	}
	s, bad := lookupStream(tx, args[1])
	switch {
	case bad.IsError():
		return bad
	case s == nil:
		return resp.NewInt(0)
	}
	removed, changed := o.trim(tx, s, xtrimKeptMax)
	if changed {
		s.Save()
	}
	if removed > 0 {
		tx.Notify(fsm.EventStream, "xtrim", args[1])
	}
	return resp.NewInt(removed)
}

package command

import (
	"iter"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var errMaxCountLow = resp.NewError("ERR MAXCOUNT must be greater than or equal to COUNT")

// readBudget limits what XREAD and XREADGROUP return from all their streams together. The entry that reaches a limit is
// the last one, so a call that finds entries returns at least one.
//
// Sizes are those of RESP3, because the nodes that execute XREADGROUP do not know the protocol of its client.
type readBudget struct {
	maxCount, maxSize int64 // 0: no limit
	count, size       int64
	encoded           []byte // reused
}

// versionOfXREAD is the VersionOf of XREAD and XREADGROUP.
func versionOfXREAD(args [][]byte) uint32 {
	if o, _ := parseXRead(0, gate.Redis810, args, isOption(args[0], "XREADGROUP")); o.budget.isLimited() {
		return gate.Redis810
	}
	return 0
}

// parse sets the limit of the option MAXCOUNT or MAXSIZE.
func (b *readBudget) parse(option, arg []byte) resp.Reply {
	n, ok := parseInt(arg)
	switch {
	case !ok:
		return errNotInteger
	case n < 1:
		return errorf("%s must be a positive integer", strings.ToUpper(string(cString(option))))
	case isOption(option, "MAXCOUNT"):
		b.maxCount = n
	default:
		b.maxSize = n
	}
	return resp.Reply{}
}

func (b *readBudget) isLimited() bool { return b.maxCount > 0 || b.maxSize > 0 }

func (b *readBudget) isSpent() bool {
	return b.count > 0 && (b.maxCount > 0 && b.count >= b.maxCount || b.maxSize > 0 && b.size >= b.maxSize)
}

// spend counts an entry of the reply, and returns it.
func (b *readBudget) spend(entry resp.Reply) resp.Reply {
	b.count++
	b.size += b.sizeOf(entry)
	return entry
}

func (b *readBudget) sizeOf(r resp.Reply) int64 {
	if b.maxSize == 0 {
		return 0
	}
	b.encoded = r.Append(b.encoded[:0], 3)
	return int64(len(b.encoded))
}

// spendOn calls read and charges one stream's reply to the budget: the key, the entries and the array header.
func (b *readBudget) spendOn(key []byte, read func() resp.Reply) resp.Reply {
	count, size := b.count, b.size
	b.size += b.sizeOf(resp.NewBulk(key))
	entries := read()
	if entries.Kind == resp.None {
		b.size = size
	} else {
		b.size += b.sizeOf(resp.NewInt(b.count - count)) // same size as the array header
	}
	return entries
}

// fit charges up to count entries to the budget, or all of them if count is 0, and returns how many fit.
func (b *readBudget) fit(entries iter.Seq[fsm.StreamEntry], count int64) (n int64) {
	for e := range entries {
		b.spend(entryReply(e))
		n++
		if n == count || b.isSpent() {
			break
		}
	}
	return n
}

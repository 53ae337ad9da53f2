package command

import (
	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// lcsOptions are the options of LCS.
type lcsOptions struct {
	length, index, matchLength bool
	minLength                  int64
}

func cmdLCS(tx *fsm.Txn, args [][]byte) resp.Reply {
	a, bad := lookupString(tx, args[1])
	b, worse := lookupString(tx, args[2])
	if bad.IsError() || worse.IsError() {
		return errLCSType
	}
	o, bad := parseLCSOptions(args[3:])
	if bad.IsError() {
		return bad
	}
	table := lcsTable{}
	if a != nil {
		table.a = a.Value
	}
	if b != nil {
		table.b = b.Value
	}
	if 4*uint64(len(table.a)+1)*uint64(len(table.b)+1) > MaxStringBytes {
		return errLCSMemory
	}
	table.fill()
	tx.AddByteCost(4 * int64(len(table.a)+1) * int64(len(table.b)+1))
	length := resp.NewInt(int64(table.length))
	switch {
	case o.index:
		_, ranges := table.walk()
		return resp.NewMap([]resp.Reply{
			resp.NewBulkString("matches"),
			resp.NewArray(o.matches(ranges)), resp.NewBulkString("len"), length,
		})
	case o.length:
		return length
	}
	common, _ := table.walk()
	return resp.NewBulk(common)
}

func parseLCSOptions(args [][]byte) (lcsOptions, resp.Reply) {
	var o lcsOptions
	for i := 0; i < len(args); i++ {
		switch {
		case isOption(args[i], "IDX"):
			o.index = true
		case isOption(args[i], "LEN"):
			o.length = true
		case isOption(args[i], "WITHMATCHLEN"):
			o.matchLength = true
		case isOption(args[i], "MINMATCHLEN") && i+1 < len(args):
			i++
			n, ok := parseInt(args[i])
			if !ok {
				return o, errNotInteger
			}
			o.minLength = n
		default:
			return o, errSyntax
		}
	}
	if o.length && o.index {
		return o, errLCSBoth
	}
	return o, resp.Reply{}
}

// matches converts the ranges to the reply of LCS IDX, and omits those shorter than MINMATCHLEN.
func (o lcsOptions) matches(ranges []lcsRange) []resp.Reply {
	replies := []resp.Reply{}
	for _, r := range ranges {
		if int64(r.size) < o.minLength {
			continue
		}
		match := []resp.Reply{indexes(r.a, r.size), indexes(r.b, r.size)}
		if o.matchLength {
			match = append(match, resp.NewInt(int64(r.size)))
		}
		replies = append(replies, resp.NewArray(match))
	}
	return replies
}

func indexes(start, size int) resp.Reply {
	return resp.ArrayOf(resp.NewInt(int64(start)), resp.NewInt(int64(start+size-1)))
}

// lcsTable stores the backtracking direction for each pair of prefixes of a and b. It uses one bit per pair, because
// the usual table of lengths would take up to 64 MB.
type lcsTable struct {
	a, b   []byte
	length uint32 // of the longest common subsequence of a and b
	// drop is a row-major bit matrix with len(b)+1 columns. A bit is set if dropping the last byte of a's prefix leaves
	// a longer common subsequence than dropping the last byte of b's.
	drop []uint64
}

func (t *lcsTable) dropsA(i, j int) bool {
	bit := i*(len(t.b)+1) + j
	return t.drop[bit/64]>>(bit%64)&1 != 0
}

func (t *lcsTable) fill() {
	width := len(t.b) + 1
	t.drop = make([]uint64, (len(t.a)+1)*width/64+1)
	above, row := make([]uint32, width), make([]uint32, width) // lengths for the prefixes of a with i-1 and i bytes
	for i := 1; i <= len(t.a); i++ {
		for j := 1; j < width; j++ {
			switch {
			case t.a[i-1] == t.b[j-1]:
				row[j] = above[j-1] + 1
			case above[j] > row[j-1]:
				row[j] = above[j]
				bit := i*width + j
				t.drop[bit/64] |= 1 << (bit % 64)
			default:
				row[j] = row[j-1]
			}
		}
		above, row = row, above
	}
	t.length = above[width-1]
}

// lcsRange is a range of bytes that is part of the common subsequence. a and b are its indexes in the two
// strings.
type lcsRange struct{ a, b, size int }

// walk walks back through the table, and returns the common subsequence and its ranges, the last one first.
// If both directions are equally good, it goes back in b, as Redis does: that decides which one of several
// subsequences is found.
func (t *lcsTable) walk() (common []byte, ranges []lcsRange) {
	i, j := len(t.a), len(t.b)
	next := int(t.length)
	common = make([]byte, next)
	var run lcsRange
	finish := func() {
		if run.size > 0 {
			ranges = append(ranges, run)
		}
		run = lcsRange{}
	}
	for i > 0 && j > 0 {
		switch {
		case t.a[i-1] == t.b[j-1]:
			next--
			i--
			j--
			common[next] = t.a[i]
			run = lcsRange{a: i, b: j, size: run.size + 1}
		case t.dropsA(i, j):
			i--
			finish()
		default:
			j--
			finish()
		}
	}
	finish()
	return common, ranges
}

package command

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/zeebo/xxh3"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// XADD can be idempotent. A producer that does not know whether its XADD has succeeded repeats it with the same
// idempotency id (IDMP) or the same fields (IDMPAUTO), and gets the id of the original entry.

var xcfgsetSpec = Spec{
	Name:  "XCFGSET",
	Arity: -2,
	Syntax: "key [idmp-duration-block: idmp-duration-token=IDMP-DURATION duration:integer] " +
		"[idmp-maxsize-block: idmp-maxsize-token=IDMP-MAXSIZE maxsize:integer]",
	Flags:      Write | Fast,
	Keys:       oneKey(KeyRW | KeyUpdate),
	Category:   CategoryStream,
	Since:      "8.6.0",
	Version:    gate.Redis8,
	Complexity: "O(1)",
	Summary: "Sets how long a stream retains idempotency IDs (IDMP-DURATION, in seconds) and how many it retains " +
		"per producer (IDMP-MAXSIZE).",
	Run:    onKey(lookupStream, cmdXCfgSet),
	Origin: LaterRedis,
}

var (
	errIDMPTwice     = resp.NewError("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
	errIDMPAutoEmpty = resp.NewError("ERR syntax error, IDMPAUTO requires a non-empty producer ID")
	errIDMPEmpty     = resp.NewError("ERR syntax error, IDMP requires a non-empty producer ID")
	errIDMPNoID      = resp.NewError("ERR syntax error, IDMP requires a non-empty idempotent ID")
	errIDMPGiven     = resp.NewError("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
	errXCfgNothing   = resp.NewError("ERR At least one parameter must be specified")
)

// The limits of XCFGSET.
const (
	idmpSecondsMax = 86_400
	idmpSizeMax    = 10_000
)

// addProducer parses IDMP or IDMPAUTO. taken is the number of words after the option.
func (o *xaddArgs) addProducer(args [][]byte) (taken int, bad resp.Reply) {
	auto := isOption(args[0], "IDMPAUTO")
	switch {
	case o.producer != nil:
		return 0, errIDMPTwice
	case len(args[1]) == 0 && auto:
		return 0, errIDMPAutoEmpty
	case len(args[1]) == 0:
		return 0, errIDMPEmpty
	case auto:
		o.producer = args[1]
		return 1, resp.Reply{}
	case len(args[2]) == 0:
		return 0, errIDMPNoID
	}
	o.producer, o.entryName = args[1], args[2]
	return 2, resp.Reply{}
}

// nameOf returns the idempotency id that IDMPAUTO derives from an entry. It equals that of Redis, and does not depend
// on the order of the fields.
func nameOf(fields [][]byte) []byte {
	var sum, xor xxh3.Uint128
	for i := 0; i+1 < len(fields); i += 2 {
		h := xxh3.New()
		_, _ = h.Write(fields[i]) // no error is possible
		_, _ = h.Write(binary.LittleEndian.AppendUint64(nil, uint64(len(fields[i]))))
		_, _ = h.Write(fields[i+1])
		pair := h.Sum128()
		sum.Lo += pair.Lo
		sum.Hi += pair.Hi
		xor.Lo ^= pair.Lo
		xor.Hi ^= pair.Hi
	}
	name := binary.LittleEndian.AppendUint64(nil, sum.Lo^bits.RotateLeft64(xor.Hi, 1))
	return binary.LittleEndian.AppendUint64(name, sum.Hi^bits.RotateLeft64(xor.Lo, 1))
}

// addedBefore returns the id of the entry if the producer has added it before.
func (o *xaddArgs) addedBefore(s *fsm.StreamValue) (id fsm.StreamID, again bool) {
	if o.entryName == nil {
		o.entryName = nameOf(o.fields)
	}
	p := s.Producers()
	id, again = p.Find(o.producer, o.entryName)
	if again {
		p.Repeated++
		p.Save()
		s.Save()
	}
	return id, again
}

// noteProduced remembers that the producer has added the entry.
func (o *xaddArgs) noteProduced(s *fsm.StreamValue, id fsm.StreamID) {
	p := s.Producers()
	p.Note(o.producer, fsm.ProducedEntry{Name: o.entryName, ID: id})
	p.Forget(o.producer)
	p.Added++
	p.Save()
}

func cmdXCfgSet(_ *fsm.Txn, args [][]byte, s *fsm.StreamValue) resp.Reply {
	if s == nil {
		return errNoSuchKey
	}
	p := s.Producers()
	seconds, size := uint64(0), uint64(0)
	for i := 2; i < len(args); i += 2 {
		var bad resp.Reply
		switch more := i+1 < len(args); {
		case isOption(args[i], "IDMP-DURATION") && more:
			bad = parseProducerLimit(args[i+1], &seconds, "IDMP-DURATION", idmpSecondsMax, "seconds")
		case isOption(args[i], "IDMP-MAXSIZE") && more:
			bad = parseProducerLimit(args[i+1], &size, "IDMP-MAXSIZE", idmpSizeMax, "entries")
		default:
			return errSyntax
		}
		if bad.IsError() {
			return bad
		}
	}
	if seconds == 0 && size == 0 {
		return errXCfgNothing
	}
	old := *p
	if seconds != 0 {
		p.Duration = seconds
	}
	if size != 0 {
		p.MostOfEach = size
	}
	if *p != old {
		p.Clear()
		p.Save()
		s.Save()
	}
	return resp.OK
}

// parseProducerLimit parses the value of a non-repeatable option into *limit, which is 0 until the option is seen.
func parseProducerLimit(arg []byte, limit *uint64, name string, maximum int64, unit string) resp.Reply {
	if *limit != 0 {
		return errorf("%s specified multiple times", name)
	}
	n, ok := parseInt(arg)
	switch {
	case !ok:
		return errNotInteger
	case n < 1 || n > maximum:
		return errorf("%s must be between 1 and %d %s", name, maximum, unit)
	}
	*limit = uint64(n)
	return resp.Reply{}
}

// producerFields returns the XINFO STREAM fields that describe idempotent producers.
func producerFields(s *fsm.StreamValue) [][]resp.Reply {
	p := s.Producers()
	producers, entries := int64(0), int64(0)
	for _, produced := range p.All() {
		producers++
		for range produced {
			entries++
		}
	}
	return [][]resp.Reply{
		field("idmp-duration", resp.NewInt(int64(p.Duration))),
		field("idmp-maxsize", resp.NewInt(int64(p.MostOfEach))),
		field("pids-tracked", resp.NewInt(producers)),
		field("iids-tracked", resp.NewInt(entries)),
		field("iids-added", resp.NewInt(int64(p.Added))),
		field("iids-duplicates", resp.NewInt(int64(p.Repeated))),
	}
}

// WithoutProducer removes IDMP or IDMPAUTO from an XADD that Redis has sent to a replica or written to its append-only
// file, because XADD rejects these options together with an id. It returns nil for a call that has added nothing: Redis
// passes on a duplicate unchanged, whereas it replaces the "*" of a new entry with the id.
func WithoutProducer(args [][]byte) [][]byte {
	hadProducer := false
	for i := 2; i+3 <= len(args); {
		switch arg := args[i]; {
		case isOption(arg, "IDMP"):
			args = slices.Delete(args, i, i+3)
			hadProducer = true
		case isOption(arg, "IDMPAUTO"):
			args = slices.Delete(args, i, i+2)
			hadProducer = true
		case isOption(arg, "MAXLEN"), isOption(arg, "MINID"), isOption(arg, "LIMIT"):
			if sign := string(cString(args[i+1])); sign == "=" || sign == "~" {
				i++
			}
			i += 2
		case isOption(arg, "NOMKSTREAM"), isOption(arg, "KEEPREF"), isOption(arg, "DELREF"), isOption(arg, "ACKED"):
			i++
		case hadProducer && string(cString(arg)) == "*":
			return nil
		default: // the id
			return args
		}
	}
	return args
}

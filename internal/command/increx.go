package command

import (
	"math"
	"math/big"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

var increxSpec = Spec{
	Name:  "INCREX",
	Arity: -2,
	Syntax: "key [increment: BYFLOAT float=increment:double | BYINT integer=increment:integer] " +
		"[LBOUND lowerbound] [UBOUND upperbound] [SATURATE] " +
		"[expiration: EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | " +
		"PERSIST] [ENX]",
	Flags:      Write | DenyOOM | Fast,
	Keys:       oneKey(KeyRW | KeyAccess | KeyUpdate),
	Category:   CategoryString,
	Since:      "8.8.0",
	Version:    gate.Redis810,
	Complexity: "O(1)",
	Summary: "Increments a number if the result is within bounds, or clamps it to them (SATURATE), and sets the " +
		"expiry (with ENX, only if there is none). Returns the value and the increment applied.",
	Run:    cmdIncrEX,
	Origin: LaterRedis,
}

var (
	errIncrementInt     = resp.NewError("ERR Increment is not an integer or out of range")
	errIncrementFloat   = resp.NewError("ERR Increment is not a valid float")
	errIncrementInf     = resp.NewError("ERR BYFLOAT increment cannot be Infinity")
	errValueInf         = resp.NewError("ERR value cannot be Infinity")
	errAppliedInf       = resp.NewError("ERR applied increment would be Infinity")
	errAppliedOverflow  = resp.NewError("ERR applied increment would overflow")
	errBoundsReversed   = resp.NewError("ERR LBOUND can't be greater than UBOUND")
	errENXWithoutExpiry = resp.NewError("ERR ENX flag requires an expiration")
)

// boundedIncrement is the arithmetic of INCREX, in integers or in long doubles.
type boundedIncrement interface {
	// parseBounds sets the bounds. A nil argument stands for the limit of the type.
	parseBounds(lower, upper []byte) resp.Reply
	// apply returns the new value and the reply. The value is nil if the key has to stay as it is.
	apply(old []byte, saturate bool) (value []byte, reply resp.Reply)
}

// increxArgs are the options of INCREX.
type increxArgs struct {
	expiry
	by                     boundedIncrement
	saturate, persist, enx bool
}

// parseIncrEX parses the options of INCREX, none of which may be repeated.
func parseIncrEX(args [][]byte) (o increxArgs, bad resp.Reply) {
	var lower, upper []byte
	for len(args) > 0 && !bad.IsError() {
		if o.takeFlag(args[0]) {
			args = args[1:]
			continue
		}
		if len(args) < 2 {
			return o, errSyntax
		}
		switch e, isExpiry := expiryOption(args[0]); {
		case isExpiry && o.mode == expireNone && !o.persist:
			o.expiry, o.amount = e, args[1]
		case isOption(args[0], "BYINT") && o.by == nil:
			o.by, bad = parseIntIncrement(args[1])
		case isOption(args[0], "BYFLOAT") && o.by == nil:
			o.by, bad = parseFloatIncrement(args[1])
		case isOption(args[0], "LBOUND") && lower == nil:
			lower = append([]byte{}, args[1]...) // an empty argument may be nil
		case isOption(args[0], "UBOUND") && upper == nil:
			upper = append([]byte{}, args[1]...)
		default:
			return o, errSyntax
		}
		args = args[2:]
	}
	if bad.IsError() {
		return o, bad
	}
	if o.by == nil {
		o.by = &intIncrement{by: 1}
	}
	bad = o.by.parseBounds(lower, upper)
	if bad.IsError() {
		return o, bad
	}
	return o, unless(!o.enx || o.mode != expireNone, errENXWithoutExpiry)
}

// takeFlag consumes arg if it is a flag that does not conflict with earlier options, and reports whether it did.
func (o *increxArgs) takeFlag(arg []byte) bool {
	switch {
	case isOption(arg, "SATURATE") && !o.saturate:
		o.saturate = true
	case isOption(arg, "ENX") && !o.enx && !o.persist:
		o.enx = true
	case isOption(arg, "PERSIST") && !o.enx && !o.persist && o.mode == expireNone:
		o.persist = true
	default:
		return false
	}
	return true
}

func cmdIncrEX(tx *fsm.Txn, args [][]byte) resp.Reply {
	o, bad := parseIncrEX(args[2:])
	if bad.IsError() {
		return bad
	}
	at, bad := o.expireAt(tx, "increx")
	if bad.IsError() {
		return bad
	}
	key, old := args[1], []byte("0")
	row, bad := lookupString(tx, key)
	if bad.IsError() {
		return bad
	} else if row != nil {
		old = row.Value
	}
	value, reply := o.by.apply(old, o.saturate)
	if value == nil {
		return reply
	}
	expireAt, expiryEvent := keepExpiry(row), ""
	switch sets := at != 0 && (!o.enx || expireAt == 0); {
	case sets && at <= tx.ExpiredUntil():
		remove(tx, key)
		return reply
	case sets:
		expireAt, expiryEvent = at, "expire"
	case o.persist && expireAt != 0:
		expireAt, expiryEvent = 0, "persist"
	}
	putSharedString(tx, key, value, expireAt)
	if _, isFloat := o.by.(*floatIncrement); isFloat {
		tx.Notify(fsm.EventString, "incrbyfloat", key)
	} else {
		tx.Notify(fsm.EventString, "incrby", key)
	}
	if expiryEvent != "" {
		tx.Notify(fsm.EventGeneric, expiryEvent, key)
	}
	return reply
}

// parseBound returns the number in an argument, or a limit if the argument is nil.
func parseBound[N any](arg []byte, limit N, parse func([]byte) (N, bool)) (N, bool) {
	if arg == nil {
		return limit, true
	}
	return parse(arg)
}

type intIncrement struct{ by, lower, upper int64 }

func parseIntIncrement(arg []byte) (*intIncrement, resp.Reply) {
	by, ok := parseInt(arg)
	return &intIncrement{by: by}, unless(ok, errIncrementInt)
}

func (n *intIncrement) parseBounds(lower, upper []byte) resp.Reply {
	var ok bool
	n.lower, ok = parseBound(lower, math.MinInt64, parseInt)
	if !ok {
		return errorf("LBOUND is not an integer or out of range")
	}
	n.upper, ok = parseBound(upper, math.MaxInt64, parseInt)
	if !ok {
		return errorf("UBOUND is not an integer or out of range")
	}
	return unless(n.lower <= n.upper, errBoundsReversed)
}

func (n *intIncrement) apply(text []byte, saturate bool) ([]byte, resp.Reply) {
	old, ok := parseInt(text)
	if !ok {
		return nil, errNotInteger
	}
	sum, ok := addInts(old, n.by)
	switch {
	case ok && n.lower <= sum && sum <= n.upper:
	case !saturate:
		return nil, resp.ArrayOf(resp.NewInt(old), resp.NewInt(0))
	case ok && sum > n.upper, !ok && n.by > 0:
		sum = n.upper
	default:
		sum = n.lower
	}
	applied := sum - old
	if (applied < 0) != (sum < old) {
		return nil, errAppliedOverflow
	}
	return resp.Decimal(sum), resp.ArrayOf(resp.NewInt(sum), resp.NewInt(applied))
}

type floatIncrement struct{ by, lower, upper *big.Float }

// The limits of long doubles.
var (
	floatMax = new(big.Float).SetMantExp(new(big.Float).SetUint64(math.MaxUint64), floatExponentMax-floatPrecision)
	floatMin = new(big.Float).Neg(floatMax)
)

func parseFloatIncrement(arg []byte) (*floatIncrement, resp.Reply) {
	by, ok := parseFloat(arg)
	if !ok {
		return nil, errIncrementFloat
	}
	return &floatIncrement{by: by}, unless(!by.IsInf(), errIncrementInf)
}

func (n *floatIncrement) parseBounds(lower, upper []byte) resp.Reply {
	var ok bool
	n.lower, ok = parseBound(lower, floatMin, parseFloat)
	if !ok {
		return errorf("LBOUND is not a valid float")
	}
	n.upper, ok = parseBound(upper, floatMax, parseFloat)
	if !ok {
		return errorf("UBOUND is not a valid float")
	}
	return unless(n.lower.Cmp(n.upper) <= 0, errBoundsReversed)
}

func (n *floatIncrement) apply(text []byte, saturate bool) ([]byte, resp.Reply) {
	old, ok := parseFloat(text)
	switch {
	case !ok:
		return nil, errNotFloat
	case old.IsInf():
		return nil, errValueInf
	}
	sum, ok := addFloats(old, n.by)
	switch {
	case ok && n.lower.Cmp(sum) <= 0 && sum.Cmp(n.upper) <= 0:
	case !saturate:
		return nil, resp.ArrayOf(floatReply(formatFloat(old)), resp.NewDoubleText("0"))
	case ok && sum.Cmp(n.upper) > 0, !ok && n.by.Sign() > 0:
		sum = n.upper
	default:
		sum = n.lower
	}
	applied, ok := addFloats(sum, old.Neg(old))
	if !ok {
		return nil, errAppliedInf
	}
	value := formatFloat(sum)
	return value, resp.ArrayOf(floatReply(value), floatReply(formatFloat(applied)))
}

func floatReply(text []byte) resp.Reply { return resp.NewDoubleText(string(text)) }

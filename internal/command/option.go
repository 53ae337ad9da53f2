package command

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// expiryMode describes what the number of an expiry option counts from.
type expiryMode uint8

const (
	expireNone   expiryMode = iota
	expireIn                // from now
	expireAtTime            // from the epoch: a time of day
)

// expiry is an expiry option whose number has not been parsed: Redis checks all options before it reads numbers.
type expiry struct {
	mode   expiryMode
	unit   int64 // in milliseconds
	amount []byte
}

// expireAt returns the expiry as a log time, or 0 if there is none. name is the command name to use in errors.
func (e expiry) expireAt(tx *fsm.Txn, name string) (int64, resp.Reply) {
	if e.mode == expireNone {
		return 0, resp.Reply{}
	}
	at, ok := parseInt(e.amount)
	if !ok {
		return 0, errNotInteger
	}
	if at <= 0 || at > math.MaxInt64/e.unit {
		return 0, invalidExpire(name)
	}
	at *= e.unit
	if e.mode == expireAtTime {
		return tx.FromClock(at), resp.Reply{}
	}
	at += tx.Now()
	if at <= 0 {
		return 0, invalidExpire(name)
	}
	return at, resp.Reply{}
}

// stringOptions are the options of SET, GETEX and MSETEX.
type stringOptions struct {
	expiry
	nx, xx, get, keepTTL, persist bool

	match condition
}

// optionsOf describes which command's options are accepted besides the four expiry options.
type optionsOf uint8

const (
	optionsOfSET optionsOf = iota
	optionsOfGETEX
	optionsOfMSETEX
)

// parseStringOptions reads the options of one of these commands, which start at args[first]. If an option is repeated,
// the last one counts. Options that contradict each other are a syntax error.
func parseStringOptions(args [][]byte, first int, accepted optionsOf) (stringOptions, resp.Reply) {
	var o stringOptions
	for i := first; i < len(args); i++ {
		if taken, ok := o.addExpiry(args[i:]); ok {
			i += taken
			continue
		}
		if c, ok := takeCondition(args[i:]); ok && accepted == optionsOfSET && !o.nx && !o.xx && !o.match.given {
			o.match = c
			i++
			continue
		}
		switch arg := args[i]; {
		case accepted == optionsOfSET && o.addOptionOfSET(arg), accepted == optionsOfGETEX && o.addOptionOfGETEX(arg),
			accepted == optionsOfMSETEX && !isOption(arg, "GET") && o.addOptionOfSET(arg):
			continue
		}
		return o, errSyntax
	}
	return o, resp.Reply{}
}

// expiryOption returns the meaning of an expiry option, without its number.
func expiryOption(arg []byte) (e expiry, ok bool) {
	switch {
	case isOption(arg, "EX"):
		return expiry{mode: expireIn, unit: 1000}, true
	case isOption(arg, "PX"):
		return expiry{mode: expireIn, unit: 1}, true
	case isOption(arg, "EXAT"):
		return expiry{mode: expireAtTime, unit: 1000}, true
	case isOption(arg, "PXAT"):
		return expiry{mode: expireAtTime, unit: 1}, true
	}
	return e, false
}

// addExpiry takes an expiry option and its number. taken is the number of words after the option.
func (o *stringOptions) addExpiry(args [][]byte) (taken int, ok bool) {
	e, ok := expiryOption(args[0])
	if !ok {
		return 0, false
	}
	other := o.mode != expireNone && (o.mode != e.mode || o.unit != e.unit)
	if other || o.keepTTL || o.persist || len(args) < 2 {
		return 0, false
	}
	o.expiry, o.amount = e, args[1]
	return 1, true
}

func (o *stringOptions) addOptionOfSET(arg []byte) bool {
	switch {
	case isOption(arg, "NX") && !o.xx && !o.match.given:
		o.nx = true
	case isOption(arg, "XX") && !o.nx && !o.match.given:
		o.xx = true
	case isOption(arg, "GET"):
		o.get = true
	case isOption(arg, "KEEPTTL") && o.mode == expireNone:
		o.keepTTL = true
	default:
		return false
	}
	return true
}

func (o *stringOptions) addOptionOfGETEX(arg []byte) bool {
	if !isOption(arg, "PERSIST") || o.mode != expireNone {
		return false
	}
	o.persist = true
	return true
}

// timeArgument describes the time that a command such as EXPIRE or HPEXPIREAT takes as its second argument.
type timeArgument struct {
	command string // in lower case, for error messages
	mode    expiryMode
	unit    int64 // in milliseconds
}

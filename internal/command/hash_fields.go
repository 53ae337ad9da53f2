package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
)

// Field expiry commands take "FIELDS numfields field...", with options allowed before and after.

var (
	errNoFields      = resp.NewError("ERR Mandatory argument FIELDS is missing or not at the right position")
	errFieldsArity   = resp.NewError("ERR The `numfields` parameter must match the number of arguments")
	errFieldsNumber  = resp.NewError("ERR Number of fields must be a positive integer")
	errHGetExOptions = resp.NewError("ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified")
	errHSetExOptions = resp.NewError("ERR Only one of EX, PX, EXAT, PXAT or KEEPTTL arguments can be specified")
	errFNXAndFXX     = resp.NewError("ERR Only one of FXX or FNX arguments can be specified")
	errNoFieldTime   = resp.NewError("ERR missing expire time")
)

// fieldSyntax describes the syntax differences between the field expiry commands.
type fieldSyntax struct {
	words         int        // for each field: 2 with its value
	number, arity resp.Reply // errors of the number of fields
}

var (
	syntaxOfHTTL    = fieldSyntax{1, errFieldsNumber, errFieldsArity}
	syntaxOfHGETEX  = syntaxOfHTTL
	syntaxOfHEXPIRE = fieldSyntax{
		1, resp.NewError("ERR Parameter `numFields` should be greater than 0"), errFieldsArity,
	}
	syntaxOfHSETEX = fieldSyntax{
		2, resp.NewError("ERR invalid number of fields"), resp.NewError("ERR wrong number of arguments"),
	}
)

// parse returns the fields, with their values if the command has them. option consumes one option and returns the
// number of its words, or 0 for an unknown option.
func (s fieldSyntax) parse(
	args [][]byte, option func(args [][]byte) (words int, bad resp.Reply),
) (fields [][]byte, bad resp.Reply) {
	for len(args) > 0 {
		if fields == nil && isOption(args[0], "FIELDS") {
			fields, bad = s.fields(args[1:])
			if bad.IsError() {
				return nil, bad
			}
			args = args[2+len(fields):]
			continue
		}
		words, bad := option(args)
		switch {
		case bad.IsError():
			return nil, bad
		case words == 0 && fields != nil:
			return nil, s.arity
		case words == 0 && s.words == 2:
			return nil, errorf("unknown argument: %s", clip(cString(args[0]), quotedMax))
		case words == 0:
			return nil, errNoFields
		}
		args = args[words:]
	}
	if fields == nil {
		return nil, errNoFields
	}
	return fields, resp.Reply{}
}

// fields parses "numfields field..." at the start of args.
func (s fieldSyntax) fields(args [][]byte) (fields [][]byte, bad resp.Reply) {
	if len(args) == 0 {
		return nil, s.arity
	}
	n, ok := parseInt(args[0])
	switch {
	case !ok || n < 1:
		return nil, s.number
	case n > int64((len(args)-1)/s.words):
		return nil, s.arity
	}
	return args[1 : 1+int(n)*s.words], resp.Reply{}
}

// lookupFields returns the hash and the fields of a command without options.
func lookupFields(tx *fsm.Txn, args [][]byte) (h *fsm.HashValue, fields [][]byte, bad resp.Reply) {
	h, bad = lookupHash(tx, args[1])
	if bad.IsError() {
		return nil, nil, bad
	}
	fields, bad = syntaxOfHTTL.parse(args[2:], func([][]byte) (int, resp.Reply) { return 0, resp.Reply{} })
	return h, fields, bad
}

// fieldOptions are the options of HGETEX and HSETEX.
type fieldOptions struct {
	keep          string     // the option without a time: PERSIST or KEEPTTL
	contradiction resp.Reply // the error for combining keep with an expiry time
	conditions    bool       // the command accepts NX, XX, FNX and FXX

	kept, timed, fnx, fxx bool
	nx, xx                bool
	at                    int64 // with timed: when the fields expire
}

// take consumes the option at the start of args: see fieldSyntax.parse.
func (o *fieldOptions) take(tx *fsm.Txn, args [][]byte, name string) (words int, bad resp.Reply) {
	nx := isOption(args[0], "NX")
	xx := isOption(args[0], "XX")
	if o.conditions && (nx || xx) && tx.Version() >= gate.ValkeyCommands {
		o.nx = o.nx || nx
		o.xx = o.xx || xx
		if o.nx && o.xx {
			return 0, errSyntax
		}
		return 1, bad
	}
	fnx := isOption(args[0], "FNX")
	fxx := isOption(args[0], "FXX")
	if o.conditions && (fnx || fxx) {
		if o.fnx || o.fxx {
			return 0, errFNXAndFXX
		}
		o.fnx = fnx
		o.fxx = fxx
		return 1, bad
	}
	kept := isOption(args[0], o.keep)
	e, timed := expiryOption(args[0])
	switch {
	case !kept && !timed:
		return 0, bad
	case o.kept || o.timed:
		return 0, o.contradiction
	case kept:
		o.kept = true
		return 1, bad
	case len(args) == 1:
		return 0, errNoFieldTime
	}
	o.timed, e.amount = true, args[1]
	o.at, bad = e.fieldTime(tx, name)
	return 2, bad
}

package aof

import (
	"slices"

	"redoubt/internal/rdb"
)

// translate returns the command for Replay that does what a command of a file does, or nil if there is nothing to do.
func translate(args [][]byte) [][]byte {
	switch name := args[0]; {
	case is(name, "XADD"):
		return withoutProducer(args)
	case is(name, "XIDMPRECORD"): // see withoutProducer
		return nil
	case is(name, "FUNCTION") && len(args) > 2 && is(args[1], "RESTORE"):
		args[2] = librariesOfOurVersion(args[2])
	}
	return args
}

// withoutProducer takes the options IDMP and IDMPAUTO out of an XADD, which can't have them together with an id. They serve to
// recognise a call that its client repeats within minutes.
func withoutProducer(args [][]byte) [][]byte {
	for i := 2; i+3 < len(args); i++ {
		switch arg := args[i]; {
		case is(arg, "IDMP"):
			return slices.Delete(args, i, i+3)
		case is(arg, "IDMPAUTO"):
			return slices.Delete(args, i, i+2)
		case is(arg, "MAXLEN"), is(arg, "MINID"), is(arg, "LIMIT"):
			if i++; is(args[i], "=") || is(args[i], "~") {
				i++
			}
		case !is(arg, "NOMKSTREAM") && !is(arg, "KEEPREF") && !is(arg, "DELREF") && !is(arg, "ACKED"):
			return args // it is the id
		}
	}
	return args
}

// librariesOfOurVersion returns a payload of FUNCTION DUMP as FUNCTION RESTORE takes it here.
func librariesOfOurVersion(payload []byte) []byte {
	sources, err := rdb.LaterFunctions(payload)
	if err != nil {
		return payload
	}
	var all []byte
	for _, source := range sources {
		all = rdb.AppendFunction(all, source)
	}
	return rdb.Seal(all)
}

package aof

import (
	"slices"

	"redoubt/internal/rdb"
)

// translate returns commands for Replay that do what a command of a file does. Redis takes forms from its files that it refuses
// from clients.
func translate(args [][]byte) [][][]byte {
	switch name := args[0]; {
	case is(name, "XADD"):
		return [][][]byte{withoutProducer(args)}
	case is(name, "XIDMPRECORD"): // see withoutProducer
		return nil
	case is(name, "FUNCTION") && len(args) > 2 && is(args[1], "RESTORE"):
		args[2] = librariesOfOurVersion(args[2])
	case is(name, "RESTORE"), is(name, "RESTORE-ASKING"):
		// The times in a stream and its expiry time need different clocks: see Replay.queue.
		if isOnStream(args) && string(args[2]) != "0" && slices.ContainsFunc(args[4:], func(arg []byte) bool { return is(arg, "ABSTTL") }) {
			expire := [][]byte{[]byte("PEXPIREAT"), args[1], args[2]}
			args[2] = []byte("0")
			return [][][]byte{args, expire}
		}
	}
	return [][][]byte{args}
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

// isOnStream tells whether a command changes or makes a stream.
func isOnStream(args [][]byte) bool {
	if is(args[0], "RESTORE") || is(args[0], "RESTORE-ASKING") {
		return len(args) > 3 && rdb.KindOf(args[3]) == rdb.Stream
	}
	return args[0][0] == 'X' || args[0][0] == 'x'
}

// databaseArgs returns the indexes of the arguments that are numbers of databases. The command has the right number of
// arguments.
func databaseArgs(args [][]byte) (indexes []int) {
	switch name := args[0]; {
	case is(name, "SWAPDB"):
		return []int{1, 2}
	case is(name, "MOVE"):
		return []int{2}
	case is(name, "COPY"):
		for i := 3; i+1 < len(args); i++ {
			if is(args[i], "DB") {
				indexes = append(indexes, i+1)
			}
		}
	}
	return indexes
}

package aof

import (
	"redoubt/internal/command"
	"redoubt/internal/redis/rdb"
)

// translate converts a command from a file to its Replay equivalent, or returns nil for a no-op.
func translate(args [][]byte) [][]byte {
	switch name := args[0]; {
	case is(name, "XADD"):
		return command.WithoutProducer(args)
	case is(name, "XIDMPRECORD"): // see command.WithoutProducer
		return nil
	case is(name, "FUNCTION") && len(args) > 2 && is(args[1], "RESTORE"):
		args[2] = librariesOfOurVersion(args[2])
	}
	return args
}

// librariesOfOurVersion re-encodes a FUNCTION DUMP payload in the version that Redoubt's FUNCTION RESTORE accepts.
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

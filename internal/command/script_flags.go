package command

import (
	"crypto/sha1"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/script"
)

// NoWritesCall returns a read whose reply is 1 if the script of an EVAL, EVALSHA or FCALL has the flag no-writes, and 0
// otherwise.
func NoWritesCall(spec *Spec, args [][]byte) fsm.Call {
	return fsm.Call{Read: true, Args: [][]byte{[]byte("NODE|NOWRITES"), []byte(spec.Name), args[1]}}
}

func (s *Scripts) cmdNoWrites(tx *fsm.Txn, args [][]byte) resp.Reply {
	if s.flagsOf(tx, string(args[1]), args[2])&script.NoWrites == 0 {
		return resp.NewInt(0)
	}
	return resp.NewInt(1)
}

// flagsOf returns the flags of the script or function identified by a command's first argument, or none if it is
// unknown or does not compile.
func (s *Scripts) flagsOf(tx *fsm.Txn, command string, arg []byte) script.Flags {
	var p *program
	switch command {
	case "FCALL":
		return s.flagsOfFunction(tx, arg)
	case "EVALSHA":
		p, _ = s.find(tx, arg)
	case "EVAL":
		p, _ = s.compiled(tx, arg, sha1.Sum(arg))
	}
	if p == nil {
		return 0
	}
	return p.Flags
}

func (s *Scripts) flagsOfFunction(tx *fsm.Txn, function []byte) script.Flags {
	name := tx.LibraryOf(function)
	text, _, ok := tx.Library(name)
	if !ok {
		return 0
	}
	l, err := s.load(tx, name, text)
	if err != nil || l.function(function) == nil {
		return 0
	}
	return l.function(function).Flags
}

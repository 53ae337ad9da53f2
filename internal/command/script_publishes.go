package command

import (
	"bytes"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// The scripts of a pipeline run on several shards at once, so whether they publish must be known before they run.

// namesPublish reports whether a script or library contains the name of PUBLISH or SPUBLISH.
func namesPublish(source []byte) bool {
	return bytes.Contains(bytes.ToLower(source), []byte("publish"))
}

// Peek executes a read on the node's state as it is. It returns an error rather than wait.
type Peek func(fsm.Call) resp.Reply

// MayPublish reports whether a script or function may publish, because its source or an argument names the command.
// It also does so if the node lacks the source.
func (s *Scripts) MayPublish(args [][]byte, peek Peek) bool {
	call := fsm.Call{Args: args}
	isCommand := func(arg []byte) bool { return isOption(arg, "PUBLISH") || isOption(arg, "SPUBLISH") }
	if slices.ContainsFunc(args[2:], isCommand) {
		return true
	}
	if CallsFunction(call) {
		reply := peek(catalogRead(publishesCommand, args[1]))
		return reply.IsError() || reply.Int == 1
	}
	if digest := SoughtScript(call); digest != nil {
		publishes, found := s.publishesByDigest(digest, peek)
		return publishes || !found
	}
	if p := s.known(args[1], nil); p != nil {
		return p.publishes
	}
	return namesPublish(args[1])
}

func (s *Scripts) publishesByDigest(digest []byte, peek Peek) (publishes, found bool) {
	sha, _ := parseSHA(digest)
	if p := s.known(nil, &sha); p != nil {
		return p.publishes, true
	}
	text := peek(ScriptTextCall(digest))
	return namesPublish(text.Bytes), !text.IsError() && !text.IsNull()
}

// FetchCall returns a read that makes the node fetch the script of an EVALSHA from the other shards, and then fails
// for its number of keys. lacks is false if there is nothing to fetch.
func (s *Scripts) FetchCall(args [][]byte, peek Peek) (call fsm.Call, lacks bool) {
	digest := SoughtScript(fsm.Call{Args: args})
	if digest == nil {
		return fsm.Call{}, false
	}
	_, found := s.publishesByDigest(digest, peek)
	return fsm.Call{Args: [][]byte{[]byte("EVALSHA_RO"), digest, []byte("-1")}, Read: true, Script: true}, !found
}

func (s *Scripts) cmdPublishes(tx *fsm.Txn, args [][]byte) resp.Reply {
	name := tx.LibraryOf(args[1])
	text, _, found := tx.Library(name)
	s.mu.RLock()
	l := s.libraries[name]
	s.mu.RUnlock()
	isCompiled := l != nil && bytes.Equal(l.text, text)
	if !found || isCompiled && l.publishes || !isCompiled && namesPublish(text) {
		return resp.NewInt(1)
	}
	return resp.NewInt(0)
}

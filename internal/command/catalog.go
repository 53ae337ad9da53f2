package command

import (
	"bytes"
	"crypto/sha1"
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// The internal commands with which shards share sessions, libraries and scripts: see package keeper.
const (
	claimCommand     = "NODE|CLAIM"
	sessionsCommand  = "NODE|SESSIONS"
	birthsCommand    = "NODE|BIRTHS"
	librariesCommand = "NODE|LIBRARIES"
	repeatedCommand  = "NODE|REPEATED"
	scriptCommand    = "NODE|SCRIPT"
	publishesCommand = "NODE|PUBLISHES"
)

var errNotAtHome = resp.NewError(
	"ERR Only the home shard changes sessions and libraries: send this call outside of transactions and scripts")

func (t *versionTable) catalogCommands() []Spec {
	spec := func(name string, arity int, flags Flags, run runFunc, summary string) Spec {
		return Spec{
			Name:     name,
			Arity:    arity,
			Flags:    flags | Internal,
			Version:  gate.HomeCatalog,
			Category: CategoryServer,
			Since:    "0.9.0",
			Summary:  summary,
			Run:      run,
		}
	}
	return []Spec{
		spec(claimCommand, 5, Write, t.claim, "Notes a call of ONCE that another shard is about to execute."),
		spec(sessionsCommand, 1, ReadOnly, cmdSessionKeys, "Returns the keys of all sessions."),
		spec(birthsCommand, -2, ReadOnly, cmdSessionBirths, "Returns when sessions were opened."),
		spec(librariesCommand, 1, ReadOnly, cmdLibraries, "Returns all libraries."),
		spec(repeatedCommand, -4, ReadOnly, t.scripts.cmdRepeated, "Finds out whether libraries have a change."),
		spec(scriptCommand, 2, ReadOnly, cmdScriptText, "Returns the text of a script."),
		spec(publishesCommand, 2, ReadOnly, t.scripts.cmdPublishes, "Finds out whether a function may publish."),
		recoverPopSpec,
	}
}

// atHome wraps a command so that it is rejected on shards that hold only a copy of the data it changes.
func (s *Scripts) atHome(run runFunc) runFunc {
	return func(tx *fsm.Txn, args [][]byte) resp.Reply {
		if s.records.Of(tx).HasCopies() {
			return errNotAtHome
		}
		return run(tx, args)
	}
}

func catalogRead(name string, args ...[]byte) fsm.Call {
	return fsm.Call{Args: append([][]byte{[]byte(name)}, args...), Read: true, Aside: true}
}

// SessionKeysCall returns the call that lists all session keys.
func SessionKeysCall() fsm.Call { return catalogRead(sessionsCommand) }

func cmdSessionKeys(tx *fsm.Txn, _ [][]byte) resp.Reply {
	if !tx.MayBlock() {
		return errAborted
	}
	var keys []resp.Reply
	tx.EachSession(func(key []byte) { keys = append(keys, resp.NewBulk(bytes.Clone(key))) })
	return resp.NewArray(keys)
}

// SessionBirthsCall returns the call that looks up fsm.Session.Born for each key, or -1 for a missing session.
func SessionBirthsCall(keys [][]byte) fsm.Call { return catalogRead(birthsCommand, keys...) }

func cmdSessionBirths(tx *fsm.Txn, args [][]byte) resp.Reply {
	births := make([]resp.Reply, len(args)-1)
	for i, key := range args[1:] {
		births[i] = resp.NewInt(-1)
		if session, _ := tx.Session(key); session != nil {
			births[i].Int = int64(session.Born)
		}
	}
	return resp.NewArray(births)
}

// LibrariesCall returns the call whose reply ReadLibraries decodes.
func LibrariesCall() fsm.Call { return catalogRead(librariesCommand) }

func cmdLibraries(tx *fsm.Txn, _ [][]byte) resp.Reply {
	var all []resp.Reply
	for _, name := range tx.Libraries() {
		text, functions, _ := tx.Library(name)
		words := []resp.Reply{resp.NewBulk([]byte(name)), resp.NewBulk(text)}
		for _, f := range functions {
			words = append(words, resp.NewBulk([]byte(f)))
		}
		all = append(all, resp.NewArray(words))
	}
	return resp.NewArray(all)
}

// ReadLibraries decodes the reply to LibrariesCall.
func ReadLibraries(reply resp.Reply) (all []shard.Library) {
	for _, words := range reply.Elems {
		l := shard.Library{Name: string(words.Elems[0].Bytes), Text: words.Elems[1].Bytes}
		for _, f := range words.Elems[2:] {
			l.Functions = append(l.Functions, string(f.Bytes))
		}
		all = append(all, l)
	}
	return all
}

// RepeatedCall returns a read that checks whether a failed FUNCTION LOAD, RESTORE or DELETE has in fact already taken
// effect. If so, it replies as the command would on success; otherwise it replies with nil.
func RepeatedCall(args [][]byte) fsm.Call { return catalogRead(repeatedCommand, args...) }

func (s *Scripts) cmdRepeated(tx *fsm.Txn, args [][]byte) resp.Reply {
	if !tx.MayBlock() {
		return errAborted
	}
	differs := func(l *library) bool {
		text, _, _ := tx.Library(l.Name)
		return !bytes.Equal(text, l.text)
	}
	switch sub, subject := args[2], args[3]; {
	case isOption(sub, "LOAD"):
		if l, err := s.parse(subject, tx.Version()); err == nil && !differs(l) {
			return resp.NewBulkString(l.Name)
		}
	case isOption(sub, "RESTORE"):
		if all, bad := s.parsePayload(subject, tx.Version()); !bad.IsError() && !slices.ContainsFunc(all, differs) {
			return resp.OK
		}
	case isOption(sub, "DELETE"):
		if _, _, exists := tx.Library(string(subject)); !exists {
			return resp.OK
		}
	}
	return resp.Nil
}

// ScriptTextCall returns the call whose reply is the text of a script, or nil.
func ScriptTextCall(digest []byte) fsm.Call { return catalogRead(scriptCommand, digest) }

func cmdScriptText(tx *fsm.Txn, args [][]byte) resp.Reply {
	if sha, ok := parseSHA(args[1]); ok {
		if text, ok := tx.Script(sha[:]); ok {
			return resp.NewBulk(text)
		}
	}
	return resp.Nil
}

// executedArgs returns a call's arguments with any ONCE wrapper removed.
func executedArgs(c fsm.Call) [][]byte {
	if IsOnce(c) {
		return c.Args[onceArgs:]
	}
	return c.Args
}

// ChangesLibraries reports whether a call may modify function libraries.
func ChangesLibraries(c fsm.Call) bool { return !c.Read && isOption(executedArgs(c)[0], "FUNCTION") }

// CallsFunction reports whether c is an FCALL or FCALL_RO call.
func CallsFunction(c fsm.Call) bool {
	name := executedArgs(c)[0]
	return isOption(name, "FCALL") || isOption(name, "FCALL_RO")
}

// SoughtScript returns the digest argument of an EVALSHA or EVALSHA_RO call, or nil for other calls.
func SoughtScript(c fsm.Call) []byte {
	args := executedArgs(c)
	if len(args) > 2 && len(args[1]) == 2*shaBytes &&
		(isOption(args[0], "EVALSHA") || isOption(args[0], "EVALSHA_RO")) {
		return args[1]
	}
	return nil
}

// BroughtScript returns the digest of the script source passed to EVAL, EVAL_RO or SCRIPT LOAD, or "" for other calls.
func BroughtScript(c fsm.Call) string {
	switch args := executedArgs(c); {
	case len(args) < 3:
	case isOption(args[0], "EVAL"), isOption(args[0], "EVAL_RO"):
		return hexSHA(sha1.Sum(args[1]))
	case isOption(args[0], "SCRIPT") && isOption(args[1], "LOAD"):
		return hexSHA(sha1.Sum(args[2]))
	}
	return ""
}

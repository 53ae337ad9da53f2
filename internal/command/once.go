package command

import (
	"encoding/binary"
	"fmt"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
)

// Bounds of the arguments of SESSION.
const (
	sessionNameMax    = 128
	sessionTTLDefault = 3600 * 1000 // milliseconds, as the next two
	sessionTTLMin     = 1000
	sessionTTLMax     = 30 * 24 * 3600 * 1000
)

var (
	errNoSession = resp.NewError("NOSESSION There is no such session: it was never opened, was closed, or " +
		"has expired; nothing was executed")
	errSequenceOld = resp.NewError("OLDSEQUENCE This sequence number was acknowledged, or is too far below the " +
		"highest one; nothing was executed now")
	errReplyGone = resp.NewError("EXECUTED This call was executed before, and its reply was not kept; " +
		"nothing was executed now")
	errSessionName = resp.NewError(fmt.Sprintf("ERR the name of a session has 1 to %d bytes", sessionNameMax))
	errSessionTTL  = resp.NewError(fmt.Sprintf("ERR the time to live of a session is %d to %d milliseconds",
		sessionTTLMin, int64(sessionTTLMax)))
	errSequence    = resp.NewError("ERR sequence numbers are integers from 1 on")
	errAcknowledge = resp.NewError("ERR what is acknowledged is 0, or a sequence number below that of the call")
)

// onceArgs is the index of the wrapped call in a ONCE call.
const onceArgs = 4

// onceCommands let clients repeat a write without executing it twice. See
// docs/internals/design/clients.md#key-versions-and-sessions.
func onceCommands(t *versionTable) []Spec {
	return []Spec{
		{
			Name:       "ONCE",
			Arity:      -onceArgs - 1,
			Syntax:     "session sequence acknowledged command [arg...]",
			Flags:      Write | NoScript,
			Keys:       Keys{{Unknown: true}},
			Category:   CategoryGeneric,
			Since:      "0.4.0",
			Complexity: "as the command, and O(N) in the replies that the session keeps",
			Summary: "Executes a write at most once per session and sequence number. A retry returns the original " +
				"reply, until the client acknowledges it.",
			Run:         t.once,
			passesFence: true, // a repeated call must get its stored reply
			KeysOf:      t.keysOfONCE,
			Wrapped:     t.wrappedInONCE,
			wrappedAt:   onceArgs,
			Origin:      RedoubtOnly,
		},
		{
			Name:       "SESSION",
			Arity:      -2,
			Category:   CategoryGeneric,
			Since:      "0.4.0",
			Complexity: "as the subcommand",
			Summary:    "Manages the sessions of ONCE.",
			Origin:     RedoubtOnly,
			Help: []string{
				"OPEN <name> [TTL <milliseconds>]",
				"    Opens a session, or goes on with it. Returns the highest number executed.",
				"CLOSE <name>", "    Forgets a session.",
				"INFO <name>", "    Describes a session.",
				"COUNT", "    Returns the number of sessions.",
			},
			Sub: []Spec{
				{
					Name:       "SESSION OPEN",
					Arity:      -3,
					Syntax:     "session [TTL milliseconds]",
					Flags:      Write | DenyOOM | Fast,
					Category:   CategoryGeneric,
					Since:      "0.4.0",
					Complexity: "O(1), mostly",
					Run:        t.scripts.atHome(t.sessionOpen),
					Summary: "Opens or resumes a session, and returns its highest executed sequence number. " +
						"An idle session expires after its TTL.",
				},
				{
					Name:       "SESSION CLOSE",
					Arity:      3,
					Syntax:     "session",
					Flags:      Write | Fast,
					Category:   CategoryGeneric,
					Since:      "0.4.0",
					Complexity: "O(1)",
					Run:        t.scripts.atHome(t.sessionClose),
					Summary:    "Forgets a session.",
				},
				{
					Name:       "SESSION INFO",
					Arity:      3,
					Syntax:     "session",
					Flags:      ReadOnly | Fast,
					Category:   CategoryGeneric,
					Since:      "0.4.0",
					Complexity: "O(N) in the replies that are kept",
					Run:        t.sessionInfo,
					Summary:    "Describes a session.",
				},
				{
					Name:       "SESSION COUNT",
					Arity:      2,
					Flags:      ReadOnly | Fast,
					Category:   CategoryGeneric,
					Since:      "0.4.0",
					Complexity: "O(1)",
					Run:        cmdSessionCount,
					Summary:    "Returns the number of sessions.",
				},
				helpSpec("SESSION", CategoryGeneric, "0.4.0"),
			},
		},
	}
}

// wrappedInONCE finds the command that a ONCE call executes. The reply is the error if ONCE cannot execute it.
func (t *versionTable) wrappedInONCE(args [][]byte) (*Spec, resp.Reply) {
	call := args[onceArgs:]
	if spec := t.Lookup(call[0]); spec != nil && (spec.Wrapped != nil || spec.Name == "SESSION") {
		return nil, notOnce(spec)
	}
	spec, bad := t.Resolve(call)
	switch {
	case bad.IsError():
		return nil, bad
	case spec.Run == nil || !spec.Flags.IsWrite() || spec.Flags&(Blocking|NoMulti) != 0,
		spec.Name == "ACL SETUSER": // its passwords would reach the log
		return nil, notOnce(spec)
	}
	return spec, resp.Reply{}
}

func notOnce(spec *Spec) resp.Reply {
	return errorf("'%s' can't be executed by ONCE: it has to be a command that writes, and does not wait",
		spec.fullName)
}

// keysOfONCE returns the keys of the wrapped call.
func (t *versionTable) keysOfONCE(args [][]byte) []Key {
	if len(args) <= onceArgs {
		return nil
	}
	spec, bad := t.wrappedInONCE(args)
	if bad.IsError() {
		return nil
	}
	var keys []Key
	for _, key := range spec.CallKeys(args[onceArgs:]) {
		keys = append(keys, Key{Index: key.Index + onceArgs, Flags: key.Flags})
	}
	return keys
}

func (t *versionTable) once(tx *fsm.Txn, args [][]byte) resp.Reply {
	spec, bad := t.wrappedInONCE(args)
	if bad.IsError() {
		return bad
	}
	call, bad := t.findSession(tx, args)
	if bad.IsError() {
		return bad
	}
	session, sequence := call.session, call.sequence
	done := session.Find(sequence)
	if done == nil && sequence <= session.Floor {
		return withLimit(tx, errSequenceOld, "at most %d calls may be in flight", fsm.SessionWindow)
	}
	if done == nil && isFenced(tx) {
		tx.CutOff(ErrFenced)
	}
	var reply resp.Reply
	if done != nil {
		reply = storedReply(tx, done)
	} else {
		reply = spec.run(tx, args[onceArgs:])
		session.Add(sequence, encodeReply(&reply))
	}
	session.Forget(call.acknowledged)
	tx.SaveSession(call.key, session)
	return reply
}

// onceCall is a ONCE call whose session exists.
type onceCall struct {
	key                    []byte
	session                *fsm.Session
	sequence, acknowledged uint64
}

func (t *versionTable) findSession(tx *fsm.Txn, args [][]byte) (onceCall, resp.Reply) {
	if r := t.scripts.records.Of(tx); r.HasCopies() {
		return t.findSessionCopy(tx, r, args)
	}
	sequence, acknowledged, bad := parseSequenceNumbers(args)
	if bad.IsError() {
		return onceCall{}, bad
	}
	key := t.sessionKey(tx, args[1])
	session, _ := tx.Session(key)
	if session == nil {
		return onceCall{}, errNoSession
	}
	return onceCall{key: key, session: session, sequence: sequence, acknowledged: acknowledged}, resp.Reply{}
}

// sessionKey returns the key under which the session with this name is stored. Since sessions keep replies,
// each user with limited permissions has sessions of its own, which a later user of the same name does not
// inherit. Users with all permissions share theirs.
func (t *versionTable) sessionKey(tx *fsm.Txn, name []byte) []byte {
	return t.sessionKeyOf(tx, tx.Caller(), name)
}

func (t *versionTable) sessionKeyOf(tx *fsm.Txn, owner string, name []byte) []byte {
	var born uint64
	if owner != "" {
		if u := t.users.lookup(tx, owner); u != nil && u.Unlimited() {
			owner = ""
		} else if u != nil {
			born = u.Born
		}
	}
	key := append(binary.AppendUvarint(nil, uint64(len(owner))), owner...)
	if owner != "" {
		key = binary.BigEndian.AppendUint64(key, born)
	}
	return append(key, name...)
}

// encodeReply returns a reply as sessions store it, or nil if it is too long.
func encodeReply(reply *resp.Reply) []byte {
	b, ok := resp.AppendStored(nil, reply, fsm.SessionReplyMax)
	if !ok {
		return nil
	}
	return b
}

// storedReply returns the reply of a call that was executed before.
func storedReply(tx *fsm.Txn, done *fsm.Done) resp.Reply {
	if len(done.Reply) == 0 {
		return errReplyGone
	}
	reply, err := resp.ParseStored(done.Reply)
	if err != nil {
		tx.Fail(err)
	}
	return reply
}

// parseSequenceNumbers parses the sequence number of a ONCE call or a claim, and the one up to which the client has
// received the replies.
func parseSequenceNumbers(args [][]byte) (sequence, acknowledged uint64, bad resp.Reply) {
	sequence, bad = parseSequence(args[2])
	if bad.IsError() {
		return 0, 0, bad
	}
	n, ok := parseInt(args[3])
	if !ok || n < 0 || uint64(n) >= sequence {
		return 0, 0, errAcknowledge
	}
	return sequence, uint64(n), resp.Reply{}
}

func parseSequence(arg []byte) (uint64, resp.Reply) {
	n, ok := parseInt(arg)
	if !ok || n < 1 {
		return 0, errSequence
	}
	return uint64(n), resp.Reply{}
}

func (t *versionTable) sessionOpen(tx *fsm.Txn, args [][]byte) resp.Reply {
	if n := len(args[2]); n == 0 || n > sessionNameMax {
		return errSessionName
	}
	ttl := int64(sessionTTLDefault)
	given := len(args) == 5 && isOption(args[3], "TTL")
	if len(args) != 3 && !given {
		return errSyntax
	}
	if given {
		var ok bool
		ttl, ok = parseInt(args[4])
		if !ok || ttl < sessionTTLMin || ttl > sessionTTLMax {
			return errSessionTTL
		}
	}
	name := t.sessionKey(tx, args[2])
	session, _ := tx.Session(name)
	if session == nil {
		session = &fsm.Session{TTL: ttl}
		if r := t.scripts.records.Of(tx); r != nil && r.Map.HomeCatalog {
			// After a restore, it takes a write to raise key versions above the session generations that the home shard
			// has lost.
			tx.SaveSession(name, session)
			session.Born = tx.HighestVersion() + 1 // its row takes that version, or a higher one
		}
	} else if given {
		session.TTL = ttl
	}
	tx.SaveSession(name, session)
	return resp.NewInt(int64(session.Highest))
}

func (t *versionTable) sessionClose(tx *fsm.Txn, args [][]byte) resp.Reply {
	return boolReply(tx.DropSession(t.sessionKey(tx, args[2])))
}

func (t *versionTable) sessionInfo(tx *fsm.Txn, args [][]byte) resp.Reply {
	session, expireAt := tx.Session(t.sessionKey(tx, args[2]))
	if session == nil {
		return resp.Nil
	}
	return resp.NewMap([]resp.Reply{
		resp.NewBulkString("ttl"), resp.NewInt(session.TTL),
		resp.NewBulkString("left"), resp.NewInt(expireAt - tx.Now()),
		resp.NewBulkString("highest"), resp.NewInt(int64(session.Highest)),
		resp.NewBulkString("forgotten"), resp.NewInt(int64(session.Floor)),
		resp.NewBulkString("remembered"), resp.NewInt(int64(session.Remembered())),
	})
}

func cmdSessionCount(tx *fsm.Txn, _ [][]byte) resp.Reply { return resp.NewInt(tx.Sessions()) }

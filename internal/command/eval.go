package command

import (
	"bytes"
	"crypto/sha1"
	"encoding/hex"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/running"
	"redoubt/internal/redis/resp"
)

const (
	scriptFlags = NoScript | SkipMonitor | Stale | NoMandatoryKeys

	scriptDiffers = "A script that writes runs on every node, and fails after `lua-instruction-limit` instructions. " +
		"A read-only script runs on this node and does not block other clients. Scripts can't call " +
		"node-specific commands such as INFO."
)

var (
	killTips = []string{"request_policy:all_shards", "response_policy:one_succeeded"}
)

const (
	worstCase   = "We cannot tell how the keys will be used so we assume the worst, RW and UPDATE"
	worstCaseRO = "We cannot tell how the keys will be used so we assume the worst, RO and ACCESS"
)

func scriptCallSpec(
	name string, flags Flags, notes, since, summary string, run func(*fsm.Txn, [][]byte) resp.Reply,
) Spec {
	keys := countedKeys(2, KeyRW|KeyAccess|KeyUpdate)
	if flags&ReadOnly != 0 {
		keys = countedKeys(2, KeyRO|KeyAccess)
	}
	keys[0].Notes = notes
	return Spec{
		Name:       name,
		Arity:      -3,
		Flags:      scriptFlags | flags,
		Keys:       keys,
		Category:   CategoryScripting,
		Since:      since,
		Complexity: "as the script",
		Summary:    summary,
		Differs:    scriptDiffers,
		Run:        run,
	}
}

// scriptCommands returns the commands for scripts.
func (t *versionTable) scriptCommands() []Spec {
	s := t.scripts
	return []Spec{
		scriptCallSpec("EVAL", WriteSystem|RunsScript, worstCase, "2.6.0", "Runs a Lua script.", t.eval(false, false)).
			withSyntax("script numkeys [key...] [arg...]"),
		scriptCallSpec("EVAL_RO", ReadOnly|RunsScript, worstCaseRO, "7.0.0", "Runs a Lua script that does not write.",
			t.eval(false, true)).
			withSyntax("script numkeys [key...] [arg...]"),
		scriptCallSpec("EVALSHA", WriteSystem|RunsScript, "", "2.6.0",
			"Runs a Lua script that the server knows, by its SHA-1.", t.eval(true, false)).
			withSyntax("sha1 numkeys [key...] [arg...]"),
		scriptCallSpec("EVALSHA_RO", ReadOnly|RunsScript, "", "7.0.0",
			"Runs a Lua script that the server knows, by its SHA-1, and that does not write.",
			t.eval(true, true)).withSyntax("sha1 numkeys [key...] [arg...]"),
		{
			Name:     RememberScript,
			Arity:    2,
			Flags:    Write | Internal | WhileFollowing,
			Category: CategoryScripting,
			Since:    "0.1.0",
			Summary:  "Stores a script that was run as a read.",
			Run:      s.cmdRemember,
		},
		{
			Name:     "NODE|TIME",
			Arity:    2,
			Flags:    Write | Internal | WhileFollowing,
			Version:  gate.RisingTime,
			Category: CategoryScripting,
			Since:    "0.9.0",
			Summary:  "Returns the time as scripts see it.",
			Run:      cmdNodeTime,
		},
		{
			Name:     "NODE|NOWRITES",
			Arity:    3,
			Flags:    ReadOnly | Internal,
			Category: CategoryScripting,
			Since:    "0.9.0",
			Summary:  "Tells whether a script or a function has the flag no-writes.",
			Run:      s.cmdNoWrites,
		},
		{
			Name:     "COUNTPROGRAMS",
			Arity:    1,
			Flags:    ReadOnly | Internal,
			Category: CategoryScripting,
			Since:    "0.1.0",
			Summary:  "Counts scripts, libraries and functions.",
			Run:      cmdCountPrograms,
		},
		{
			Name:       "SCRIPT",
			Arity:      -2,
			Category:   CategoryScripting,
			Since:      "2.6.0",
			Complexity: "as the subcommand",
			Summary:    "Looks after the scripts that the server knows.",
			Help: []string{
				"DEBUG (YES|SYNC|NO)", "    There is no debugger: only NO.",
				"EXISTS <sha1> [<sha1> ...]", "    Tells which scripts are known.",
				"FLUSH [ASYNC|SYNC]", "    Forgets all scripts, on all nodes.",
				"KILL", "    Ends the scripts that run on this node and have not written.",
				"LOAD <script>", "    Makes a script known to all nodes without running it.",
				"SHOW <sha1>", "    Returns the source of a script.",
			},
			Sub: []Spec{
				scriptSub("DEBUG", 3, NoScript, "3.2.0", "O(1)", nil, "Would set the debug mode.", nil).withSyntax(
					"(mode: YES | SYNC | NO)"),
				scriptSub("EXISTS", -3, NoScript|ReadSystem, "2.6.0", "O(N), N scripts",
					[]string{"request_policy:all_shards", "response_policy:agg_logical_and"},
					"Tells which scripts are known.", cmdScriptExists).
					withSyntax("sha1..."),
				scriptSub("FLUSH", -2, NoScript|WriteSystem, "2.6.0", "O(1)", tipsNodes, "Forgets all scripts.",
					cmdScriptFlush).
					withSyntax("[flush-type: ASYNC | SYNC]"),
				scriptSub("HELP", 2, Loading|Stale, "5.0.0", "O(1)", nil, "Lists the subcommands.", nil),
				scriptSub("KILL", 2, NoScript|AllowBusy, "2.6.0", "O(1)", killTips,
					"Ends a script that has not written.", nil),
				scriptSub("LOAD", 3, NoScript|Stale|WriteSystem, "2.6.0", "O(N), N bytes", tipsNodes,
					"Makes a script known.", s.cmdScriptLoad).
					withSyntax("script"),
				scriptSub("SHOW", 3, NoScript|Stale|ReadSystem, "8.0.0", "O(N), N bytes", nil,
					"Returns the source of a script.", cmdScriptShow).
					withSyntax("sha1"),
			},
		},
	}
}

func scriptSub(name string, arity int, flags Flags, since, complexity string, tips []string, summary string,
	run func(*fsm.Txn, [][]byte) resp.Reply) Spec {
	s := Spec{
		Name:       "SCRIPT " + name,
		Arity:      arity,
		Flags:      flags,
		Category:   CategoryScripting,
		Since:      since,
		Complexity: complexity,
		Tips:       tips,
		Summary:    summary,
		Run:        run,
	}
	switch name {
	case "DEBUG":
		s.Differs = "There is no debugger. A client that enables debugging can't run scripts until `SCRIPT DEBUG NO`."
	case "KILL":
		s.Differs = "Ends only scripts that have not written, on this node or " +
			"[any shard](sharded-commands.md#changed-behaviour). " +
			"`lua-instruction-limit` ends all others."
	case "SHOW":
		s.Origin = OtherServer
		s.Version = gate.ValkeyCommands
		s.Differs = "From Valkey 8.0."
	}
	return s
}

var (
	errNoScript       = resp.NewError("NOSCRIPT No matching script. Please use EVAL.")
	errNoScriptToShow = resp.NewError("NOSCRIPT No matching script.")
	errKeysNegative   = resp.NewError("ERR Number of keys can't be negative")
	errKeysBad        = resp.NewError("ERR Bad number of keys provided")
	errScriptFlush    = resp.NewError("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	errNoMoreFunction = resp.NewError("ERR Function not found")
)

// parseSHA parses the SHA-1 of a script.
func parseSHA(digits []byte) (sha [shaBytes]byte, ok bool) {
	if len(digits) != 2*shaBytes {
		return sha, false
	}
	_, err := hex.Decode(sha[:], digits)
	return sha, err == nil
}

func hexSHA(sha [shaBytes]byte) string { return hex.EncodeToString(sha[:]) }

// scriptKeys returns a call's KEYS and ARGV. notInteger is the command's error for a non-integer numkeys.
func scriptKeys(args [][]byte, notInteger resp.Reply) (keys, argv [][]byte, bad resp.Reply) {
	keys, argv, problem := splitKeys(args[2:])
	switch problem {
	case numKeysNotInteger:
		bad = notInteger
	case numKeysTooMany:
		bad = errTooManyKeys
	case numKeysNegative:
		bad = errKeysNegative
	}
	return keys, argv, bad
}

// eval returns the Run of EVAL, EVALSHA, EVAL_RO and EVALSHA_RO.
func (t *versionTable) eval(bySHA, ro bool) func(tx *fsm.Txn, args [][]byte) resp.Reply {
	s := t.scripts
	return func(tx *fsm.Txn, args [][]byte) resp.Reply {
		if bySHA && len(args[1]) != 2*shaBytes {
			return errNoScript
		}
		keys, argv, bad := scriptKeys(args, errNotInteger)
		if bad.IsError() {
			return bad
		}
		var p *program
		if bySHA {
			p, bad = s.find(tx, args[1])
		} else {
			p, bad = s.add(tx, args[1])
		}
		if bad.IsError() {
			return bad
		}
		c := t.newScriptCall(tx, running.Run{Eval: true, Name: p.name, Args: args})
		c.program = p.Program
		c.flags = p.Flags
		return c.start(ro, keys, argv)
	}
}

// find looks up a script by its hexadecimal SHA-1. The script must be stored in the state, not merely cached.
func (s *Scripts) find(tx *fsm.Txn, digits []byte) (*program, resp.Reply) {
	sha, ok := parseSHA(digits)
	if !ok {
		return nil, errNoScript
	}
	p := s.known(nil, &sha)
	if p == nil {
		text, ok := tx.Script(bytes.Clone(sha[:])) // sha itself would be allocated in every call
		if !ok {
			return nil, errNoScript
		}
		var err error
		if p, err = s.compiled(tx, text, sha); err != nil {
			return nil, errorf("%s", err)
		}
	} else if _, ok := tx.Script(p.sha[:]); !ok {
		return nil, errNoScript
	}
	p.note(true)
	return p, resp.Reply{}
}

// add compiles a script, and stores it unless this is a read.
func (s *Scripts) add(tx *fsm.Txn, text []byte) (*program, resp.Reply) {
	p := s.known(text, nil)
	if p == nil {
		var err error
		if p, err = s.compiled(tx, text, sha1.Sum(text)); err != nil {
			return nil, errorf("%s", err)
		}
	}
	_, stored := tx.Script(p.sha[:])
	if !stored && tx.CanWrite() || tx.Replays() { // a followed server never evicts scripts
		tx.AddScript(p.sha[:], text, tx.Replays())
		stored = true
	}
	p.note(stored)
	if !stored && !tx.MayBlock() { // the node has to log the script after the read
		return nil, errAborted
	}
	return p, resp.Reply{}
}

// note records whether the script is stored in the state.
func (p *program) note(stored bool) {
	if p.stored.Load() != stored {
		p.stored.Store(stored)
	}
}

func (s *Scripts) cmdRemember(tx *fsm.Txn, args [][]byte) resp.Reply {
	_, bad := s.add(tx, args[1])
	if bad.IsError() {
		return bad
	}
	return resp.OK
}

func (s *Scripts) cmdScriptLoad(tx *fsm.Txn, args [][]byte) resp.Reply {
	sha := sha1.Sum(args[2])
	p, err := s.compiled(tx, args[2], sha)
	if err != nil {
		return errorf("%s", err)
	}
	tx.AddScript(sha[:], args[2], true)
	p.note(true)
	return resp.NewBulkString(p.name)
}

func cmdScriptExists(tx *fsm.Txn, args [][]byte) resp.Reply {
	return resp.ArrayFrom(args[2:], func(digits []byte) resp.Reply {
		sha, found := parseSHA(digits)
		if found {
			_, found = tx.Script(sha[:])
		}
		return boolReply(found)
	})
}

func cmdScriptShow(tx *fsm.Txn, args [][]byte) resp.Reply {
	source := cmdScriptText(tx, args[1:])
	if source.IsNull() {
		return errNoScriptToShow
	}
	return source
}

func cmdScriptFlush(tx *fsm.Txn, args [][]byte) resp.Reply {
	if len(args) > 2 && (len(args) > 3 || !isOption(args[2], "SYNC") && !isOption(args[2], "ASYNC")) {
		return errScriptFlush
	}
	if tx.RefusesWrites() && !isFenced(tx) { // before Redis 7, a source may send the digests of its scripts
		return ErrFollowing
	}
	tx.ClearScripts()
	return resp.OK
}

func cmdCountPrograms(tx *fsm.Txn, _ [][]byte) resp.Reply {
	p := tx.Programs()
	return resp.ArrayOf(resp.NewInt(p.Scripts), resp.NewInt(p.Libraries), resp.NewInt(p.Functions),
		resp.NewInt(p.ScriptBytes),
		resp.NewInt(p.LibraryBytes))
}

// CountProgramsCall returns the call that counts scripts and libraries; see ReadPrograms.
func CountProgramsCall() fsm.Call {
	return fsm.Call{Args: [][]byte{[]byte("COUNTPROGRAMS")}, Read: true}
}

// ReadPrograms decodes the reply to CountProgramsCall.
func ReadPrograms(r resp.Reply) (p fsm.Programs) {
	if len(r.Elems) == 5 {
		p = fsm.Programs{
			Scripts:      r.Elems[0].Int,
			Libraries:    r.Elems[1].Int,
			Functions:    r.Elems[2].Int,
			ScriptBytes:  r.Elems[3].Int,
			LibraryBytes: r.Elems[4].Int,
		}
	}
	return p
}

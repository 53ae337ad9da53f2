package command

import (
	"errors"
	"math"
	"sync"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/running"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/script"
)

// Redis's errors for calls of scripts.
var (
	errScriptUnknown = resp.NewError("ERR Unknown Redis command called from script")
	errScriptArity   = resp.NewError("ERR Wrong number of args calling Redis command from script")
	errScriptForbids = resp.NewError("ERR This Redis command is not allowed from script")
	errScriptDocs    = resp.NewError(
		"ERR The texts of COMMAND DOCS differ between releases: a script that writes can't use them")
	errScriptReadOnly = resp.NewError("ERR Write commands are not allowed from read-only scripts.")
	errScriptRO       = resp.NewError("ERR Can not execute a script with write flag using *_ro command.")
	errScriptOOM      = resp.NewError(
		"OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'")

	errScriptFollowing = resp.NewError("READONLY Can not run script with write flag on readonly replica")
)

const (
	// defaultInstructions is the default of lua-instruction-limit, which bounds scripts in the log. It lets
	// scripts empty queues of some hundred thousand jobs. defaultInstructions1 is that of cluster version 1.
	defaultInstructions  = 200_000_000
	defaultInstructions1 = 20_000_000
	// stopsAttached is the number of stop checks after which a read-only script releases the lock that blocks log
	// application.
	stopsAttached = 4
	// stopCost is the work between two stop checks, in units of cost.
	stopCost = 2500
	// leftAfter is the run time in milliseconds after which a read-only script is stopped if its client has
	// disconnected. A client that has only closed its sending side still gets the replies of quicker scripts.
	leftAfter = 5000
	// A read-only script counts as large once it uses about 1/largeShare of a logged script's memory limit. The
	// threshold is clamped to these bounds.
	largeShare, largeBytesMin, largeBytesMax = 32, 4 << 20, 64 << 20
)

// scriptCall is a run of a script or a function. It implements script.Host.
type scriptCall struct {
	table   *versionTable
	tx      *fsm.Txn
	program *script.Program // nil for a function
	library *script.Library // nil for a script
	flags   script.Flags
	run     running.Run
	slot    scriptSlot
	missed  missedQuestions
	clock   scriptClock

	readOnly   bool // commands that write are refused
	needsRoom  bool // enforce memory limits until the script's first write
	full       bool // the data set was full when the script started
	wrote      bool
	refused    bool // a command has returned errScriptPlace
	calling    bool // a command is running
	stops      int
	used       int64      // see script.Options
	dropsReply bool       // see script.Options
	reply      resp.Reply // of the running command; a variable would be allocated, since the tracer gets its address

	stopFunc  func(more int64) error // the method stop, bound once
	largeFunc func()                 // the same for becomeLarge
}

var scriptCalls = sync.Pool{New: func() any {
	c := new(scriptCall)
	c.stopFunc = c.stop
	c.largeFunc = c.becomeLarge
	return c
}}

// newScriptCall returns a scriptCall for one call of start. The caller sets flags, and program or library.
func (t *versionTable) newScriptCall(tx *fsm.Txn, run running.Run) *scriptCall {
	c := scriptCalls.Get().(*scriptCall)
	c.table = t
	c.tx = tx
	c.run = run
	return c
}

func (c *scriptCall) release() {
	stop, large := c.stopFunc, c.largeFunc
	*c = scriptCall{}
	c.stopFunc = stop
	c.largeFunc = large
	scriptCalls.Put(c)
}

var errScriptEnds = errors.New("the script has to end")

// start runs the script or the function, and releases c.
func (c *scriptCall) start(ro bool, keys, argv [][]byte) (reply resp.Reply) {
	defer c.release()
	compat := c.flags&script.Compat != 0
	c.readOnly = ro || !compat && c.flags&script.NoWrites != 0
	switch {
	case compat:
	case c.tx.Clustered() && c.flags&script.NoCluster != 0:
		return errScriptNoCluster
	case ro && c.flags&script.NoWrites == 0:
		return errScriptRO
	case isFenced(c.tx) && c.flags&script.NoWrites == 0:
		return ErrFenced
	case c.tx.RefusesWrites() && c.flags&script.NoWrites == 0:
		return errScriptFollowing
	case c.flags&(script.AllowOOM|script.NoWrites) == 0 && c.tx.OverMemoryLimit():
		return errScriptOOM
	}
	c.needsRoom = compat || c.flags&script.AllowOOM == 0
	c.full = c.tx.DataSetIsFull()
	if c.tx.Clustered() {
		c.slot = slotOfKeys(keys)
	} else if c.tx.Ownership() != nil {
		c.slot = placeOfScript(c.tx, keys)
	}
	before := c.tx.Cost()
	o := script.Options{
		Name:         c.run.Name,
		Seed:         c.tx.Rand(),
		Stop:         c.stopFunc,
		CountLoading: c.tx.Version() >= gate.ScriptRules,
		WrapInts:     c.tx.Version() >= gate.ScriptRules,
		ValkeyNames:  c.tx.Version() >= gate.ValkeyNames,
		Used:         &c.used,
		DropsReply:   &c.dropsReply,
		Limits:       script.Limits{Instructions: math.MaxInt64},
	}
	o.ReplyProtocol = c.tx.Protocol()
	if c.tx.Replays() {
		o.Seed = 0 // as in the versions of Redis that send scripts to their replicas
	}
	if c.tx.InLog() {
		o.Limits.Instructions = instructionLimit(c.tx.Settings())
		o.Limits.Memory = c.tx.UnitBytes()
	} else {
		o.Large, o.Limits.Memory = c.largeFunc, min(max(c.tx.UnitBytes()/largeShare, largeBytesMin), largeBytesMax)
	}
	o.Limits.CountsReply = !c.tx.InLog() || c.tx.Version() >= gate.ScriptReplies
	c.table.scripts.Begin(&c.run, c.tx.InLog())
	defer c.run.End()
	c.tx.TraceScript()
	db := c.tx.DB()
	c.tx.SetInScript(true)
	c.guarded(keys, argv, &o, &reply)
	c.tx.SetInScript(false)
	c.tx.Use(db)
	c.tx.AddScriptCost(c.used - (c.tx.Cost() - before))
	cause := reply.Cause
	if c.tx.Version() < gate.Causes {
		cause = decodeScriptLimit(reply.Text)
	}
	switch {
	case c.tx.Aborted():
		reply.Drop()
		return errAborted
	case len(c.missed.all) > 0:
		reply.Drop()
		c.tx.Recount(c.missed.all)
	case c.refused && decodeUncaught(&reply):
		c.tx.Refuse(errScriptPlace)
	case c.tx.CanWrite() && c.tx.Version() >= gate.Bounds && script.IsLimit(cause):
		c.tx.CutOff(errorf("%s, and has written nothing: see %s", reply.Text[len("ERR "):], raises(cause)))
	}
	if reply.IsError() && c.tx.Ownership() != nil {
		reply.Text = escapeMoved(reply.Text)
	}
	return reply
}

// raises returns the name of the setting that raises a limit.
func raises(limit resp.Cause) string {
	if limit == resp.CauseScriptMemory {
		return "cache-bytes"
	}
	return "lua-instruction-limit"
}

// guarded runs the script. A panic of the interpreter is a bug that occurs on all nodes alike, and becomes an error
// reply. A panic of a command is passed on: see runCommand.
func (c *scriptCall) guarded(keys, argv [][]byte, o *script.Options, reply *resp.Reply) {
	defer func() {
		if c.calling {
			return
		}
		if r := recover(); r != nil {
			*reply = errorf("internal error: the script was ended")
		}
	}()
	if c.program != nil {
		*reply = c.program.Run(c, keys, argv, *o)
	} else {
		*reply = c.library.Call(o.Name, c, keys, argv, *o)
	}
}

func instructionLimit(s fsm.Settings) int64 {
	switch {
	case s.Instructions == 0 && s.Version >= gate.Bounds:
		return defaultInstructions
	case s.Instructions == 0:
		return defaultInstructions1
	}
	return s.Instructions
}

// stop returns an error if the script uses too much memory or was killed. The interpreter calls it regularly, and
// before large allocations. Neither stops a script in the log, since the nodes would stop it at different instructions.
func (c *scriptCall) stop(more int64) error {
	c.stops++
	if c.stops > 1 {
		c.tx.Progress(stopCost)
	}
	switch {
	case c.tx.Aborted() || c.missed.full():
		return errScriptEnds
	case c.tx.InLog() || c.stops == 1 && more == 0: // the first call comes before the first instruction
		return nil
	case !c.tx.MayBlock():
		return errScriptEnds
	case c.stops < stopsAttached && more == 0:
		return nil
	}
	if err := c.run.MustEnd(more); err != nil {
		return err
	}
	node := c.tx.Node()
	if !node.Yield() || c.run.Elapsed() > leftAfter && !c.mayStillWrite() && node.Abandoned() {
		return errScriptEnds
	}
	return nil
}

// mayStillWrite reports whether a script that is tried as a read could yet come to a write, and succeed in the log.
func (c *scriptCall) mayStillWrite() bool {
	return !c.readOnly && int64(c.stops)*script.StopInterval < instructionLimit(c.tx.Settings())
}

// becomeLarge waits until a read-only script may run as the node's only large read, a right that it holds until it
// ends. Process memory growth can then be attributed to the script.
func (c *scriptCall) becomeLarge() {
	all := c.tx.Gather()
	all.Add(c.tx.UnitBytes())
	c.run.WatchGrowth()
}

// MayReplicate reports whether Redis treats a command without the flag "write" as a write in read-only scripts and
// during a pause.
func MayReplicate(name string) bool {
	return name == "PUBLISH" || name == "SPUBLISH" || name == "PFCOUNT"
}

// Call implements script.Host.
func (c *scriptCall) Call(args [][]byte) (reply resp.Reply, cost int64) {
	before := c.tx.Cost()
	spec := c.table.Find(args)
	reply = c.admit(spec, args)
	if reply.IsError() {
		return reply, c.tx.Cost() - before
	}
	c.do(spec, args)
	c.tx.TraceCall(args, &c.reply)
	reply = c.reply
	c.reply = resp.Reply{}
	return reply, c.tx.Cost() - before
}

// lacksRoom reports whether a command may add to a data set or a database that is full.
func (c *scriptCall) lacksRoom(spec *Spec, args [][]byte) bool {
	db, grows := spec.GrownDatabase(c.tx.DB(), args)
	return c.full && spec.Flags&DenyOOM != 0 || grows && c.tx.DatabaseIsFull(db)
}

// admit returns the error for a command that the script must not call, and the zero Reply otherwise.
func (c *scriptCall) admit(spec *Spec, args [][]byte) resp.Reply {
	if c.tx.Aborted() {
		return errAborted
	}
	if spec == nil || spec.Flags&Internal != 0 {
		return errScriptUnknown
	}
	writes := spec.Flags.IsWrite()
	switch {
	case !spec.arityFits(len(args)):
		return errScriptArity
	case spec.Flags&NoScript != 0:
		return errScriptForbids
	}
	if d := c.table.denies(c.tx, spec, args); d.Reason != acl.NotDenied {
		return c.table.deniedInScript(c.tx, spec, args, d)
	}
	switch effect := writes || spec.Name == "PUBLISH" || spec.Name == "SPUBLISH"; {
	case c.readOnly && (writes || MayReplicate(spec.Name)):
		return errScriptReadOnly
	case effect && !c.tx.CanWrite() && c.tx.Node().IsReadOnly():
		return ErrFollowing
	case effect && !c.mayHaveEffect(spec):
		return errAborted
	case blocks(spec, args) && c.tx.Version() < gate.BlockInScripts:
		return errorf("%s command is not allowed with BLOCK option from scripts", spec.FullName())
	case c.needsRoom && !c.wrote && c.lacksRoom(spec, args):
		return OutOfMemory
	}
	c.wrote = c.wrote || writes
	if c.tx.Clustered() {
		return c.checkSlot(spec, args)
	}
	return resp.Reply{}
}

// mayHaveEffect reports whether a command that writes or publishes may run. If not, the script has to run in the log.
func (c *scriptCall) mayHaveEffect(spec *Spec) bool {
	if !spec.mayBeTried() || !c.tx.CanWrite() && !c.tx.TriesWrites() {
		c.tx.NeedLog()
		return c.tx.CanWrite()
	}
	return true
}

// do executes a command after all checks, and sets c.reply.
func (c *scriptCall) do(spec *Spec, args [][]byte) {
	if spec.Run == nil {
		c.reply = c.atNode(spec, args)
		return
	}
	if c.tx.Ownership() != nil && !c.checkPlace(spec, args) {
		c.refused = true
		c.reply = errScriptPlace
		return
	}
	spec.trackReads(c.tx, args)
	if !spec.Flags.IsWrite() || c.tx.CanWrite() {
		c.runCommand(spec, args)
		return
	}
	c.reply = c.tx.TryWrite(func() resp.Reply { return spec.run(c.tx, args) })
	if c.tx.Aborted() {
		c.reply.Drop()
		c.reply = errAborted
	}
}

// runCommand runs a command. After a panic of the command, everything that the script has written is undone: the
// interpreter catches all panics.
func (c *scriptCall) runCommand(spec *Spec, args [][]byte) {
	c.calling = true
	defer func() {
		if c.calling && c.tx.Version() >= gate.Bounds {
			cause := recover()
			c.tx.NotePanic(cause)
			panic(cause)
		}
	}()
	if spec.takesAwaited(c.tx, args) {
		c.tx.YieldToWaiters()
	}
	c.reply = spec.run(c.tx, args)
	c.calling = false
}

// blocks reports whether an XREAD or XREADGROUP call has the option BLOCK.
func blocks(spec *Spec, args [][]byte) bool {
	if spec.Name != "XREAD" && spec.Name != "XREADGROUP" {
		return false
	}
	for _, arg := range args[1:] {
		switch {
		case isOption(arg, "STREAMS"):
			return false
		case isOption(arg, "BLOCK"):
			return true
		}
	}
	return false
}

// atNode lets scripts run commands that package server normally executes, provided that the reply is the same on every
// node.
func (c *scriptCall) atNode(spec *Spec, args [][]byte) resp.Reply {
	switch spec.Name {
	case "SELECT":
		if db, bad := parseInt32(args[1]); c.tx.Clustered() && !bad.IsError() && db != 0 {
			return ErrOneDatabase
		}
		db, bad := ParseDB(args[1])
		if bad.IsError() {
			return bad
		}
		c.tx.Use(db)
		return resp.OK
	case "CLUSTER KEYSLOT":
		if c.tx.Clustered() || c.tx.Ownership() != nil {
			return resp.NewInt(int64(fsm.Slot(args[2])))
		}
	case "PING":
		return Ping(args)
	case "PUBLISH", "SPUBLISH":
		return c.publish(spec.Name == "SPUBLISH", args[1], args[2])
	case "PUBSUB NUMSUB", "PUBSUB SHARDNUMSUB", "PUBSUB NUMPAT", "PUBSUB CHANNELS", "PUBSUB SHARDCHANNELS":
		return c.pubSub(spec, args)
	case "ECHO":
		return resp.NewBulk(args[1])
	case "TIME":
		return timeReply(c.microseconds())
	case "COMMAND DOCS":
		if c.tx.Node() == nil && c.tx.Version() >= gate.ArgumentDocs {
			return errScriptDocs
		}
		return c.table.CommandReply(args)
	case "COMMAND", "COMMAND COUNT", "COMMAND GETKEYS", "COMMAND GETKEYSANDFLAGS", "COMMAND INFO", "COMMAND LIST":
		return c.table.CommandReply(args)
	case "WAIT", "WAITAOF":
		return resp.NewInt(0)
	}
	return errScriptForbids
}

// Allowed implements script.Host.
func (c *scriptCall) Allowed(args [][]byte) (allowed, known bool) {
	t := c.table
	spec := t.Find(args)
	if spec == nil || spec.Flags&Internal != 0 {
		return false, false
	}
	return t.denies(c.tx, spec, args).Reason == acl.NotDenied, true
}

// Log implements script.Host.
func (c *scriptCall) Log(level int, text string) {
	if c.tx.MayBlock() && !c.tx.Aborted() {
		c.table.scripts.Log(level, text)
	}
}

// SetRESP implements script.Host. It does nothing: replies do not depend on the version until they are encoded.
func (c *scriptCall) SetRESP(int) {}

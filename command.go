package redoubt

import (
	"redoubt/internal/command"
	"redoubt/internal/node/goargs"
	"redoubt/internal/redis/resp"
)

// Command defines a custom command for Config.Commands. Name, Arity, Flags and Func are required, as is Keys if any
// argument is a key. The descriptive fields are reported by COMMAND and COMMAND DOCS.
//
//	redoubt.Command{
//		Name: "DOUBLE", Arity: 2, Flags: redoubt.Write | redoubt.DenyOOM, Keys: redoubt.KeyAt(1),
//		Func: func(tx *redoubt.Tx, args [][]byte) redoubt.Reply {
//			n, err := tx.Call("INCRBY", args[1], 0).Int() // 0 if there is no such key
//			if err != nil {
//				return redoubt.ReplyOf(err)
//			}
//			return tx.Call("INCRBY", args[1], n)
//		},
//	}
type Command struct {
	// Name must be upper case. A subcommand's name starts with its container's, as in "TREE GET". If a later release
	// adds a built-in command with the same name, the custom command takes precedence.
	Name string
	// Arity is the number of arguments, including the command name. A negative arity -n means at least n.
	Arity int
	// Syntax describes the arguments for redis-cli's help, as in "key value... [COUNT count] [LEFT | RIGHT]".
	Syntax string
	Flags  Flags
	// Keys identifies the key arguments, for example KeyAt(1) for the first.
	Keys Keys
	// Func implements the command; args[0] is the command name. If Func returns an error reply or panics, its writes
	// are rolled back.
	//
	// Every replica executes a Write command independently, and they diverge unless all get the same result. Func must
	// therefore depend only on tx and args. Use tx.Now and tx.Rand for time and randomness, keep no other state, and do
	// no I/O.
	Func func(tx *Tx, args [][]byte) Reply
	// Added is the version of the application's command set that introduced this command, or 0 for the first version.
	// To allow rolling upgrades, the command fails with ErrNotEnabled until every node supports it.
	Added uint32
	// Sub makes the command a container that dispatches to these subcommands.
	Sub []Command

	Summary    string // one sentence
	Complexity string
	Group      string // default: custom
	Since      string // application version
	Tips       []string
	Help       []string // lines of the HELP subcommand

	DeprecatedSince string
	ReplacedBy      string
}

// Flags describe what a Command does and where it may be called.
type Flags uint32

// Every Command must set one of Write, ReadOnly and AtNode.
const (
	Write    = Flags(command.Write)    // may modify keys; replicated through the log and executed on every node
	ReadOnly = Flags(command.ReadOnly) // only reads keys; runs on the receiving node
	AtNode   = Flags(command.AtNode)   // implemented in server.Config.Handlers instead of Func
	DenyOOM  = Flags(command.DenyOOM)  // adds data; rejected when the memory limit is reached or the disk is full
	Fast     = Flags(command.Fast)     // takes constant or logarithmic time
	Admin    = Flags(command.Admin)    // in the ACL categories @admin and @dangerous
	NoScript = Flags(command.NoScript) // can't be called by scripts or other commands
	NoMulti  = Flags(command.NoMulti)  // can't be part of a transaction
)

// IsWrite reports whether the command is replicated through the log.
func (f Flags) IsWrite() bool { return command.Flags(f).IsWrite() }

// Names returns the flags as COMMAND reports them.
func (f Flags) Names() []string { return command.Flags(f).Names() }

// Keys identifies the key arguments of a Command. Create it with KeyAt or KeysFrom.
type Keys command.Keys

// KeyAt declares the arguments at the given indexes as keys; the command name is at index 0. Callers need ACL
// permission to read these keys and, for a Write command, to write them.
func KeyAt(indexes ...int) Keys {
	var keys Keys
	for _, index := range indexes {
		keys = append(keys, command.KeySpec{Flags: keyFlags, First: index, Step: 1})
	}
	return keys
}

// KeysFrom is like KeyAt for all arguments from index onwards.
func KeysFrom(index int) Keys {
	return Keys{{Flags: keyFlags, First: index, Last: -1, Step: 1}}
}

const keyFlags = command.KeyRW | command.KeyAccess | command.KeyUpdate

// Tx is the transaction in which a Command's Func runs. It sees the keyspace at a single log position. It may be used
// only on the goroutine that runs Func, and only until Func returns. After that, Call fails with ErrTxDone and the
// other methods do nothing.
type Tx struct{ tx *command.Tx }

// Call executes a built-in or custom command, whose writes become part of the calling command. It rejects commands that
// scripts cannot call, and rejects writes if the calling command is ReadOnly.
//
// Arguments are encoded as in Node.Do. Below cluster version 3, however, times are always encoded as data, so that all
// builds in the cluster write the same bytes.
func (tx *Tx) Call(name string, args ...any) Reply {
	words, err := goargs.Encode(args)
	if err != nil {
		return ReplyOf(err)
	}
	words = append([][]byte{[]byte(name)}, words...)
	if err := goargs.EncodeTimes(words, append([]any{nil}, args...), tx.tx.TimeUnits); err != nil {
		return ReplyOf(err)
	}
	reply, err := tx.tx.Call(words)
	if err != nil {
		return failed(err)
	}
	return ReplyOf(reply)
}

// Now returns the command's time in Unix milliseconds. It is the same on every node and never decreases, so it differs
// from wall-clock time after a majority of the clocks are set back. TIME returns the wall-clock time.
func (tx *Tx) Now() int64 { return tx.tx.Now() }

// Rand returns a pseudo-random number. In a Write command, every node sees the same sequence.
func (tx *Tx) Rand() uint64 { return tx.tx.Rand() }

// DB returns the number of the client's database.
func (tx *Tx) DB() int { return tx.tx.DB() }

// Writes reports whether this invocation may write. It is false even for a Write command if a read-only script called
// it.
func (tx *Tx) Writes() bool { return tx.tx.Writes() }

// Notify publishes a keyspace notification for a key. Its class is d (module) in notify-keyspace-events.
func (tx *Tx) Notify(event, key string) { tx.tx.Notify(event, key) }

// Publish sends a message to the subscribers of a channel on all nodes.
func (tx *Tx) Publish(channel, message string) { tx.tx.Publish(channel, message) }

// specs converts custom commands to command table entries.
func specs(commands []Command) []command.Spec {
	var all []command.Spec
	for _, c := range commands {
		s := command.Spec{
			Name:            c.Name,
			Arity:           c.Arity,
			Syntax:          c.Syntax,
			Flags:           command.Flags(c.Flags),
			Keys:            command.Keys(c.Keys),
			Added:           c.Added,
			Sub:             specs(c.Sub),
			Summary:         c.Summary,
			Complexity:      c.Complexity,
			Category:        command.Category(c.Group),
			Since:           c.Since,
			Tips:            c.Tips,
			Help:            c.Help,
			DeprecatedSince: c.DeprecatedSince,
			ReplacedBy:      c.ReplacedBy,
		}
		if c.Func != nil {
			s.Func = func(tx *command.Tx, args [][]byte) resp.Reply { return c.Func(&Tx{tx}, args).Reply() }
		}
		all = append(all, s)
	}
	return all
}

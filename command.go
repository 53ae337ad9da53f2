package redoubt

import (
	"redoubt/internal/command"
	"redoubt/internal/node/goargs"
	"redoubt/internal/redis/resp"
)

// Command is a command that the program adds to the built-in ones: see Config.Commands. Name, Arity, Flags and
// Func are required, and Keys if arguments are keys. The other fields are what COMMAND and COMMAND DOCS
// report.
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
	// Name is in upper case. That of a subcommand begins with the name of its container: "TREE GET". If a later
	// release has a built-in command of the same name, the name continues to refer to this command.
	Name string
	// Arity is the number of words in a call, the name included. A negative arity -n means n or more.
	Arity int
	// Syntax names the arguments in the help of redis-cli: "key value... [COUNT count] [LEFT | RIGHT]".
	Syntax string
	Flags  Flags
	// Keys says which arguments are keys: KeyAt(1) for the first one.
	Keys Keys
	// Func executes a call. args[0] is the name. Every node executes the calls of a command with the flag
	// Write, so Func must be a pure function of tx and args: no clock but tx.Now, no randomness but tx.Rand,
	// no state of its own, no files, no network. A call that returns an error reply or panics has written
	// nothing.
	Func func(tx *Tx, args [][]byte) Reply
	// Added is the version of the program's commands that introduced this command, or 0 for the first version. Nodes
	// refuse the command with ErrNotEnabled until all of them know it, which allows a rolling upgrade.
	Added uint32
	// Sub makes the command a container. Every call is then a call of one of these subcommands.
	Sub []Command

	Summary    string // one sentence
	Complexity string
	Group      string // default: custom
	Since      string // version of the program
	Tips       []string
	Help       []string // lines of the HELP subcommand

	DeprecatedSince string
	ReplacedBy      string
}

// Flags say what a Command does, and where it may be called.
type Flags uint32

// The flags of a Command. Every Command needs one of Write, ReadOnly and AtNode.
const (
	Write    = Flags(command.Write)    // may change keys: the calls go through the log, and every node executes them
	ReadOnly = Flags(command.ReadOnly) // only reads keys: runs on the node that was asked
	AtNode   = Flags(command.AtNode)   // has no Func but a handler in server.Config.Handlers
	DenyOOM  = Flags(command.DenyOOM)  // adds data: refused when the memory limit is reached or the disk is full
	Fast     = Flags(command.Fast)     // takes constant or logarithmic time
	Admin    = Flags(command.Admin)    // in the ACL categories @admin and @dangerous
	NoScript = Flags(command.NoScript) // can't be called by scripts or other commands
	NoMulti  = Flags(command.NoMulti)  // can't be part of a transaction
)

// IsWrite reports whether the calls of a command go through the log.
func (f Flags) IsWrite() bool { return command.Flags(f).IsWrite() }

// Names returns the flags as COMMAND reports them.
func (f Flags) Names() []string { return command.Flags(f).Names() }

// Keys says which arguments of a Command are keys. Use KeyAt or KeysFrom to create it.
type Keys command.Keys

// KeyAt says that the arguments with these indexes are keys. The name of the command has index 0. Users need
// permission to read these keys and, if the command has the flag Write, to write them.
func KeyAt(indexes ...int) Keys {
	var keys Keys
	for _, index := range indexes {
		keys = append(keys, command.KeySpec{Flags: keyFlags, First: index, Step: 1})
	}
	return keys
}

// KeysFrom says that all arguments from this index on are keys: see KeyAt.
func KeysFrom(index int) Keys {
	return Keys{{Flags: keyFlags, First: index, Last: -1, Step: 1}}
}

const keyFlags = command.KeyRW | command.KeyAccess | command.KeyUpdate

// Tx is the transaction in which the Func of a Command runs: it sees the keyspace at one log position. Only the
// goroutine that called Func may use it, and only until Func returns. After that Call answers with ErrTxDone, and the
// other methods do nothing.
type Tx struct{ tx *command.Tx }

// Call executes another command, built-in or added by the program. Its writes become part of the calling command. The
// arguments are as for Node.Do, except that times are always passed as data before cluster version 3, because all
// builds in a cluster have to write the same. The reply is an error for commands that scripts cannot call, and for
// writes if the calling command has the flag ReadOnly.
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

// Now returns the time of the call in milliseconds since 1970. It is the same on all nodes, and never decreases. It
// therefore differs from the time of day after the clocks of a majority were set back. TIME returns the time of day.
func (tx *Tx) Now() int64 { return tx.tx.Now() }

// Rand returns the next random number of the call. In a command that writes it is the same on all nodes.
func (tx *Tx) Rand() uint64 { return tx.tx.Rand() }

// DB returns the number of the client's database.
func (tx *Tx) DB() int { return tx.tx.DB() }

// Writes reports whether this call may write. A command with the flag Write may not write if a read-only script has
// called it.
func (tx *Tx) Writes() bool { return tx.tx.Writes() }

// Notify publishes a keyspace notification for a key. Its class is d (module) in notify-keyspace-events.
func (tx *Tx) Notify(event, key string) { tx.tx.Notify(event, key) }

// Publish sends a message to the subscribers of a channel on all nodes.
func (tx *Tx) Publish(channel, message string) { tx.tx.Publish(channel, message) }

// specs describes the commands to the command table.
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

package command

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/resp"
)

// ErrFollowing is the error for a write while the cluster follows a server.
var ErrFollowing = resp.NewFailure(resp.CauseReadOnly, "READONLY You can't write against a read only replica.")

// followCommands returns the commands that nodes log while the cluster follows a Redis server.
func (t *versionTable) followCommands() []Spec {
	spec := func(name string, arity int, flags Flags, summary string, run func(*fsm.Txn, [][]byte) resp.Reply) Spec {
		return Spec{
			Name:     name,
			Arity:    arity,
			Flags:    flags | Internal | WhileFollowing,
			Version:  gate.Following,
			Category: CategoryServer,
			Since:    "0.7.0",
			Summary:  summary,
			Run:      run,
		}
	}
	return []Spec{
		spec(following.BeginCommand, 4, Write, "Makes the cluster follow the server at an address, by a node.",
			following.Begin),
		spec(following.EndCommand, 1, Write, "Ends following, and returns how far it has got.",
			following.End),
		spec(following.ClaimCommand, 3, Write, "Gives a node a turn, unless the one that has it was heard meanwhile.",
			following.Claim),
		spec(following.ReportCommand, 3, Write, "Says how the connection to the source is doing.",
			following.Report),
		spec(following.LoadCommand, 3, Write, "Begins to load a copy of some masters.",
			following.Load),
		// With WriteSystem the command needs free disk space, but maxmemory does not apply.
		spec(following.StepsCommand, -4, WriteSystem, "Executes what a master has sent from an offset on.",
			func(tx *fsm.Txn, args [][]byte) resp.Reply { return following.Steps(replayTable{table: t}, tx, args) }),
	}
}

// Replayed returns the Spec of a call that a master has sent, or nil and the reason why it cannot be executed. A master
// may change keys and libraries only; it may not change users, for example.
func (t *versionTable) Replayed(args [][]byte) (*Spec, resp.Reply) {
	spec, bad := t.Resolve(args)
	switch {
	case bad.Cause == resp.CauseUnknownCommand:
		return nil, errorf("unknown command") // without the arguments, which may be values
	case spec == nil:
		return nil, bad
	case spec.Name == "PUBLISH", spec.Name == "SPUBLISH":
	case spec.Run == nil, spec.Wrapped != nil, spec.Flags&(Write|ReadOnly) == 0 && spec.Category != CategoryScripting:
		return nil, errorf("not a command on data")
	}
	return spec, bad
}

// replayTable implements following.Table.
type replayTable struct{ table *versionTable }

func (t replayTable) Resolve(args [][]byte) (following.Command, resp.Reply) {
	spec, bad := t.table.Replayed(args)
	if spec == nil {
		return nil, bad
	}
	return replayCommand{spec: spec}, bad
}

func (replayTable) Append(tx *fsm.Txn, key, piece []byte) resp.Reply {
	return cmdAppend(tx, [][]byte{nil, key, piece})
}

// replayCommand implements following.Command.
type replayCommand struct{ spec *Spec }

func (c replayCommand) Name() string { return c.spec.Name }

func (c replayCommand) UsesKeys() bool { return len(c.spec.Keys) > 0 || c.spec.custom }

// Run skips a write to a key whose name is too long. Aborting the unit instead would cause a full sync each time.
func (c replayCommand) Run(tx *fsm.Txn, args [][]byte) resp.Reply {
	isLong := func(arg []byte) bool { return len(arg) > fsm.KeyBytesMax }
	if tx.Version() >= gate.ShortKeys && slices.ContainsFunc(args, isLong) {
		for _, key := range c.spec.CallKeys(args) {
			if key.Flags&(KeyOW|KeyInsert|KeyUpdate) != 0 && isLong(args[key.Index]) {
				return fsm.ErrLongKey(args[key.Index])
			}
		}
	}
	return c.spec.run(tx, args)
}

func (c replayCommand) ReplacedKeys(args [][]byte) (positions []int) {
	for _, key := range c.spec.CallKeys(args) {
		if key.Flags&KeyOW != 0 || c.spec.Name == "MOVE" {
			positions = append(positions, key.Index)
		}
	}
	return positions
}

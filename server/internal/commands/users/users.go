// Package users implements the ACL subcommands that are local to a node or its files. The engine executes those that
// read or change users.
package users

import (
	"io/fs"
	"slices"
	"strings"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/storage/atomicfile"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	// ChangeEverywhere executes a call that changes users or common settings, at all shards.
	ChangeEverywhere(call fsm.Call) resp.Reply
}

// Family holds the handlers' dependencies.
type Family struct {
	Users *access.Users
	Table *command.Table
	File  string // the ACL file; empty if there is none
	Log   *zap.Logger
	// Version returns the cluster version.
	Version func() uint32
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Mark("ACL", commands.AlsoOnSentinel)
	r.Mark("ACL SETUSER", commands.ChangesUsers)
	r.Mark("ACL DELUSER", commands.ChangesUsers)
	r.Add("ACL CAT", f.cat, commands.Plain)
	r.Add("ACL GENPASS", aclGenPass, commands.Plain)
	r.Add("ACL LOAD", f.load, commands.Plain)
	r.Add("ACL LOG", f.showLog, commands.Diagnoses)
	r.Add("ACL SAVE", f.save, commands.Plain)
	r.Add("ACL WHOAMI", aclWhoAmI, commands.Plain)
}

// genPassMax is the size in bits of the longest password that ACL GENPASS makes.
const genPassMax = 4096

var (
	errNoACLFile = resp.NewError("ERR This Redis instance is not configured to use an ACL file. You may want to " +
		"specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis " +
		"configuration file set) in order to store users in the Redis configuration.")
	errACLSave = resp.NewError("ERR There was an error trying to save the ACLs. " +
		"Please check the server logs for more information")
	errGenPass = resp.NewError("ERR ACL GENPASS argument must be the number of bits for the output password, " +
		"a positive number up to 4096")
)

func aclWhoAmI(c Client, _ [][]byte) resp.Reply {
	return resp.NewBulkString(c.Identity().Name())
}

func (f *Family) cat(_ Client, args [][]byte) resp.Reply {
	if len(args) > 3 {
		return syntax.UnknownSubcommand("ACL", args[1])
	}
	return f.Table.Categories(args)
}

func aclGenPass(_ Client, args [][]byte) resp.Reply {
	bits := int64(256)
	if len(args) > 3 {
		return syntax.UnknownSubcommand("ACL", args[1])
	}
	if len(args) == 3 {
		var ok bool
		bits, ok = fsm.ParseInt(args[2])
		if !ok {
			return syntax.ErrNotInteger
		}
	}
	if bits <= 0 || bits > genPassMax {
		return errGenPass
	}
	digits := (bits + 3) / 4
	return resp.NewBulkString(commands.RandomHex((digits + 1) / 2)[:digits])
}

// load implements ACL LOAD. It replaces all users of the cluster by those in this node's file.
func (f *Family) load(c Client, args [][]byte) resp.Reply {
	if f.File == "" {
		return errNoACLFile
	}
	all, err := f.Users.ReadFile()
	if err != nil {
		return syntax.Errorf("%s", err)
	}
	if f.Version() < gate.DatabaseRules && slices.ContainsFunc(all, (*acl.User).Confined) {
		return command.NotYet(f.Table.Find(args))
	}
	return c.ChangeEverywhere(command.SetUsersCall(all))
}

// save implements ACL SAVE. It writes all users of the cluster to this node's file.
func (f *Family) save(c Client, _ [][]byte) resp.Reply {
	if f.File == "" {
		return errNoACLFile
	}
	req := &fsm.Request{Calls: []fsm.Call{{Args: [][]byte{[]byte("ACL"), []byte("LIST")}, Read: true}}}
	if err := c.Execute(req); err != nil {
		return c.ErrorReply(err)
	}
	var text strings.Builder
	for i := range req.Replies[0].Elems {
		line := &req.Replies[0].Elems[i]
		text.WriteString(line.Text + string(line.Bytes) + "\n")
	}
	if err := atomicfile.Write(f.File, aclFileMode, strings.NewReader(text.String())); err != nil {
		f.Log.Error("failed to write the ACL file", zap.Error(err))
		return errACLSave
	}
	return resp.OK
}

// aclFileMode hides the hashes of passwords from other users of the machine.
const aclFileMode fs.FileMode = 0o600

// showLog implements ACL LOG [count | RESET].
func (f *Family) showLog(_ Client, args [][]byte) resp.Reply {
	count := int64(10)
	switch {
	case len(args) > 3:
		return syntax.UnknownSubcommand("ACL", args[1])
	case len(args) == 3 && syntax.Is(args[2], "RESET"):
		f.Users.Denials.Reset()
		return resp.OK
	case len(args) == 3:
		var ok bool
		count, ok = fsm.ParseInt(args[2])
		if !ok {
			return syntax.ErrNotInteger
		}
	}
	return f.Users.Denials.Show(count)
}

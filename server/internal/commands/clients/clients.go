// Package clients implements the subcommands of CLIENT, except those of package caching.
package clients

import (
	"time"

	"redoubt/internal/redis/resp"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/pause"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/keywatch/blocking"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	Profile() *clientlist.Profile
	Output() *output.Writer
	Identify() (addr, name, user string)
	// Line returns the line of CLIENT LIST, without the line break.
	Line() string
	// IsForeignSentinel reports whether the client was found to be a Sentinel of another server.
	IsForeignSentinel() bool
}

// Family holds the handlers' dependencies.
type Family struct {
	Clients Registry
	Peers   commands.Peers
	Users   *access.Users
	Pause   *pause.State
	Queues  *blocking.Queues
	Now     func() time.Duration // the clock of Other.IsExecutingSince
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Mark("CLIENT", commands.AlsoOnSentinel)
	r.Add("CLIENT ID", clientID, commands.Plain)
	r.Add("CLIENT INFO", ownInfo, commands.Plain)
	r.Add("CLIENT GETNAME", clientGetName, commands.Plain)
	r.Add("CLIENT SETNAME", clientSetName, commands.Plain)
	r.Add("CLIENT SETINFO", clientSetInfo, commands.Plain)
	r.Add("CLIENT CAPA", clientCapa, commands.Plain)
	r.Add("CLIENT REPLY", clientReply, commands.Plain)
	r.Add("CLIENT NO-EVICT", clientSwitch(func(l *clientlist.Labels, on bool) { l.NoEvict = on }), commands.Plain)
	r.Add("CLIENT NO-TOUCH", clientSwitch(func(l *clientlist.Labels, on bool) { l.NoTouch = on }), commands.Plain)
	r.Add("CLIENT LIST", f.list, commands.Slow|commands.AboutAllNodes)
	r.Add("CLIENT KILL", f.kill, commands.Slow|commands.AboutAllNodes)
	r.Add("CLIENT UNBLOCK", f.unblock, commands.Slow|commands.AboutAllNodes)
	r.Add("CLIENT PAUSE", f.beginPause, commands.Slow|commands.AboutAllNodes)
	r.Add("CLIENT UNPAUSE", f.endPause, commands.Slow|commands.AboutAllNodes)
}

func clientID(c Client, _ [][]byte) resp.Reply { return resp.NewInt(c.ID()) }

func ownInfo(c Client, args [][]byte) resp.Reply {
	defer c.Profile().ShowArgs(args)()
	return resp.NewVerbatim("txt", c.Line()+"\n")
}

func clientGetName(c Client, _ [][]byte) resp.Reply {
	if name := c.Profile().Get().Name; name != "" {
		return resp.NewBulkString(name)
	}
	return resp.Nil
}

func clientSetName(c Client, args [][]byte) resp.Reply {
	if !clientlist.IsPrintable(args[2]) {
		return clientlist.ErrName
	}
	c.Profile().Update(func(l *clientlist.Labels) { l.Name = string(args[2]) })
	return resp.OK
}

func clientSetInfo(c Client, args [][]byte) resp.Reply {
	switch isName := syntax.Is(args[2], "LIB-NAME"); {
	case !isName && !syntax.Is(args[2], "LIB-VER"):
		return syntax.Errorf("Unrecognized option '%s'", args[2])
	case !clientlist.IsPrintable(args[3]):
		return syntax.Errorf("%s cannot contain spaces, newlines or special characters.", args[2])
	case isName:
		c.Profile().Update(func(l *clientlist.Labels) { l.LibName = string(args[3]) })
	default:
		c.Profile().Update(func(l *clientlist.Labels) { l.LibVersion = string(args[3]) })
	}
	return resp.OK
}

// clientCapa ignores unknown capabilities, as Valkey does.
func clientCapa(c Client, args [][]byte) resp.Reply {
	for _, capability := range args[2:] {
		if syntax.Is(capability, "REDIRECT") {
			c.Profile().Update(func(l *clientlist.Labels) { l.CapaRedirect = true })
		}
	}
	return resp.OK
}

// clientSwitch returns the handler of a subcommand that takes ON or OFF.
func clientSwitch(set func(l *clientlist.Labels, on bool)) commands.Handler[Client] {
	return func(c Client, args [][]byte) resp.Reply {
		on := syntax.Is(args[2], "ON")
		if !on && !syntax.Is(args[2], "OFF") {
			return syntax.ErrSyntax
		}
		c.Profile().Update(func(l *clientlist.Labels) { set(l, on) })
		return resp.OK
	}
}

func clientReply(c Client, args [][]byte) resp.Reply {
	switch off := syntax.Is(args[2], "OFF"); {
	case off || syntax.Is(args[2], "ON"):
		c.Output().Mute(off)
		c.Conn().Silent.Store(off)
		return resp.OK // dropped after OFF
	case syntax.Is(args[2], "SKIP"):
		c.Output().SkipNext()
		return resp.Reply{}
	}
	return syntax.ErrSyntax
}

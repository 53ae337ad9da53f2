// Package hello implements the commands that set up, probe and end a connection.
package hello

import (
	"math"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
	"redoubt/server/internal/admission/access"
	"redoubt/server/internal/admission/emulation"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/messaging/broker"
	"redoubt/server/internal/monitoring/clientlist"
	"redoubt/server/internal/remote/source"
	"redoubt/server/internal/socket/output"
	"redoubt/server/internal/syntax"
)

// Client is this family's view of the calling client.
type Client interface {
	commands.Client
	Kind() emulation.Kind
	Output() *output.Writer
	Profile() *clientlist.Profile
	Subscriptions() *broker.Client
	// IsEarly reports whether the node has yet to start. The engine must not be asked anything until then.
	IsEarly() bool
	// LoadingError returns the reply to a call that the node cannot execute yet.
	LoadingError() resp.Reply
	// IsLoading reports whether the node has not been up to date since it started.
	IsLoading() bool
	// LogIn checks a password and returns the reply. name is AUTH or HELLO as the client spelled it.
	LogIn(name []byte, claim Credentials) resp.Reply
	HasOneDatabase() bool
	Select(db int)
	// ExpectSelect rejects writes until the next Select: see command.ExpectSelect.
	ExpectSelect()
	// Reset restores the connection's initial state.
	Reset()
}

// Family holds the handlers' dependencies.
type Family struct {
	View     func() nodeinfo.View
	Features *emulation.Features
	Modes    *emulation.Modes
	Shards   link.Cluster
	Source   *source.Source
	Users    *access.Users
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("HELLO", f.hello, commands.AlsoOnSentinel)
	r.Add("AUTH", f.auth, commands.AlsoOnSentinel)
	r.Add("SELECT", selectDB, commands.Routed)
	r.Add("PING", ping, commands.WhileSubscribed|commands.AlsoOnSentinel)
	r.Add("ECHO", echo, commands.Plain)
	r.Add("RESET", reset, commands.NeverQueued|commands.WhileSubscribed)
	// A real Sentinel lacks QUIT, but client libraries send it.
	r.Add("QUIT", quit, commands.NeverQueued|commands.WhileSubscribed|commands.AlsoOnSentinel)
}

var (
	errProtoParse = resp.NewError("ERR Protocol version is not an integer or out of range")
	errProto      = resp.NewError("NOPROTO unsupported protocol version")
	errNoPassword = resp.NewError("ERR AUTH <password> called without any password configured for " +
		"the default user. Are you sure your configuration is correct?")
)

// ping implements PING. The reply to a subscribed RESP2 client has the form of a message.
func ping(c Client, args [][]byte) resp.Reply {
	reply := command.Ping(args)
	if reply.IsError() || !c.Subscriptions().Subscriber.Subscribed() || c.Output().Protocol() != 2 {
		return reply
	}
	if len(args) == 1 {
		reply = resp.NewBulkString("")
	}
	return resp.ArrayOf(resp.NewBulkString("pong"), reply)
}

func echo(c Client, args [][]byte) resp.Reply {
	if string(args[1]) == command.ExpectSelect {
		c.ExpectSelect()
	}
	return resp.NewBulk(args[1])
}

func reset(c Client, _ [][]byte) resp.Reply {
	c.Reset()
	return resp.NewSimple("RESET")
}

func quit(c Client, _ [][]byte) resp.Reply {
	c.Dismiss()
	return resp.OK
}

func selectDB(c Client, args [][]byte) resp.Reply {
	db, reply := ParseSelect(args[1], c.HasOneDatabase())
	if !reply.IsError() {
		c.Select(db)
	}
	return reply
}

// ParseSelect returns the database that SELECT names, and the reply to SELECT.
func ParseSelect(arg []byte, clustered bool) (int, resp.Reply) {
	db, ok := fsm.ParseInt(arg)
	switch {
	case !ok:
		return 0, syntax.ErrNotInteger
	case db < math.MinInt32 || db > math.MaxInt32:
		return 0, syntax.Errorf("value is out of range, value must between %d and %d", math.MinInt32, math.MaxInt32)
	case db != 0 && clustered:
		return 0, command.ErrOneDatabase
	case db < 0 || db >= fsm.Databases:
		return 0, syntax.ErrDBRange
	}
	return int(db), resp.OK
}

// Credentials are a user name and a password that a client sends.
type Credentials struct{ User, Password []byte }

// Greeting holds the arguments of HELLO.
type Greeting struct {
	proto int64
	Claim Credentials // AUTH; the user is nil if it was not given
	name  []byte      // SETNAME; nil if it was not given
}

// ParseHello reads HELLO [protocol [AUTH user password] [SETNAME name]]. If an option is repeated, the last
// one counts.
func ParseHello(args [][]byte, proto int) (g Greeting, refusal resp.Reply) {
	g.proto = int64(proto)
	if len(args) > 1 {
		var ok bool
		g.proto, ok = fsm.ParseInt(args[1])
		if !ok {
			return g, errProtoParse
		}
		if g.proto < 2 || g.proto > 3 {
			return g, errProto
		}
	}
	for i := 2; i < len(args); {
		switch {
		case syntax.Is(args[i], "AUTH") && i+2 < len(args):
			g.Claim = Credentials{User: args[i+1], Password: args[i+2]}
			i += 3
		case syntax.Is(args[i], "SETNAME") && i+1 < len(args):
			g.name = args[i+1]
			if !clientlist.IsPrintable(g.name) {
				return g, clientlist.ErrName
			}
			i += 2
		default:
			return g, syntax.Errorf("Syntax error in HELLO option '%s'", args[i])
		}
	}
	return g, resp.Reply{}
}

var errHelloNoAuth = resp.NewError("NOAUTH HELLO must be called with the client already authenticated, " +
	"otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the " +
	"RESP protocol version at the same time")

func (f *Family) hello(c Client, args [][]byte) resp.Reply {
	g, reply := ParseHello(args, c.Output().Protocol())
	if !reply.IsError() && g.Claim.User != nil {
		reply = c.LogIn(args[0], g.Claim)
	}
	switch {
	case reply.IsError():
		return reply
	case !c.Identity().Authenticated() && c.Identity().IsProvisional():
		return commands.ErrLoading // the cluster may have the user of the certificate
	case !c.Identity().Authenticated():
		return errHelloNoAuth
	case g.name != nil:
		c.Profile().Update(func(l *clientlist.Labels) { l.Name = string(g.name) })
	}
	c.Output().SetProtocol(int(g.proto))
	var about resp.Builder
	if !c.InExec() { // a later call of a transaction may change the protocol
		about = resp.NewBuilder(resp.Map, int(g.proto))
	}
	add := func(name string, value resp.Reply) {
		about.Add(new(resp.NewBulkString(name)))
		about.Add(&value)
	}
	add("server", resp.NewBulkString("redis"))
	add("version", resp.NewBulkString(f.Features.RedisVersion()))
	add("proto", resp.NewInt(g.proto))
	add("id", resp.NewInt(c.ID()))
	add("mode", resp.NewBulkString(c.Kind().Mode(c.SpeaksCluster())))
	if c.Kind() != emulation.SentinelPort {
		// The role is that of the node that the client has connected to. A node that relays clients does not lead.
		role := "replica"
		if f.Modes.Master.Load() ||
			c.Relayed() == nil && !c.IsEarly() && !f.Source.Shown() && f.View().Role == nodeinfo.RoleLeader {
			role = "master"
		}
		add("role", resp.NewBulkString(role))
	}
	add("modules", f.Features.ModuleList())
	if c.SpeaksCluster() && f.Shards.View() != nil { // tools denied CLUSTER must not mistake a shard for the cluster
		add("sharding", resp.NewBulkString("yes"))
	}
	return about.Reply(resp.Map)
}

// ParseAuth parses AUTH [user] password.
func ParseAuth(args [][]byte, users *acl.Users, loading bool) (claim Credentials, refusal resp.Reply) {
	switch {
	case len(args) > 3:
		return claim, syntax.ErrSyntax
	case len(args) == 3:
		return Credentials{User: args[1], Password: args[2]}, refusal
	case !users.Default().NoPass():
		return Credentials{User: []byte(acl.DefaultName), Password: args[1]}, refusal
	case loading: // the cluster may have a password that this node does not know yet
		return claim, commands.ErrLoading
	}
	return claim, errNoPassword
}

func (f *Family) auth(c Client, args [][]byte) resp.Reply {
	claim, refusal := ParseAuth(args, f.Users.Current(), c.IsLoading())
	if refusal.Cause == resp.CauseLoading {
		return c.LoadingError()
	}
	if refusal.IsError() {
		return refusal
	}
	return c.LogIn(args[0], claim)
}

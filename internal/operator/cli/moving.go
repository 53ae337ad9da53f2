package cli

import (
	"context"
	"time"

	"redoubt/internal/interop/importer"
	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
	"redoubt/internal/operator/moving"
	"redoubt/internal/settings"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/osenv"
)

// importCmd writes the keys, functions and search indexes in Redis's data files into a running cluster.
type importCmd struct {
	nodeAddr    `embed:""`
	SkipUnknown bool        `help:"Skip unsupported keys and commands, such as those from other modules, and still exit 0."`
	MoveDB      map[int]int `placeholder:"FROM=TO" help:"Import database FROM of the file into database TO, which the file must not use. May be repeated."`
	File        string      `arg:"" help:"An RDB file, an append-only file, or an append-only directory (appendonlydir)." type:"path"`
}

// Run is called by kong.
func (i *importCmd) Run(ctx context.Context, node *settings.Node) error {
	return advice.ToolError(importer.Run(ctx, importer.Options{
		Process:     node.Env,
		To:          i.target(node).Server(),
		File:        i.File,
		MoveDB:      i.MoveDB,
		SkipUnknown: i.SkipUnknown,
	}))
}

// otherAccess holds the flags for a second server. The passwords and certificates for --addr are never sent to it.
type otherAccess struct {
	User         string `help:"User to log in as on the other server."`
	Password     string `help:"Password for that user. Prefer ${variable} or a password file, since other local users can see flags."`
	PasswordFile string `help:"Read that password from the first line of this file."`
	TLS          bool   `name:"tls" help:"Connect to the other server with TLS. Use --tls for the connection to --addr."`
	Cacert       string `help:"CA certificates (PEM) for verifying the other server. Default: the system roots."`
	Cert         string `help:"Client certificate (PEM) to present to the other server."`
	Key          string `help:"Private key (PEM) for that certificate."`
	SNI          string `name:"sni" help:"Name to expect in the other server's certificate. Default: the host being connected to."`
	Insecure     bool   `help:"Do not verify the other server's certificate."`
}

func (a *otherAccess) target(addr string, timeout time.Duration, env *osenv.Env) client.Target {
	return client.Target{
		Addr:    addr,
		Timeout: timeout,
		Login: client.Login{
			User:         a.User,
			Password:     a.Password,
			PasswordFile: a.PasswordFile,
		},
		TLS: client.TLS{
			Enabled:  a.TLS,
			CACert:   a.Cacert,
			Cert:     a.Cert,
			Key:      a.Key,
			SNI:      a.SNI,
			Insecure: a.Insecure,
		},
		Dialer: &dial.Dialer{Network: env.Network},
		Env:    env,
	}
}

// exportCmd writes the keys of a running cluster as commands for any Redis, as an RDB file, or into another server.
type exportCmd struct {
	nodeAddr `embed:""`
	Out      string      `help:"Output file, or - for standard output." default:"-"`
	DB       int         `name:"db" help:"Export only this database. Default: all." default:"-1"`
	Match    *string     `placeholder:"PATTERN" help:"Export only keys that match this SCAN pattern. Loading the output replaces those keys and changes nothing else."`
	Indexes  bool        `help:"Include search indexes even with --match or --db."`
	MoveDB   map[int]int `placeholder:"FROM=TO" help:"Export database FROM as database TO, which must be empty. May be repeated."`
	Users    string      `placeholder:"FILE" help:"Also write the ACL users and their password hashes to this file, for the target's --aclfile."`
	Dump     bool        `help:"Export values as RESTORE commands with DUMP payloads. This is exact, but requires Redis 7.2 or later."`
	RDB      string      `name:"rdb" placeholder:"FILE" help:"Write a point-in-time RDB file instead of commands; - for standard output."`
	For      string      `help:"Server that will load the RDB file: redis (7.0), redis-7.2, redis-8.6 or valkey. Later versions can load it as well." enum:"redis,redis-7.2,redis-8.6,valkey" default:"redis"`

	Into   *string     `placeholder:"HOST:PORT" env:"-" help:"Instead of writing commands, add the keys to this other server, whose clients may keep writing. Keys that it already has are listed and left alone."`
	Access otherAccess `embed:"" prefix:"into-" set:"variable=REDOUBT_INTO_PASSWORD"`
}

func (e *exportCmd) options(env *osenv.Env) *moving.Export {
	o := &moving.Export{
		Env:     env,
		Out:     e.Out,
		DB:      e.DB,
		Match:   e.Match,
		Indexes: e.Indexes,
		MoveDB:  e.MoveDB,
		Users:   e.Users,
		Dump:    e.Dump,
		RDB:     e.RDB,
		For:     e.For,
	}
	if e.Into != nil {
		o.Into = new(e.Access.target(*e.Into, e.Timeout, env))
	}
	return o
}

// Validate is called by kong.
func (e *exportCmd) Validate() error { return e.options(new(osenv.Env)).Check() }

// Run is called by kong.
func (e *exportCmd) Run(ctx context.Context, node *settings.Node) error {
	from, o := e.target(node), e.options(node.Env)
	if o.Into != nil {
		o.Into.Secrets = from.Secrets // a login proves the secret without sending it
	}
	return advice.ToolError(o.Run(ctx, from))
}

// compareCmd compares the keys of a running cluster with those of another server.
type compareCmd struct {
	nodeAddr `embed:""`

	With   string      `required:"" placeholder:"HOST:PORT" help:"The other server: Redis, Valkey, any node of a Redis Cluster, or a node of another Redoubt cluster."`
	Access otherAccess `embed:"" prefix:"with-" set:"variable=REDOUBT_WITH_PASSWORD"`

	MoveDB    map[int]int   `placeholder:"FROM=TO" help:"Compare database FROM of the other server with database TO of this cluster, as after import --move-db. May be repeated."`
	Tolerance time.Duration `default:"1s" help:"Treat expiry times as equal if they differ by no more than this."`
	Settle    time.Duration `default:"2s" help:"How long a difference must persist to be reported. The lag of a following cluster is added; for any other replica, set it above the lag."`
	Show      int           `default:"100" help:"Maximum number of differences to list. All are counted."`
}

// Run is called by kong.
func (c *compareCmd) Run(ctx context.Context, node *settings.Node) error {
	return advice.ToolError(moving.Compare(ctx, moving.Comparison{
		Here:      c.target(node),
		There:     c.Access.target(c.With, c.Timeout, node.Env),
		MoveDB:    c.MoveDB,
		Tolerance: c.Tolerance,
		Settle:    c.Settle,
		Show:      c.Show,
	}))
}

// convertConfigCmd writes the settings of a node that replaces a Redis server.
type convertConfigCmd struct {
	Out  string `placeholder:"FILE" help:"Output file, or - for standard output. ACL users are written to FILE.acl." default:"-"`
	File string `arg:"" help:"The redis.conf or valkey.conf." type:"path"`
}

// Run is called by kong.
func (c *convertConfigCmd) Run(env *osenv.Env) error {
	return advice.ToolError(moving.ConvertRedisConf(env, c.File, c.Out))
}

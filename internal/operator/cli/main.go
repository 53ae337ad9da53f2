// Package cli defines the redoubt command line. Each subcommand is a struct whose kong tags declare its flags, and
// whose Run method calls into another internal package. The help, man page and shell completions are all generated from
// those tags. Node settings are declared in internal/settings.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"redoubt/internal/operator/advice"
	"redoubt/internal/settings"
	"redoubt/internal/system/console"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
)

// cli is the command line. Every flag is also an environment variable (--log-level is REDOUBT_LOG_LEVEL) and
// a line of the file that --config names (log-level debug). Flags take precedence over the environment, and
// the environment over the file.
type cli struct {
	Version kong.VersionFlag `env:"-" help:"Print the version and exit."`

	Serve         serveCmd         `cmd:"" default:"1" help:"Run a node. This is the default command."`
	CheckConfig   checkConfigCmd   `cmd:"" help:"Validate a node's settings or a redis.conf without starting the node. Exits 0 if valid."`
	ConvertConfig convertConfigCmd `cmd:"" help:"Convert a redis.conf to a Redoubt settings file."`

	Health  healthCmd  `cmd:"" help:"Exit 0 if a node responds and is neither waiting to start nor corrupt."`
	Status  statusCmd  `cmd:"" help:"Show the status of every node. Exits 1 if the cluster cannot serve or its archive is unhealthy."`
	Rollout rolloutCmd `cmd:"" help:"Reconcile a cluster's members and shards with its pods. Used by the Helm chart."`
	Backup  backupCmd  `cmd:"" help:"Back up a running cluster, or verify a backup."`
	Restore restoreCmd `cmd:"" help:"Restore a backup or an archive into a data directory for a new cluster (--data-dir, --id, --cluster)."`
	Archive archiveCmd `cmd:"" help:"List, verify, search or prune a continuous archive, or add a base snapshot."`
	Recover recoverCmd `cmd:"" help:"With --plan, compare all copies of the data and show how to recover or rewind the cluster."`
	Skip    skipCmd    `cmd:"" help:"Find and skip a log entry that halts every node. Run it on each stopped node's --data-dir."`
	Import  importCmd  `cmd:"" help:"Import a Redis or Valkey RDB or append-only file into a running cluster."`
	Export  exportCmd  `cmd:"" help:"Export a running cluster's keys as commands for redis-cli --pipe, or as an RDB file."`
	Compare compareCmd `cmd:"" help:"Compare a running cluster's keys with a Redis server's. Exits 0 if they match."`

	Call          callCmd          `cmd:"" help:"Send one command to a node and print the reply. Exits 1 on an error reply."`
	ResetPassword resetPasswordCmd `cmd:"" help:"Reset the default user's password to --requirepass, authenticating with the cluster secret instead of the old password."`

	PrintVersion versionCmd    `cmd:"" name:"version" help:"Print the version, commit and Go version."`
	Completion   completionCmd `cmd:"" help:"Print a completion script for bash, zsh or fish."`
	Man          manCmd        `cmd:"" help:"Print the manual page."`
	Explain      helpCmd       `cmd:"" name:"help" help:"Show help for a command or a topic: cluster, settings, damage, corrupt, exit."`

	given map[string][]string // node settings from the command line
	sizes sizes.Overrides
}

// newParser returns the parser of the command line.
func newParser(c *cli, env *osenv.Env, built build, args ...string) *kong.Kong {
	parser, err := kong.New(c, kong.Name("redoubt"),
		kong.Description("A replicated cache and key-value store that speaks the Redis protocol and does not lose "+
			"acknowledged writes."),
		kong.Help(printHelp), kong.ValueFormatter(withoutEnv),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, FlagsLast: true}),
		kong.Vars{"version": "redoubt " + built.String()},
		kong.Bind(env, built),
		kong.Writers(env.Stdout(), env.Stderr()),
		kong.Exit(env.Exit),
		kong.DefaultEnvars("REDOUBT"),
		kong.TypeMapper(reflect.TypeFor[bool](), kong.MapperFunc(decodeSwitch)),
		kong.KindMapper(reflect.Int, kong.MapperFunc(decodeDecimal)),
		kong.KindMapper(reflect.Uint32, kong.MapperFunc(decodeDecimal)),
		kong.KindMapper(reflect.Uint64, kong.MapperFunc(decodeDecimal)),
		kong.BindSingletonProvider(func() context.Context { return console.UntilSignal(env) }))
	if err != nil {
		panic(err) // the definition above is wrong
	}
	hideVariables(parser.Model)
	c.given = make(map[string][]string)
	addSettings(parser.Model, c.given, args)
	return parser
}

// Main runs the program, whose name is not among args. Some paths end in env.Exit or env.Restart and do not return.
// overrides is zero except in tests.
func Main(env *osenv.Env, stamp Stamp, overrides sizes.Overrides, args []string) (exitCode int) {
	if err := run(newParser(&cli{sizes: overrides}, env, builtAs(stamp), args...), args); err != nil {
		return advice.Report(env.Stderr(), err)
	}
	return 0
}

func run(parser *kong.Kong, args []string) error {
	ctx, err := parser.Parse(commandFirst(parser.Model, args))
	switch {
	case err == nil:
		return ctx.Run()
	case errors.As(err, new(*settings.FileError)):
		return err
	case len(args) > 0 && isConfFile(args[0]): // redis-server takes its file as the first argument
		return fmt.Errorf("a node takes its settings by --config %s\n%s", args[0], settings.AdviceForRedis(args[0]))
	case failedCommand(err) == "redoubt recover" && !slices.Contains(args, "--plan"):
		return fmt.Errorf("%w: %w", err, errNeedsPlan)
	}
	return fmt.Errorf("%w (see %s --help)", err, failedCommand(err)) // kong would print a page of usage before it
}

func isConfFile(name string) bool {
	_, err := os.Stat(name)
	return err == nil && strings.HasSuffix(name, ".conf")
}

// failedCommand returns the command whose flags were wrong.
func failedCommand(err error) string {
	if parse, ok := errors.AsType[*kong.ParseError](err); ok && parse.Context != nil &&
		parse.Context.Selected() != nil {
		return parse.Context.Selected().FullPath()
	}
	return "redoubt"
}

// Package cli declares the command line of the program redoubt. The other packages of internal/operator do the work,
// and internal/settings declares the settings of a node.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"

	"github.com/alecthomas/kong"

	"redoubt/internal/operator/advice"
	"redoubt/internal/settings"
	"redoubt/internal/system/console"
	"redoubt/internal/system/osenv"
)

// cli is the command line. Every flag is also an environment variable (--log-level is REDOUBT_LOG_LEVEL) and
// a line of the file that --config names (log-level debug). Flags take precedence over the environment, and
// the environment over the file.
type cli struct {
	Version kong.VersionFlag `env:"-" help:"Print the version and exit."`

	Serve         serveCmd         `cmd:"" default:"1" help:"Run a node. This is the default command."`
	CheckConfig   checkConfigCmd   `cmd:"" help:"Check the settings of a node, or a redis.conf, without starting the node; exit with 0 if they are valid."`
	ConvertConfig convertConfigCmd `cmd:"" help:"Convert a redis.conf into the settings of a node."`

	Health  healthCmd  `cmd:"" help:"Check that a node answers, and neither waits to start nor is corrupt; exit with 0 if so."`
	Status  statusCmd  `cmd:"" help:"Show the nodes of a cluster; exit with 0 if it has a leader."`
	Rollout rolloutCmd `cmd:"" help:"Make the members and shards of a cluster follow its pods. The Helm chart runs these commands."`
	Backup  backupCmd  `cmd:"" help:"Back up a running cluster, or check a backup."`
	Restore restoreCmd `cmd:"" help:"Create the data directory of a new cluster's node from a backup or an archive (--data-dir, --id, --cluster)."`
	Archive archiveCmd `cmd:"" help:"List, verify, search or prune a continuous archive, or add a base to it."`
	Recover recoverCmd `cmd:"" help:"Abandon a cluster that has permanently lost its majority, and create a new one from a stopped node's --data-dir."`
	Skip    skipCmd    `cmd:"" help:"Find a log entry that stops every node, and skip it (--data-dir of each stopped node)."`
	Import  importCmd  `cmd:"" help:"Write the keys of an RDB or append-only file of Redis or Valkey into a running cluster."`
	Export  exportCmd  `cmd:"" help:"Write the keys of a running cluster as commands for redis-cli --pipe, or as an RDB file."`
	Compare compareCmd `cmd:"" help:"Compare the keys of a running cluster with those of a Redis; exit with 0 if they are the same."`

	Call          callCmd          `cmd:"" help:"Send one command to a node, and print the reply; exit with 1 if it is an error."`
	ResetPassword resetPasswordCmd `cmd:"" help:"Make --requirepass the password of the default user of a running cluster. The cluster secret replaces the old password."`

	PrintVersion versionCmd    `cmd:"" name:"version" help:"Print the version, the commit and the version of Go."`
	Completion   completionCmd `cmd:"" help:"Print a script that completes commands and flags in bash, zsh or fish."`
	Man          manCmd        `cmd:"" help:"Print the manual page."`
	Explain      helpCmd       `cmd:"" name:"help" help:"Explain a command or a topic: cluster, settings, damage, corrupt, exit."`

	given map[string][]string // the settings of a node that the command line has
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
func Main(env *osenv.Env, stamp Stamp, args []string) (exitCode int) {
	if err := run(newParser(&cli{}, env, builtAs(stamp), args...), args); err != nil {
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

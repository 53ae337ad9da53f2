package cli

import (
	"fmt"
	"path/filepath"
	"strconv"

	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/daemon"
	"redoubt/internal/redis/resp"
	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
)

const redisUsage = `Usage: redis-server [redis.conf] [--name value]... [-]

Runs a single Redoubt node with the settings of Redis or Valkey. "-" reads further settings from standard input.
The first start loads the dump or the append-only files in --dir. From then on, the data is in its subdirectory
redoubt-data, and each save writes those files. See docs/reference/redis-server-mode.md.`

// MainAs is Main for a program that was invoked by the given path. The names of Redis's and Valkey's servers select
// their command line.
func MainAs(program string, env *osenv.Env, stamp Stamp, args []string) (exitCode int) {
	var err error
	switch filepath.Base(program) {
	case "redis-server", "valkey-server":
		err = runAsRedis(env, builtAs(stamp), args)
	case "redis-sentinel", "valkey-sentinel":
		err = runAsRedis(env, builtAs(stamp), []string{"--sentinel"})
	default:
		return Main(env, stamp, sizes.Overrides{}, args)
	}
	if err != nil {
		return advice.Report(env.Stderr(), err)
	}
	return 0
}

func runAsRedis(env *osenv.Env, built build, args []string) error {
	if len(args) > 0 {
		switch args[0] {
		case "-v", "--version":
			fmt.Fprintf(env.Stdout(), "Redis server v=%s sha=00000000:0 malloc=go bits=%d build=redoubt-%s\n",
				resp.RedisVersion, strconv.IntSize, built.Version)
			return nil
		case "-h", "--help":
			fmt.Fprintln(env.Stdout(), redisUsage)
			return nil
		}
	}
	in := settings.Input{Env: env, ToolFlags: toolFlags(newParser(&cli{}, env, built).Model)}
	node, err := settings.LoadRedis(in, args)
	if err != nil {
		return advice.ToolError(err)
	}
	return daemon.Run(node, built.Version)
}

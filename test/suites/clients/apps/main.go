// Command apps exercises popular Redis-backed libraries as an application would: the asynq job queue, the redsync and
// redislock locks, and the redis_rate limiter. Each workload runs until SIGTERM and then finishes its work in progress.
// It exits 0 only if the library's guarantees held, even while servers were being killed.
//
// It is a separate module to keep these libraries out of the product's go.mod.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/redis/go-redis/v9"
)

type config struct {
	addrs   []string
	face    string
	prefix  string
	calm    bool
	fenced  bool
	quota   string
	journal *journal
}

// programs has the program for each library. A program works until ctx ends and returns the broken promises as an
// error.
var programs = map[string]func(ctx context.Context, cfg config) error{
	"asynq":      runQueue,
	"redsync":    func(ctx context.Context, cfg config) error { return runLocks(ctx, cfg, newRedsync) },
	"redislock":  func(ctx context.Context, cfg config) error { return runLocks(ctx, cfg, newRedislock) },
	"redis_rate": runLimiter,
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "apps:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 || programs[args[0]] == nil {
		return errors.New("usage: apps asynq|redsync|redislock|redis_rate --addrs host:port,... [flags]")
	}
	cfg, err := parse(args[0], args[1:])
	if err != nil {
		return err
	}
	defer cfg.journal.close()
	redis.SetLogger(quiet{})
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the program at once
	return programs[args[0]](ctx, cfg)
}

func parse(name string, args []string) (config, error) {
	flags := flag.NewFlagSet(name, flag.ContinueOnError)
	addrs := flags.String("addrs", "", "client addresses of the nodes, separated by commas")
	face := flags.String("face", "plain", "how clients find a node: plain, sentinel or cluster")
	path := flags.String("journal", "", "file that gets a line for each completed piece of work")
	prefix := flags.String("prefix", "apps", "prefix of the keys written, or name of the queue")
	calm := flags.Bool("calm", false, "no server will be killed, so nothing may run twice")
	fenced := flags.Bool("fenced", false, "writes will be refused for a while, so any task of asynq may run twice")
	quota := flags.String("quota", "", "asynq enqueues only plain tasks, as many as this growing file has bytes")
	if err := flags.Parse(args); err != nil {
		return config{}, err
	}
	if *addrs == "" || *path == "" {
		return config{}, errors.New("--addrs and --journal must be given")
	}
	if *face != "plain" && *face != "sentinel" && *face != "cluster" {
		return config{}, fmt.Errorf("unknown face %q", *face)
	}
	out, err := newJournal(*path)
	return config{
		addrs:   strings.Split(*addrs, ","),
		face:    *face,
		prefix:  *prefix,
		calm:    *calm,
		fenced:  *fenced,
		quota:   *quota,
		journal: out,
	}, err
}

// Command gored tests a Redoubt cluster with the client libraries go-redis and rueidis:
//
//	gored check    runs commands on every node
//	gored write    writes through every node and records the outcomes in a journal
//	gored follow   writes through a client that finds the leader, and records the outcomes
//	gored cache    reads through caching clients while others write
//	gored count    counts through a Cluster client, and fails at the first error or wrong value
//	gored tally    increments through a client with default settings, and fails if a write fails or runs twice
//	gored verify   compares the nodes with a journal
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
	"time"

	"github.com/redis/go-redis/v9"
)

// pace is the pause of a writer between its calls, which leaves CPU time to the nodes.
const pace = 10 * time.Millisecond

type config struct {
	addrs   []string
	journal string
	prefix  string
	library string
	workers int
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "gored:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) == 0 {
		return errors.New("usage: gored check|write|follow|cache|count|tally|verify --addrs host:port,... [flags]")
	}
	cfg, err := parse(args[0], args[1:])
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	switch args[0] {
	case "check":
		return check(ctx, cfg)
	case "write":
		return write(ctx, cfg)
	case "follow":
		return follow(ctx, cfg)
	case "cache":
		return cache(ctx, cfg)
	case "count":
		return count(ctx, cfg)
	case "tally":
		return tally(ctx, cfg)
	case "verify":
		return verify(ctx, cfg)
	}
	return fmt.Errorf("unknown command %q", args[0])
}

func parse(name string, args []string) (config, error) {
	flags := flag.NewFlagSet(name, flag.ContinueOnError)
	addrs := flags.String("addrs", "", "client addresses of the nodes, separated by commas")
	journal := flags.String("journal", "", "file of outcomes")
	prefix := flags.String("prefix", "gored", "prefix of the keys written")
	library := flags.String("library", "", "for follow, count and tally: the client to use")
	workers := flags.Int("workers", 12, "concurrent writers")
	if err := flags.Parse(args); err != nil {
		return config{}, err
	}
	if *addrs == "" {
		return config{}, errors.New("--addrs is missing")
	}
	return config{
		addrs:   strings.Split(*addrs, ","),
		journal: *journal,
		prefix:  *prefix,
		library: *library,
		workers: *workers,
	}, nil
}

// connect returns a client that never retries a command, so that the caller sees the outcome of each attempt.
func connect(addr string) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr:         addr,
		MaxRetries:   -1,
		DialTimeout:  2 * time.Second,
		ReadTimeout:  20 * time.Second,
		WriteTimeout: 20 * time.Second,
	})
}

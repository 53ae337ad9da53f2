// Command bench compares one-node and three-node Redoubt clusters with a redis-server that syncs every write, all
// running as local processes. It prints Markdown tables, plots the ratios as an SVG, and lists any missed performance
// targets ("marks" in the flags and output).
//
// --dir holds all data. It must be on a real disk, not in memory, or the comparison means nothing. The
// command needs Go, redis-server, redis-benchmark, and Linux, as it reads /proc.
//
// It is a separate module to keep its chart and histogram libraries out of the product's go.mod.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// options holds the flags.
type options struct {
	rounds     int
	scale      int
	quick      bool
	only       []string
	rows       regexp.Regexp
	redoubt    string
	against    []string // commits or programs
	servers    []string // programs like redis-server
	peers      []string // those of contests; empty unless --redis names them
	fsync      string
	nodeFlags  []string
	svg        string
	dir        string
	embeddings string

	loads, systemWords []string
	loadTime           time.Duration
	sustainedRounds    int

	roundTrips []time.Duration
	pool       int

	shardNodes   int
	shardCores   float64
	shardClients int
}

// section is a part of the run that fills one table.
type section struct {
	name string
	run  func(*bench, *table) error
}

var sections = []section{
	{name: "sustained", run: sustained},
	{name: "throughput", run: throughput},
	{name: "types", run: types},
	{name: "mixed", run: mixed},
	{name: "follower", run: follower},
	{name: "values", run: values},
	{name: "latency", run: latency},
	{name: "pubsub", run: pubSub},
	{name: "cache", run: cache},
	{name: "jobs", run: jobs},
	{name: "application", run: application},
	{name: "marks", run: marks},
	{name: "ranges", run: ranges},
	{name: "juicefs", run: juiceFS},
	{name: "distance", run: distance},
	{name: "eviction", run: eviction},
	{name: "large", run: large},
	{name: "cold", run: cold},
	{name: "collections", run: collections},
	{name: "failover", run: failover},
	{name: "growth", run: growth},
	{name: "restart", run: restart},
	{name: "catchup", run: catchup},
	{name: "snapshot", run: snapshots},
	{name: "amplification", run: amplification},
	{name: "modules", run: modules},
	{name: "indexes", run: indexes},
	{name: "vectors", run: vectors},
	{name: "embeddings", run: embeddings},
	{name: "shards", run: shards},
	{name: "routing", run: routing},
	{name: "migration", run: migration},
	{name: "archive", run: archive},
	{name: "loss", run: loss},
	{name: "sites", run: sites},
	{name: "predictor", run: predictor},
}

// contests names the sections that call bench.contest.
const contests = "the contests (throughput, jobs, application, marks, ranges, juicefs, distance)"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parse(args []string) (options, error) {
	var o options
	var only, redis, nodeFlags, roundTrips string
	flags := flag.NewFlagSet("bench", flag.ContinueOnError)
	flags.IntVar(&o.rounds, "rounds", 3,
		"measurements of each load on each system; the tables show medians; without it, sustained loads run once")
	flags.IntVar(&o.scale, "scale", 100, "percentage of the usual number of requests, amount of data and time")
	flags.BoolVar(&o.quick, "quick", false, "quick run: one round at a scale of 5 percent")
	flags.StringVar(&only, "only", "", "sections to run, separated by commas: "+strings.Join(names(), ", "))
	flags.StringVar(&o.redoubt, "redoubt", "", "program to measure; by default it is built from ./cmd/redoubt")
	flags.TextVar(&o.rows, "rows", regexp.MustCompile(""), "`regexp` that selects loads by their names, in "+contests)
	flags.Func("against",
		"`commits` or programs of Redoubt to compare with, separated by commas, in sustained and "+contests,
		func(list string) error {
			o.against = append(o.against, strings.Split(list, ",")...)
			return nil
		})
	flags.StringVar(&redis, "redis", "",
		"program to compare with; of several, separated by commas, cache and the contests take the fastest and all "+
			"other sections the first; by default redis-server, but for contests the newest Redis and Valkey in the "+
			"folder $"+serversVariable)
	flags.DurationVar(&o.loadTime, "duration", 5*time.Minute, "length of each sustained load")
	o.loads, o.systemWords = []string{"evicting", "pages", "small"}, sustainedSystems
	choiceFlag(flags, &o.loads, "loads", "sustained loads", slices.Sorted(maps.Keys(sustainedLoads)))
	choiceFlag(flags, &o.systemWords, "systems", "systems that get the sustained loads", sustainedSystems)
	flags.StringVar(&roundTrips, "round-trips", "0.5ms,1ms,2ms", "round trips between nodes in the distance section")
	flags.IntVar(&o.pool, "pool", markConns, "connections of the client in the distance section")
	flags.StringVar(&o.fsync, "appendfsync", fsyncAlways,
		"appendfsync of all systems in the cache section: always or everysec")
	flags.StringVar(&nodeFlags, "node-flags", "", "additional flags for all nodes")
	flags.StringVar(&o.embeddings, "embeddings", "",
		"`file` with the vectors of the embeddings section, as embeddings.go describes it; by default they are random")
	flags.StringVar(&o.svg, "svg", "", "file for a chart of the ratios to Redis")
	flags.StringVar(&o.dir, "dir", os.TempDir(), "directory for all data")
	flags.IntVar(&o.shardNodes, "shard-nodes", 3, "nodes in each shard")
	flags.Float64Var(&o.shardCores, "shard-cores", 0, "processors for each shard, which needs root; 0 is no limit")
	flags.IntVar(&o.shardClients, "shard-clients", 200, "calls in flight to all shards")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.nodeFlags, o.servers = strings.Fields(nodeFlags), []string{"redis-server"}
	if redis != "" {
		o.servers = strings.Split(redis, ",")
		o.peers = o.servers
	}
	if only != "" {
		o.only = strings.Split(only, ",")
	}
	for i, name := range o.only {
		if name == "elections" { // the throughput section counts them
			o.only[i] = "throughput"
		} else if !slices.Contains(names(), name) {
			return o, fmt.Errorf("there is no section %q, only %s", name, strings.Join(names(), ", "))
		}
	}
	for text := range strings.SplitSeq(roundTrips, ",") {
		roundTrip, err := time.ParseDuration(text)
		if err != nil || roundTrip <= 0 {
			return o, fmt.Errorf("a round trip is a time such as 0.5ms, not %q", text)
		}
		o.roundTrips = append(o.roundTrips, roundTrip)
	}
	if o.pool < 1 {
		return o, errors.New("a pool needs at least one connection")
	}
	if o.fsync != fsyncAlways && o.fsync != fsyncEverySecond {
		return o, fmt.Errorf("appendfsync is always or everysec, not %q", o.fsync)
	}
	if o.rounds < 1 || o.scale < 1 || flags.NArg() > 0 {
		return o, errors.New("usage: bench [flags], with at least one round and one percent")
	}
	if o.shardNodes < 1 || o.shardClients < 1 {
		return o, errors.New("shards need at least one node and one client")
	}
	if o.quick {
		o.rounds = 1
		o.scale = 5
	}
	o.sustainedRounds = 1
	flags.Visit(func(f *flag.Flag) {
		if f.Name == "rounds" {
			o.sustainedRounds = o.rounds
		}
	})
	return o, nil
}

// choiceFlag defines a flag that selects some of the choices.
func choiceFlag(flags *flag.FlagSet, chosen *[]string, name, usage string, choices []string) {
	usage = fmt.Sprintf("%s, out of %s (default %s)", usage, strings.Join(choices, ","), strings.Join(*chosen, ","))
	flags.Func(name, usage, func(list string) error {
		*chosen = strings.Split(list, ",")
		for _, word := range *chosen {
			if !slices.Contains(choices, word) {
				return fmt.Errorf("there is no %q", word)
			}
		}
		return nil
	})
}

func names() (list []string) {
	for _, s := range sections {
		list = append(list, s.name)
	}
	return list
}

// bench is one run.
type bench struct {
	options
	ctx       context.Context
	dir       string // data of this run, below options.dir
	bin       string
	baselines []build  // what --against names
	peer      string   // the name and version of the first of servers
	env       []string // of the processes, beside that of this one
	start     time.Time
}

func run(ctx context.Context, args []string) (err error) {
	o, err := parse(args)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	b := &bench{options: o, ctx: ctx, start: time.Now()}
	if b.dir, err = os.MkdirTemp(o.dir, "redoubt-bench."); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(b.dir)) }()
	if err := b.build(); err != nil {
		return err
	}
	b.peer, err = redisVersion(b.ctx, b.servers[0])
	if err != nil {
		return err
	}
	if err := b.title(os.Stdout); err != nil {
		return err
	}
	tables, err := b.sections(os.Stdout)
	if o.svg != "" {
		err = errors.Join(err, drawChart(tables, b.peer, o.svg))
	}
	for _, t := range tables {
		for _, missed := range t.missed {
			b.say("missed: %s", missed)
		}
	}
	return err
}

// sections runs the selected sections and prints each table as soon as it is complete. The other sections run
// even if one fails.
func (b *bench) sections(out io.Writer) (tables []*table, failed error) {
	for _, s := range sections {
		if len(b.only) > 0 && !slices.Contains(b.only, s.name) {
			continue
		}
		b.say("%s", s.name)
		t := &table{}
		if err := s.run(b, t); err != nil {
			failed = errors.Join(failed, fmt.Errorf("%s: %w", s.name, err))
			b.say("%s failed: %v", s.name, err)
		}
		if b.ctx.Err() != nil {
			return tables, context.Cause(b.ctx)
		}
		if _, err := io.WriteString(out, t.String()); err != nil {
			return tables, err
		}
		tables = append(tables, t)
	}
	return tables, failed
}

// title prints the conditions of the run.
func (b *bench) title(out io.Writer) error {
	busy, err := busyShare(time.Second)
	if err != nil {
		return err
	}
	extra := ""
	if len(b.nodeFlags) > 0 {
		extra = ", nodes with " + strings.Join(b.nodeFlags, " ")
	}
	_, err = fmt.Fprintf(out,
		"%d cores, of which other programs used %s %% just before; %s, unless a table names another, "+
			"with appendfsync always; %s, scale %d %%%s. A mark is the target for a ratio or a value.\n",
		runtime.NumCPU(),
		whole(busy*100), b.peer, plural(b.rounds, "round"), b.scale, extra)
	return err
}

// say prints a line of progress to standard error.
func (b *bench) say(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%6.1f s  %s\n", time.Since(b.start).Seconds(), fmt.Sprintf(format, args...))
}

// count scales an amount, down to least.
func (b *bench) count(n, least int) int { return max(n*b.scale/100, least) }

// duration scales a time, down to least.
func (b *bench) duration(d, least time.Duration) time.Duration {
	return max(d*time.Duration(b.scale)/100, least)
}

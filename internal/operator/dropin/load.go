package dropin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"
	"go.uber.org/zap"
	"go.uber.org/zap/zapio"

	"redoubt"
	"redoubt/internal/interop/importer"
	"redoubt/internal/interop/redisdata"
	"redoubt/internal/interop/remote"
	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/advice"
	"redoubt/internal/settings"
	"redoubt/internal/system/failpoint"
	"redoubt/internal/system/memory"
	"redoubt/internal/system/network"
	"redoubt/internal/system/process"
	"redoubt/server"
)

// loader bootstraps a node from Redis's data files. It imports them into a temporary node, whose directory then
// atomically becomes the data directory. That node has no port, no users and no maxmemory, so no client sees a partial
// data set, and no key is rejected or evicted.
type loader struct {
	settings *settings.Node
	dir      *redisdata.Dir
	log      *zap.Logger
}

// load implements node.Options.LoadRedis.
func (l loader) load(ctx context.Context) error {
	source, err := l.dir.ToLoad()
	if err != nil {
		return advice.ToolError(err)
	}
	if source.Path == "" {
		return advice.ToolError(l.dir.Record(source, 0))
	}
	l.log.Warn("loading the data of Redis", zap.String("file", source.Path))
	return datadir.Fill(l.settings.Env.FS, rand.Uint64, l.dir.DataDir(), l.builder(ctx, source))
}

// builder returns the build function for datadir.Fill and datadir.FillOver.
func (l loader) builder(ctx context.Context, source redisdata.Source) func(*datadir.Dir, string) error {
	return func(_ *datadir.Dir, root string) error {
		if err := l.build(ctx, root, source.Path); err != nil {
			return advice.ToolError(fmt.Errorf("nothing was loaded from Redis's files: %w", err))
		}
		err := l.dir.Record(source, datadir.IdentityIn(root).Incarnation)
		return advice.ToolError(failpoint.ReloadNoted.After(err))
	}
}

// build creates a data directory with the content of a file.
func (l loader) build(ctx context.Context, root, file string) (err error) {
	env, cfg := l.settings.Env, l.settings.Config
	if memory.Scale(memory.MinCache, memory.Available()) < memory.MinCache {
		cfg.CacheBytes = memory.MinCache // a load reads nothing back, and garbage collection needs the room
	}
	cfg = redoubt.Config{
		DataDir:           root,
		RaftAdvertise:     cfg.RaftListen,
		CacheBytes:        cfg.CacheBytes,
		MinFreeDisk:       cfg.MinFreeDisk,
		MaxClusterVersion: cfg.MaxClusterVersion,
		RequestTimeout:    time.Hour, // a slow disk must not fail the load
	}
	cfg.Env = env
	node, err := redoubt.Open(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, node.Close()) }()
	if err := node.Engine().AwaitVersions(ctx); err != nil {
		return err
	}
	var serverCfg server.Config
	serverCfg.Env = env
	srv := server.New(serverCfg, node.Table(), node.Engine())
	defer srv.Close()
	ln := &privateListener{network: env.Network, conns: make(chan net.Conn), closed: make(chan struct{})}
	go func() { _ = srv.Serve(ln) }() // the import reports a server that has failed
	return importer.Run(ctx, importer.Options{
		Process:         loggingProcess{env, &zapio.Writer{Log: l.log.Named("load"), Level: zap.WarnLevel}},
		To:              remote.Server{Dial: ln.dial},
		File:            file,
		TempDir:         root,
		RefuseTruncated: !l.dir.LoadTruncated,
		Tentative:       true,
	})
}

// loggingProcess sends what the importer prints to the log.
type loggingProcess struct {
	process.Process
	out io.Writer
}

func (p loggingProcess) Stdout() io.Writer { return p.out }
func (p loggingProcess) Stderr() io.Writer { return p.out }

// privateListener accepts connections from this process only.
type privateListener struct {
	network network.Network
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func (l *privateListener) dial(string) (redis.Conn, error) {
	ours, theirs, err := l.network.Pair()
	if err != nil {
		return nil, err
	}
	select {
	case l.conns <- theirs:
		return redis.NewConn(ours, 0, 0), nil
	case <-l.closed:
		return nil, errors.Join(net.ErrClosed, ours.Close(), theirs.Close())
	}
}

func (l *privateListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *privateListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *privateListener) Addr() net.Addr { return &net.UnixAddr{Net: "unix"} }

// Package program provides the scaffolding that the examples share: cluster flags, a node that serves Redis clients,
// background work and graceful shutdown.
package program

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/server"
)

// drain limits how long clients may take to receive their last replies when the program stops.
const drain = 3 * time.Second

// Program is what an example adds to a plain node.
type Program struct {
	Commands []redoubt.Command
	// Handlers returns the handlers for commands of connections: see server.Config.
	Handlers func(n *redoubt.Node) map[string]func(c *server.Client, args [][]byte) redoubt.Reply
	// Work runs beside the listener until its context ends. An error ends the program.
	Work func(ctx context.Context, n *redoubt.Node) error
}

// Main runs the program with the flags of the command line until it is told to stop. It returns the exit code.
func (p Program) Main() int {
	if err := p.run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

func (p Program) run() error {
	id := flag.Uint64("id", 1, "number of this node in -cluster")
	listen := flag.String("listen", "127.0.0.1:6379", "address for clients")
	peers := flag.String("raft-listen", "127.0.0.1:16379", "address for the other nodes")
	dir := flag.String("data-dir", "./redoubt-data", "directory for all data")
	members := flag.String("cluster", "",
		"all nodes, 1=host:port,2=host:port,...: their addresses for each other; empty: this one alone")
	flag.Parse()
	logger, err := zap.NewProduction()
	if err != nil {
		return err
	}
	cfg := redoubt.Config{
		ID:              *id,
		DataDir:         *dir,
		RaftListen:      *peers,
		ClientAdvertise: *listen,
		Commands:        p.Commands,
		Logger:          logger,
	}
	if *members != "" {
		if cfg.Cluster, err = redoubt.ParseCluster(*members); err != nil {
			return err
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	ln, err := net.Listen("tcp", *listen)
	if err != nil {
		return err
	}
	node, err := redoubt.Open(cfg)
	if err != nil {
		return errors.Join(err, ln.Close())
	}
	return errors.Join(p.serve(ctx, node, ln, logger), node.Err(), node.Close())
}

// serve serves clients and runs Work until ctx ends or one of them fails.
func (p Program) serve(ctx context.Context, node *redoubt.Node, ln net.Listener, logger *zap.Logger) error {
	cfg := server.Config{Listen: ln.Addr().String(), Logger: logger}
	if p.Handlers != nil {
		cfg.Handlers = p.Handlers(node)
	}
	working, stop := context.WithCancelCause(ctx)
	cfg.Shutdown = func() { stop(nil) } // SHUTDOWN
	srv := server.New(cfg, node.Table(), node.Engine())
	go func() {
		if err := srv.Serve(ln); err != nil && working.Err() == nil {
			stop(err)
		}
	}()
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := p.Work(working, node); err != nil && working.Err() == nil {
			stop(err)
		}
	}()
	select {
	case <-working.Done():
	case <-node.Failed():
		stop(node.Err())
	}
	<-done
	node.HandOver()
	draining, cancel := context.WithTimeout(context.Background(), drain)
	defer cancel()
	err := srv.Shutdown(draining)
	if cause := context.Cause(working); !errors.Is(cause, context.Canceled) {
		err = errors.Join(cause, err)
	}
	return err
}

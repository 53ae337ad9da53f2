package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"redoubt"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/system/await"
	"redoubt/internal/system/console"
	"redoubt/metrics"
	"redoubt/server"
	"redoubt/web"
)

const (
	// quietWait is how long a starting node leaves clients in the accept queue. Startup is usually faster, so those
	// clients see no error.
	quietWait = time.Second
	// lastPages is the grace period for in-flight HTTP requests when the wait ends.
	lastPages = 250 * time.Millisecond
	// Every statusInterval, the node tells systemd why it is waiting and extends the startup timeout by
	// statusExtension.
	statusInterval, statusExtension = time.Second, 90 * time.Second
)

// errStoppedWaiting reports that a signal has ended the wait.
var errStoppedWaiting = errors.New("stopped before the start")

// prepareNode blocks until the node has a usable data directory. Meanwhile, the frontend tells clients why it waits.
// SIGTERM and SIGINT end the wait.
func (p *process) prepareNode(cfg redoubt.Config, f frontend, serving server.Config) (*redoubt.Node, error) {
	signalled, stop := console.NotifyContext(p.env, p.signals, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	preparing, prepared := context.WithCancel(context.Background())
	defer prepared()
	defer context.AfterFunc(signalled, func() { watchStop(preparing, cfg.DataDir, nil, cfg.Logger) })()
	waiting, endWait := context.WithCancel(signalled)
	telling, waiting := errgroup.WithContext(waiting)
	cfg.ConfiguredLogins = func() (map[string]string, error) {
		srv, err := server.NewWaiting(serving, loadingDesk{})
		if err != nil {
			return nil, err
		}
		return srv.ConfiguredLogins(), srv.Close()
	}
	cfg.Starting = func(desk command.Desk) {
		telling.Go(func() error {
			// With --join, inquiries from this node and its peers arrive on the client port and must not wait.
			if len(cfg.Join) == 0 && !await.Sleep(waiting, quietWait) {
				return nil
			}
			return serveWaiting(waiting, f, serving, flagDesk{desk})
		})
	}
	node, err := redoubt.PrepareContext(waiting, cfg)
	endWait()
	failure := telling.Wait()
	switch onlyJoins := len(cfg.Join) > 0 && !cfg.Founder() && !cfg.SelfHeal; {
	case failure != nil:
		err = fmt.Errorf("answer clients during the wait: %w", failure)
	case signalled.Err() == nil:
	case onlyJoins && err != nil: // the exit code tells scripts that the node has not joined
	default:
		err = errStoppedWaiting
	}
	if err != nil && node != nil {
		return nil, errors.Join(err, node.Close())
	}
	return node, err
}

// whileLoading runs a startup step of redis-server. Meanwhile, a server that knows only the configured users answers on
// the ports, because the node's own would still accept the passwords of the last run.
func whileLoading(f frontend, serving server.Config, step func() error) error {
	loading, loaded := context.WithCancel(context.Background())
	var answering errgroup.Group
	answering.Go(func() error {
		if !await.Sleep(loading, 3*quietWait) { // clients expect no LOADING from a Redis with little data
			return nil
		}
		return serveWaiting(loading, f, serving, loadingDesk{})
	})
	err := step()
	loaded()
	return cmp.Or(err, answering.Wait())
}

// loadingDesk is the command.Desk of a single node that opens its data.
type loadingDesk struct{}

func (loadingDesk) WaitsFor() string                 { return "this node opens its data" }
func (loadingDesk) HasSecret() bool                  { return false }
func (loadingDesk) Raft([][]byte) (resp.Reply, bool) { return resp.Reply{}, false }

// flagDesk wraps a Desk to replace Config field names in its messages with flag names.
type flagDesk struct{ command.Desk }

func (d flagDesk) WaitsFor() string { return nodeinfo.InFlags(d.Desk.WaitsFor()) }

// serveWaiting answers clients, probes and systemd until ctx ends.
func serveWaiting(ctx context.Context, f frontend, cfg server.Config, desk command.Desk) error {
	f, err := f.duplicate()
	if err != nil {
		return err
	}
	defer f.close()
	srv, err := server.NewWaiting(cfg, desk)
	if err != nil {
		return err
	}
	pages := f.serve(srv, metrics.WaitingHandler(cfg.Logger), make(chan error, 2))
	notifyWaiting(ctx, cfg.Logger, func() string {
		return fmt.Sprintf("STATUS=waiting: %s\nEXTEND_TIMEOUT_USEC=%d",
			desk.WaitsFor(), statusExtension.Microseconds())
	})
	err = srv.Close()
	closeHTTP(pages)
	return err
}

func closeHTTP(pages *web.Server) {
	last, cancel := context.WithTimeout(context.Background(), lastPages)
	defer cancel()
	_ = pages.Shutdown(last) // it cuts the requests that remain
}

// notifyWaiting keeps systemd informed until ctx ends.
func notifyWaiting(ctx context.Context, logger *zap.Logger, state func() string) {
	told := false
	for await.Sleep(ctx, statusInterval) {
		notify(state(), logger)
		told = true
		logger = zap.NewNop() // one warning is enough
	}
	if told {
		notify("STATUS=", logger)
	}
}

// Package daemon manages the lifecycle of a node process. It opens the listeners, answers clients while the node waits
// to start, runs the servers, notifies systemd, and handles shutdown and restart.
package daemon

import (
	"context"
	"errors"
	"os"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt"
	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/dropin"
	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
	"redoubt/metrics"
	"redoubt/server"
	"redoubt/web"
	"redoubt/wire"
)

// Run runs a node until it stops. A node that heals itself re-executes the process instead of returning. version is the
// build version.
func Run(s *settings.Node, version string) error {
	p := &process{env: s.Env, logFormat: s.LogFormat, started: time.Now(), signals: make(chan os.Signal, 1)}
	if s.Redis != nil {
		if err := p.settleOnHost(s.Redis); err != nil {
			return err
		}
	}
	err := p.serve(s, version)
	if needsRestart(err) {
		err = p.restart(err)
	}
	p.pid.remove()
	switch {
	case err == nil:
	case p.log != nil: // the caller reports it on standard error, too
		p.logFailure(err)
	case s.LogFormat == logJSON:
		p.logFailure(err)
		p.env.Exit(advice.ExitCode(err))
	}
	return err
}

// process holds the state that outlives the node.
type process struct {
	env       *osenv.Env
	logFormat string
	started   time.Time
	signals   chan os.Signal // the only channel that is registered for signals that stop the node
	log       *logFile       // nil for standard error
	pid       *pidFile
}

// resetSignals lets the next signal end the process at once.
func (p *process) resetSignals() { p.env.StopNotify(p.signals) }

func (p *process) serve(s *settings.Node, version string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if s.Scheduling {
		p.env.TuneScheduler(ctx)
	}
	level := zap.NewAtomicLevel()
	if l, err := zapcore.ParseLevel(s.LogLevel); err == nil { // package settings has checked it
		level.SetLevel(l)
	}
	logger, out := p.newLogger(level)
	p.env.Own(out.close) // a failed node logs until the process ends
	defer func() { _ = out.Sync() }()
	var asRedis *dropin.Instance
	if s.Redis != nil {
		var err error
		if asRedis, err = dropin.Prepare(s, logger); err != nil {
			return err
		}
	}
	cfg, protect, err := configure(s, logger)
	if err != nil {
		return err
	}
	ports, err := openFrontend(s, &cfg, protect.clients)
	defer ports.close()
	if err != nil {
		return err
	}
	p.pid.claim(logger) // a second start of a running server has failed by now
	p.env.TuneGC(ctx, cfg.MemoryBytes())
	go wire.Watch(ctx, protect.reload...)
	r := running{
		process:  p,
		logger:   logger,
		asRedis:  asRedis,
		dataDir:  s.Config.DataDir,
		stopWait: s.StopWait,
		served:   make(chan error, 3),
		shutdown: make(chan struct{}),
	}
	serving := s.ServerConfig()
	serving.Version = version
	serving.TLS = tlsConfig(s, protect.clients)
	serving.Certificates = protect.certificates()
	serving.ClientsPossible = redoubt.ClientsPossible()
	serving.Logger = logger
	serving.LogLevel = level
	serving.ACLFileMissing = func() { r.served <- missingACLFile(s) }
	serving.BeforeRestrict = protect.beforeRestrict
	serving.PlaintextRefusal = protect.plaintextRefusal
	serving.Stop = func(err error) { r.served <- err }
	serving.Shutdown = sync.OnceFunc(func() { close(r.shutdown) })
	if asRedis != nil {
		if err := whileLoading(ports, serving, func() error { return asRedis.Reload(ctx) }); err != nil {
			return err
		}
	}
	node, err := p.prepareNode(cfg, ports, serving)
	if errors.Is(err, errStoppedWaiting) {
		logger.Info("stopped")
		return nil
	}
	if err != nil {
		return err
	}
	r.node = node
	r.server = server.New(serving, node.Table(), node.Engine())
	if asRedis != nil {
		if err := whileLoading(ports, serving, func() error { return asRedis.Start(node, r.server) }); err != nil {
			return errors.Join(err, r.server.Close(), node.Close())
		}
		p.env.Own(asRedis.Close)
		// The ports stay taken until the last save has ended, which would replace the files of a successor.
		release, err := ports.hold()
		if err != nil {
			return errors.Join(err, r.server.Close(), node.Close())
		}
		defer release()
	}
	r.pages = ports.serve(r.server, metrics.Handler(node, r.server, logger), r.served)
	r.closeAtExit()
	if s.Redis == nil { // during the load, other nodes serve this node's clients, and its probes succeed
		if err := node.Load(); err != nil {
			return errors.Join(err, r.server.Close())
		}
	}
	p.env.Notify(p.signals, syscall.SIGTERM, syscall.SIGINT) // a signal may follow the announcement at once
	announce(s, version, node.Status(), cfg, logger)
	return r.wait()
}

// running is a node with its servers.
type running struct {
	*process
	node     *redoubt.Node
	server   *server.Server
	pages    *web.Server
	asRedis  *dropin.Instance // nil unless the node runs as redis-server
	logger   *zap.Logger
	dataDir  string
	stopWait time.Duration
	served   chan error    // why a server has ended
	shutdown chan struct{} // closed by the command SHUTDOWN
}

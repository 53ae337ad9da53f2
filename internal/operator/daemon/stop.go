package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	systemd "github.com/coreos/go-systemd/v22/daemon"
	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/operator/advice"
	"redoubt/internal/system/await"
)

// Graceful shutdown timeouts. Together with 2 s for a leadership transfer and 5 s for the preStop hook, they stay below
// the 30 s grace period configured in deploy/.
const (
	// outcomeTimeout is how long a stopping node waits for the outcomes of writes. Those that remain get UNCERTAIN.
	outcomeTimeout = 12 * time.Second
	// drainTimeout is when the remaining connections are cut.
	drainTimeout = 19 * time.Second
	// drainBeforeSave replaces it if Redis's files have to be saved within the 10 s that docker stop allows.
	drainBeforeSave = 3 * time.Second
)

// wait returns when the node has stopped, with an error unless the stop was requested.
func (r *running) wait() error {
	var failure error
	select {
	case sig := <-r.signals:
		r.logger.Info("stopping", zap.String("signal", sig.String()))
		r.resetSignals()
		r.awaitSpare()
	case <-r.shutdown:
		r.logger.Info("stopping", zap.String("command", "SHUTDOWN"))
	case failure = <-r.served:
	case <-r.node.Failed():
		failure = r.node.Err()
		if needsRestart(failure) {
			r.closeForRestart()
		}
		if removed := (*redoubt.RemovedError)(nil); !errors.As(failure, &removed) {
			return advice.Stopped(failure) // nothing more is written: the next start checks what the disk holds
		}
	}
	if !needsRestart(failure) { // systemd kills a service that announces its stop and then keeps running
		notify(systemd.SdNotifyStopping, r.logger)
	}
	r.resetSignals() // a second signal ends the process at once
	stopping, stopped := context.WithCancel(context.Background())
	defer stopped()
	go watchStop(stopping, r.dataDir, r.asRedis, r.logger)
	r.server.BeginShutdown()
	r.node.HandOver()
	if err := r.endClients(); err != nil {
		r.logger.Warn("clients did not finish before the shutdown timeout", zap.Error(err))
	}
	if r.asRedis != nil {
		failure = errors.Join(failure, r.asRedis.Stop())
	}
	if err := r.node.Close(); err != nil {
		return err
	}
	r.logger.Info("stopped")
	return failure
}

// endClients answers the clients of a stopping node, and closes its servers. HTTP is last, so that probes see the stop.
func (r *running) endClients() error {
	timeout := drainTimeout
	if r.asRedis != nil && r.asRedis.SavesAtShutdown() {
		timeout = drainBeforeSave
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	giveUp := time.AfterFunc(outcomeTimeout, func() { _ = r.node.Close() }) // the next Close returns the error
	defer giveUp.Stop()
	drainErr := r.server.Drain(ctx)
	pagesErr := r.pages.Shutdown(ctx)
	return errors.Join(drainErr, pagesErr, r.server.Close())
}

// closeAtExit hands the node and its servers to the process, because a failure leaves them open.
func (r *running) closeAtExit() {
	r.env.Own(func() { closeHTTP(r.pages) })
	r.env.Own(func() { _ = r.server.Close() })
	r.env.Own(func() { _ = r.node.Close() })
}

// stopAllowance is the time that a supervisor should allow for the stop itself.
const stopAllowance = 30 * time.Second

// awaitSpare delays a stop for up to --stop-wait. The command SHUTDOWN ends the wait.
func (r *running) awaitSpare() {
	if r.stopWait == 0 {
		return
	}
	notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", (r.stopWait+stopAllowance).Microseconds()), r.logger)
	ctx, cancel := context.WithTimeout(context.Background(), r.stopWait)
	defer cancel()
	go func() {
		await.Receive(ctx, r.shutdown)
		cancel()
	}()
	go notifyWaiting(ctx, r.logger, func() string {
		return "STATUS=stopping: waiting for " + cmp.Or(r.node.Status().StopAwaits, "the other nodes")
	})
	if err := r.node.AwaitSpare(ctx); err != nil {
		r.logger.Warn("stopping although the cluster may need this node", zap.Error(err))
	}
}

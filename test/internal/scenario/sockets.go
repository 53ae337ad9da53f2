package scenario

import (
	"errors"
	"runtime"
	"syscall"

	"redoubt/internal/system/await"
	"redoubt/internal/system/poller"
	"redoubt/test/internal/simnet"
)

// sockets is a network.Network.
type sockets struct {
	*simnet.Stack
	hasPoller bool
}

func (s sockets) NewPoller() (poller.Poller, error) {
	if !s.hasPoller {
		return nil, errors.ErrUnsupported
	}
	return make(channelPoller, 1), nil
}

// channelPoller only puts an event loop to sleep and wakes it. Simulated connections have no descriptors to watch: like
// the streams of a trunk, they notify the loop themselves.
type channelPoller chan struct{}

func (p channelPoller) Poll(wait bool) int {
	if wait {
		<-p
	}
	return 0
}

func (p channelPoller) Wake()                          { await.Notify(p) }
func (channelPoller) Yield()                           { runtime.Gosched() }
func (channelPoller) Add(syscall.RawConn, int32) error { return errors.ErrUnsupported }
func (channelPoller) Remove(syscall.RawConn) error     { return errors.ErrUnsupported }
func (channelPoller) Event(int) (int32, bool)          { return 0, false }
func (channelPoller) Read([]poller.Op)                 {}
func (channelPoller) Write([]poller.Op)                {}
func (channelPoller) Close() error                     { return nil }

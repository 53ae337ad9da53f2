package dial

import (
	"context"
	"net"
	"time"

	"redoubt/internal/system/network"
)

// connectHeadStart is the delay before the next address is tried in parallel. Dead addresses often drop packets instead
// of failing quickly.
const connectHeadStart = 100 * time.Millisecond

// First is like Race, but for TCP connections, each of which may take up to limit.
func First(
	ctx context.Context, via network.Network, endpoints []string, limit time.Duration,
) (conn net.Conn, index int, errs []error) {
	connect := func(ctx context.Context, endpoint string) (net.Conn, error) {
		return via.Dial(ctx, endpoint, limit)
	}
	return Race(ctx, endpoints, connectHeadStart, connect, func(c net.Conn) { _ = c.Close() })
}

// Race returns the result of the first attempt that succeeds and the index of its address. If all attempts fail, the
// index is -1, and the errors are in the order of addrs. An attempt begins when an earlier one has failed or has had
// its head start. The context of the attempts ends when Race returns, and discard receives the results that are not
// needed.
func Race[T any](
	ctx context.Context, addrs []string, headStart time.Duration, attempt func(context.Context, string) (T, error),
	discard func(T),
) (result T, index int, errs []error) {
	type outcome struct {
		result T
		index  int
		err    error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	outcomes := make(chan outcome)
	decided := make(chan struct{})
	defer close(decided)
	run := func(i int) {
		result, err := attempt(ctx, addrs[i])
		select {
		case outcomes <- outcome{result, i, err}:
		case <-decided:
			if err == nil {
				discard(result)
			}
		}
	}
	errs = make([]error, len(addrs))
	for begun, failed := 0, 0; failed < len(addrs); {
		var next <-chan time.Time
		if begun < len(addrs) {
			go run(begun)
			begun++
			next = time.After(headStart)
		}
		select {
		case <-next:
		case o := <-outcomes:
			if o.err == nil {
				return o.result, o.index, nil
			}
			errs[o.index] = o.err
			failed++
		}
	}
	return result, -1, errs
}

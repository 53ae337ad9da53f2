package main

import (
	"context"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
)

// quiet discards the log output of go-redis.
type quiet struct{}

func (quiet) Printf(context.Context, string, ...any) {}

// patience is the read timeout. It is longer than a failover takes on a busy machine. With its default of 3 s, go-redis
// would repeat requests that are still being processed.
const patience = 15 * time.Second

// connect returns a client for the n-th part of the application. A plain client connects to the n-th node, so that the
// parts use all nodes, and to the next one if that node is down.
func (cfg config) connect(n int) redis.UniversalClient {
	switch cfg.face {
	case "sentinel":
		return redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName:    "mymaster",
			SentinelAddrs: cfg.addrs,
			ReadTimeout:   patience,
		})
	case "cluster":
		return redis.NewClusterClient(&redis.ClusterOptions{
			Addrs:                      cfg.addrs,
			ReadTimeout:                patience,
			ClusterStateReloadInterval: time.Second,
		})
	}
	return redis.NewClient(&redis.Options{
		Addr:        cfg.addrs[n%len(cfg.addrs)],
		ReadTimeout: patience,
		Dialer: func(ctx context.Context, network, _ string) (net.Conn, error) {
			var conn net.Conn
			var err error
			for i := range cfg.addrs {
				dialer := net.Dialer{Timeout: time.Second}
				conn, err = dialer.DialContext(ctx, network, cfg.addrs[(n+i)%len(cfg.addrs)])
				if err == nil {
					break
				}
			}
			return conn, err
		},
	})
}

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
)

// defaultClient returns a client with the default retries and timeouts of go-redis.
func defaultClient(cfg config) (redis.UniversalClient, error) {
	sentinel := &redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: cfg.addrs}
	switch cfg.library {
	case "go-redis":
		return redis.NewClient(&redis.Options{Dialer: dialAny(cfg.addrs)}), nil
	case "go-redis-sentinel":
		return redis.NewFailoverClient(sentinel), nil
	case "go-redis-sentinel-anonymous":
		sentinel.DisableIdentity = true
		fallthrough
	case "go-redis-sentinel-dialing": // every new connection asks for the master's address
		sentinel.ConnMaxLifetime = 200 * time.Millisecond
		return redis.NewFailoverClient(sentinel), nil
	case "go-redis-cluster":
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: cfg.addrs}), nil
	}
	return nil, fmt.Errorf("unknown library %q", cfg.library)
}

// dialAny stands for a host name that resolves to all nodes.
func dialAny(addrs []string) func(ctx context.Context, network, _ string) (net.Conn, error) {
	return func(ctx context.Context, network, _ string) (conn net.Conn, err error) {
		for _, addr := range addrs {
			if conn, err = new(net.Dialer).DialContext(ctx, network, addr); err == nil {
				break
			}
		}
		return conn, err
	}
}

// tally gives each worker a counter, so that a reply shows whether the increment has run exactly once. Every second
// worker uses transactions. The journal gets a line for each increment.
func tally(ctx context.Context, cfg config) error {
	file, err := os.OpenFile(cfg.journal, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	redis.SetLogger(quiet{})
	client, err := defaultClient(cfg)
	if err != nil {
		return err
	}
	defer client.Close()
	var acknowledged, repeated, failed atomic.Int64
	var running sync.WaitGroup
	for id := range cfg.workers {
		running.Go(func() {
			key := fmt.Sprintf("%s:%d", cfg.prefix, id)
			for last := int64(0); ctx.Err() == nil; time.Sleep(pace) {
				n, err := increment(client, key, id%2 == 1)
				if err != nil {
					failed.Add(1)
					fmt.Println(time.Now().Format(time.StampMilli), err)
					continue
				}
				acknowledged.Add(1)
				repeated.Add(max(n-last-1, last+1-n))
				last = n
				fmt.Fprintln(file, "done")
			}
		})
	}
	running.Wait()
	fmt.Printf("%d acknowledged, %d repeated, %d failed\n", acknowledged.Load(), repeated.Load(), failed.Load())
	if repeated.Load()+failed.Load() > 0 {
		return errors.New("not every increment has run exactly once")
	}
	return nil
}

func increment(client redis.UniversalClient, key string, inTransaction bool) (int64, error) {
	ctx := context.Background()
	if !inTransaction {
		return client.Incr(ctx, key).Result()
	}
	tx := client.TxPipeline()
	n := tx.Incr(ctx, key)
	_, err := tx.Exec(ctx)
	return n.Val(), err
}

package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

// counters is the number of keys, which is enough to have some in either half of the slots.
const counters = 8

// A round adds 1 to each key in one pipeline, then reads each key, and returns the numbers in all replies.
type round func(ctx context.Context, keys []string) ([]int64, error)

// count raises counters that no other client writes, so a write that is lost or repeated shows as a wrong number.
func count(ctx context.Context, cfg config) error {
	file, err := os.OpenFile(cfg.journal, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	var next round
	switch cfg.library {
	case "go-redis":
		client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cfg.addrs, ReadTimeout: 15 * time.Second})
		defer client.Close()
		next = goRedisRound(client)
	case "rueidis":
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: cfg.addrs})
		if err != nil {
			return err
		}
		defer client.Close()
		next = rueidisRound(client)
	default:
		return fmt.Errorf("unknown library %q", cfg.library)
	}
	var keys []string
	for i := range counters {
		keys = append(keys, fmt.Sprintf("%s:%d", cfg.prefix, i))
	}
	for n := int64(1); ctx.Err() == nil; n++ {
		numbers, err := next(context.Background(), keys)
		if err != nil {
			return fmt.Errorf("round %d: %w", n, err)
		}
		for _, number := range numbers {
			if number != n {
				return fmt.Errorf("round %d: the replies are %v", n, numbers)
			}
		}
		if _, err := fmt.Fprintln(file, n); err != nil {
			return err
		}
		time.Sleep(pace)
	}
	return nil
}

func goRedisRound(c *redis.ClusterClient) round {
	return func(ctx context.Context, keys []string) (numbers []int64, err error) {
		pipeline := c.Pipeline()
		for _, key := range keys {
			pipeline.Incr(ctx, key)
		}
		replies, err := pipeline.Exec(ctx)
		if err != nil {
			return nil, err
		}
		for i, key := range keys {
			read, err := c.Get(ctx, key).Int64()
			if err != nil {
				return nil, err
			}
			numbers = append(numbers, replies[i].(*redis.IntCmd).Val(), read)
		}
		return numbers, nil
	}
}

func rueidisRound(c rueidis.Client) round {
	return func(ctx context.Context, keys []string) (numbers []int64, err error) {
		var pipeline rueidis.Commands
		for _, key := range keys {
			pipeline = append(pipeline, c.B().Incr().Key(key).Build())
		}
		replies := c.DoMulti(ctx, pipeline...)
		for _, key := range keys {
			replies = append(replies, c.Do(ctx, c.B().Get().Key(key).Build()))
		}
		for _, reply := range replies {
			number, err := reply.AsInt64()
			if err != nil {
				return nil, err
			}
			numbers = append(numbers, number)
		}
		return numbers, nil
	}
}

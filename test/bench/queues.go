package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hibiken/asynq"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const (
	// A server of asynq dequeues one job at a time, whatever its concurrency. With a single one, the rate would be that
	// of one connection.
	asynqServers     = 10
	asynqConcurrency = 10
	asynqProducers   = 10
	asynqPoll        = 10 * time.Millisecond
)

func asynqOptions(addr string) asynq.RedisClientOpt {
	// The timeout is long, since go-redis sends a call again after it.
	return asynq.RedisClientOpt{Addr: addr, ReadTimeout: readyTimeout, PoolSize: 2 * asynqConcurrency}
}

func (b *bench) runAsynq(addr string, n int, rate float64) (load.Result, error) {
	queue := load.Jobs{Count: n, Rate: rate}
	for range asynqProducers {
		client := asynq.NewClient(asynqOptions(addr))
		defer client.Close()
		if err := client.Ping(); err != nil {
			return load.Result{}, err
		}
		queue.Producers = append(queue.Producers, func(payload string) error {
			_, err := client.Enqueue(asynq.NewTask("job", []byte(payload)))
			return err
		})
	}
	for range asynqServers {
		queue.Workers = append(queue.Workers, asynqWorker(addr))
	}
	return queue.Run(b.ctx)
}

func asynqWorker(addr string) load.Worker {
	return func(ctx context.Context, start func(string) error) error {
		failed := make(firstFailure, 1)
		server := asynq.NewServer(asynqOptions(addr), asynq.Config{
			Concurrency:       asynqConcurrency,
			TaskCheckInterval: asynqPoll,
			ShutdownTimeout:   readyTimeout,
			Logger:            failed,
			LogLevel:          asynq.WarnLevel,
		})
		err := server.Start(asynq.HandlerFunc(func(_ context.Context, task *asynq.Task) error {
			if err := start(string(task.Payload())); err != nil {
				failed.Error(err)
			}
			return nil
		}))
		if err != nil {
			return err
		}
		defer server.Shutdown()
		select {
		case err := <-failed:
			return err
		case <-ctx.Done():
			return nil
		}
	}
}

// firstFailure is a logger that keeps the first warning or error. asynq reports failed calls nowhere else.
type firstFailure chan error

func (firstFailure) Debug(...any)        {}
func (firstFailure) Info(...any)         {}
func (f firstFailure) Warn(args ...any)  { f.Error(args...) }
func (f firstFailure) Fatal(args ...any) { f.Error(args...) }

func (f firstFailure) Error(args ...any) {
	select {
	case f <- errors.New(fmt.Sprint(args...)):
	default:
	}
}

func asynqDone(addr string) (int, error) {
	inspector := asynq.NewInspector(asynqOptions(addr))
	defer inspector.Close()
	info, err := inspector.GetQueueInfo("default")
	if err != nil {
		return 0, err
	}
	if info.Size > 0 || info.FailedTotal > 0 {
		return 0, fmt.Errorf("%d jobs are left, and %d have failed", info.Size, info.FailedTotal)
	}
	return info.ProcessedTotal, nil
}

const (
	groupClients = 25 // producers, and also consumers
	groupStream  = "jobs"
	groupName    = "workers"
)

func createGroup(addr string) error {
	_, err := nodetest.Do(addr, askTimeout, "XGROUP", "CREATE", groupStream, groupName, "$", "MKSTREAM")
	return err
}

func (b *bench) runGroup(addr string, n int, rate float64) (load.Result, error) {
	return b.runQueue([]string{addr}, load.Jobs{Count: n, Rate: rate}, consumer, "XADD", groupStream, "*", "payload")
}

const jobList = "queue"

func (b *bench) runList(addr string, n int, rate float64) (load.Result, error) {
	return b.runQueue([]string{addr}, load.Jobs{Count: n, Rate: rate}, popper, "RPUSH", jobList)
}

// newWorker makes a worker of a queue that has a connection of its own.
type newWorker func(conn *nodetest.Conn, name string) load.Worker

// runQueue runs jobs whose producers append the payload to the words of push. The clients take the addresses in turn.
func (b *bench) runQueue(addrs []string, queue load.Jobs, worker newWorker, push ...string) (load.Result, error) {
	for i := range 2 * groupClients {
		conn, err := nodetest.Dial(addrs[i%len(addrs)])
		if err != nil {
			return load.Result{}, err
		}
		defer conn.Close()
		if i < groupClients {
			queue.Workers = append(queue.Workers, worker(conn, fmt.Sprint("consumer:", i)))
			continue
		}
		queue.Producers = append(queue.Producers, func(payload string) error {
			_, err := conn.Do(append(slices.Clip(push), payload)...)
			return err
		})
	}
	return queue.Run(b.ctx)
}

func popper(conn *nodetest.Conn, _ string) load.Worker {
	return func(ctx context.Context, start func(string) error) error {
		for ctx.Err() == nil {
			reply, err := conn.Do("BLPOP", jobList, "0.1")
			if payload, ok := element(reply, 1).(string); ok {
				err = start(payload)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}
}

func consumer(conn *nodetest.Conn, name string) load.Worker {
	return func(ctx context.Context, start func(string) error) error {
		for ctx.Err() == nil {
			reply, err := conn.Do("XREADGROUP", "GROUP", groupName, name, "COUNT", "1", "BLOCK", "100", "STREAMS",
				groupStream, ">")
			if err != nil {
				return err
			}
			if reply == nil {
				continue
			}
			entry := element(reply, 0, 1, 0) // of the first stream, among its entries, the first
			id, _ := element(entry, 0).(string)
			payload, _ := element(entry, 1, 1).(string)
			if err := start(payload); err != nil {
				return err
			}
			if _, err := conn.Do("XACK", groupStream, groupName, id); err != nil {
				return err
			}
		}
		return nil
	}
}

// element follows a path of indexes into nested arrays. It returns nil if there is no such element.
func element(reply any, path ...int) any {
	for _, i := range path {
		list, _ := reply.([]any)
		if i >= len(list) {
			return nil
		}
		reply = list[i]
	}
	return reply
}

func groupDone(addr string) (int, error) {
	reply, err := nodetest.Do(addr, askTimeout, "XINFO", "GROUPS", groupStream)
	group := fields(element(reply, 0))
	return int(number(group, "entries-read") - number(group, "pending")), err
}

package main

import (
	"context"
	"fmt"
	"reflect"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/bench/load"
	"redoubt/test/nodetest"
)

const applicationTasks = 50

// application compares the systems under the traffic of a client library that multiplexes one connection.
func application(b *bench, t *table) error {
	const name = "multiplexed connection"
	events := b.selected([]event{{
		name: name,
		run:  func(addr string) (load.Result, error) { return runApplication(b.ctx, addr, b.count(15_000, 300)) },
		rows: []row{
			rateRow(name+": operations a second", mark{}, mark{}),
			costRow(name+": CPU µs per operation", atMost(5)),
		},
	}})
	return b.compareEvents(t, []int{1, 3}, events, "Application traffic",
		fmt.Sprintf("%d tasks share one connection. In turns, an operation stores a page with SET, HSET and PUBLISH, "+
			"reads it with GET, or counts a visit with INCR and EXPIRE in a transaction. One subscriber gets the "+
			"messages, and an idle worker waits in BLPOP.", applicationTasks))
}

// exchange is a call and the reply that it must get.
type exchange struct {
	call  []string
	reply any
}

// operation returns the calls of an application's i-th operation, which it sends together.
func operation(i int) []exchange {
	page, text := fmt.Sprint("page:", i/3), fmt.Sprintf("%0*d", valueBytes, i/3)
	switch i % 3 {
	case 0:
		return []exchange{
			{[]string{"SET", page, text, "EX", "3600"}, "OK"},
			{[]string{"HSET", "tags", page, "news"}, 1},
			{[]string{"PUBLISH", pubSubChannel, page}, 1},
		}
	case 1:
		return []exchange{{[]string{"GET", page}, text}}
	}
	return []exchange{
		{[]string{"MULTI"}, "OK"},
		{[]string{"INCR", "visits"}, "QUEUED"},
		{[]string{"EXPIRE", "visits", "3600"}, "QUEUED"},
		{[]string{"EXEC"}, []any{i/3 + 1, 1}},
	}
}

// runApplication runs n operations on an empty server, and checks all replies and messages.
func runApplication(ctx context.Context, addr string, n int) (load.Result, error) {
	group, ctx := errgroup.WithContext(ctx)
	var shared, subscriber, worker *nodetest.Conn
	for _, client := range []**nodetest.Conn{&shared, &subscriber, &worker} {
		conn, err := nodetest.Dial(addr)
		if err != nil {
			return load.Result{}, err
		}
		defer conn.Close()
		context.AfterFunc(ctx, conn.Close) // unblocks reads and writes
		*client = conn
	}
	if err := worker.Send("BLPOP", jobList, "0"); err != nil {
		return load.Result{}, err
	}
	if _, err := subscriber.Do("SUBSCRIBE", pubSubChannel); err != nil {
		return load.Result{}, err
	}
	start := time.Now()
	group.Go(func() error { return multiplex(shared, n) })
	group.Go(func() (err error) {
		for i := 0; i < n && err == nil; i += 3 {
			err = expect(subscriber, []any{"message", pubSubChannel, fmt.Sprint("page:", i/3)})
		}
		return err
	})
	err := group.Wait()
	return load.Result{Requests: n, Elapsed: time.Since(start)}, err
}

// multiplex works like the event loop of Node.js. A task begins another operation when it has its replies, and the
// calls of all tasks are written together once no reply is left to read.
func multiplex(conn *nodetest.Conn, n int) error {
	var unsent []byte
	begun := 0
	for i := range n {
		for ; begun < min(i+applicationTasks, n); begun++ {
			for _, e := range operation(begun) {
				unsent = append(unsent, nodetest.Command(e.call...)...)
			}
		}
		for _, e := range operation(i) {
			if conn.In.Buffered() == 0 && len(unsent) > 0 {
				if _, err := conn.Write(unsent); err != nil {
					return err
				}
				unsent = unsent[:0]
			}
			if err := expect(conn, e.reply); err != nil {
				return fmt.Errorf("%s: %w", e.call, err)
			}
		}
	}
	return nil
}

func expect(conn *nodetest.Conn, want any) error {
	got, err := conn.Receive()
	if err == nil && !reflect.DeepEqual(got, want) {
		return fmt.Errorf("got %v, want %v", got, want)
	}
	return err
}

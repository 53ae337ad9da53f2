package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/hibiken/asynq"
)

// runQuota implements --quota. Each task has to run exactly once.
func (q *queue) runQuota(ctx context.Context, servers []*asynq.Server) error {
	if err := q.produceQuota(ctx); err != nil {
		return err
	}
	workers := len(servers)
	err := q.drain(asynq.NewInspectorFromRedisClient(q.cfg.connect(2)), &servers)
	if len(servers) > workers {
		q.cfg.journal.broken("tasks were taken from the queue, and reached no worker")
	}
	for _, server := range servers {
		server.Shutdown()
	}
	for _, o := range q.orders {
		if o.finished != 1 {
			q.cfg.journal.broken("task %s was done %d times", o.ID, o.finished)
		}
	}
	return errors.Join(err, q.cfg.journal.report(fmt.Sprintf("%d tasks", len(q.orders))))
}

// produceQuota enqueues tasks until ctx has ended and the quota is reached.
func (q *queue) produceQuota(ctx context.Context) error {
	client := asynq.NewClientFromRedisClient(q.cfg.connect(0))
	defer client.Close()
	for n, last := int64(0), false; !last; time.Sleep(50 * time.Millisecond) {
		last = ctx.Err() != nil
		quota, err := os.Stat(q.cfg.quota)
		if err != nil {
			return err
		}
		for ; n < quota.Size(); n++ {
			q.enqueue(client, q.book(strconv.FormatInt(n, 10), plain))
		}
	}
	return nil
}

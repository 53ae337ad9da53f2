package workload

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// popKinds are ways to take a job from the list @.
var popKinds = []string{"LPOP @", "BLPOP @ 1", "LMPOP 1 @ LEFT", "MULTI; RPOP @; EXEC"}

// Workers each pop one job at a moment that the caller chooses, and wait for the reply for as long as it takes.
type Workers struct {
	record  record
	all     []*worker
	running sync.WaitGroup
}

type worker struct {
	*client
	key       string
	commands  [][]string
	push, pop *call
}

// StartWorkers connects workers of each kind to healthy nodes, and pushes their jobs. prefix must be new.
func (s *Set) StartWorkers(prefix string, nodes ...Node) *Workers {
	g := &Workers{record: record{name: "workers", seed: s.random.Uint64()}}
	for _, node := range nodes {
		for _, kind := range popKinds {
			w := &worker{key: fmt.Sprint(prefix, len(g.all))}
			w.client = newClient(s.env, &g.record, w.key, len(g.all))
			w.commands = parseCommands(kind, w.key)
			w.connectTo(node)
			w.push = w.do("RPUSH", w.key, "job")
			g.all = append(g.all, w)
		}
	}
	return g
}

// Pop begins to take the jobs.
func (g *Workers) Pop() {
	for _, w := range g.all {
		g.running.Go(func() { w.pop = last(w.send(sendOptions{blocks: time.Minute}, w.commands...), 1)[0] })
	}
}

// Finish checks in a healthy cluster that each job is either with its worker, or still in its queue.
func (g *Workers) Finish() error {
	g.running.Wait()
	var errs []error
	for _, w := range g.all {
		errs = append(errs, w.check())
		w.disconnect()
	}
	return errors.Join(append(errs, g.record.err())...)
}

func (w *worker) check() error {
	left, err := w.insist("LLEN", w.key)
	if err != nil {
		return err
	}
	isDelivered := slices.Contains(w.pop.reply.flatten(nil), "job")
	isQueued := left.reply.number() == 1
	if w.push.done() && isDelivered == isQueued {
		return violation("want the job either with its connected worker, or in the queue", w.push, w.pop, left)
	}
	return nil
}

// parseCommands splits a text into commands at semicolons, and replaces each @ with a key.
func parseCommands(text, key string) (commands [][]string) {
	for line := range strings.SplitSeq(strings.ReplaceAll(text, "@", key), ";") {
		commands = append(commands, strings.Fields(line))
	}
	return commands
}

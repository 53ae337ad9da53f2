package moving

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gomodule/redigo/redis"

	"redoubt/internal/interop/compare"
	"redoubt/internal/interop/remote"
	"redoubt/internal/operator/advice"
	"redoubt/internal/operator/client"
	"redoubt/internal/system/console"
)

// Comparison describes a comparison of a running cluster with another server.
type Comparison struct {
	Here, There client.Target
	MoveDB      remote.MovedDatabases // from There to Here
	Tolerance   time.Duration         // between two expiry times that count as equal
	Settle      time.Duration         // for how long a difference must persist
	Show        int                   // how many differences are listed
}

// Compare prints the differences, and returns an error if there are any.
func Compare(ctx context.Context, c Comparison) error {
	if c.Tolerance < 0 || c.Settle < 0 {
		return errors.New("--tolerance and --settle must not be negative")
	}
	bar := console.NewCounter(c.Here.Env.Stderr(), "compare")
	differ, change := 0, 0
	dialThere := func(addr string) (redis.Conn, error) { return dialOther(c.There.At(addr), "with") }
	counts, err := compare.Compare(ctx, compare.Options{
		Here:      c.Here.Server(),
		There:     remote.Server{Addr: c.There.Addr, Dial: dialThere},
		Moved:     c.MoveDB,
		Tolerance: c.Tolerance,
		Settle:    c.Settle,
		Progress:  func(keys int) { _ = bar.Add(keys) },
		Report: func(d compare.Difference) {
			count := &differ
			if d.Changes {
				count = &change
			}
			*count++
			if *count <= c.Show {
				_ = bar.Clear()
				fmt.Fprintln(c.Here.Env.Stdout(), differenceText(d))
			}
		},
	})
	_ = bar.Clear()
	switch {
	case ctx.Err() != nil:
		return console.ErrInterrupted
	case err != nil:
		return err
	}
	fmt.Fprintf(c.Here.Env.Stdout(), "%d keys and %d libraries compared: %d differ, %d kept changing\n",
		counts.Keys, counts.Libraries, differ, change)
	if counts.IndexesErr != nil {
		fmt.Fprintf(c.Here.Env.Stdout(), "search indexes were not compared: %v\n", counts.IndexesErr)
	} else if counts.Indexes > 0 {
		fmt.Fprintf(c.Here.Env.Stdout(), "%d search indexes were compared by their names only\n", counts.Indexes)
	}
	if counts.Unread > 0 {
		fmt.Fprintf(c.Here.Env.Stdout(),
			"%d keys have types that can't be read: their values were not compared\n", counts.Unread)
	}
	for _, s := range counts.Full {
		fmt.Fprintf(c.Here.Env.Stdout(), "warning: %s uses %.1f MB, but its maxmemory is %.1f MB: "+
			"raise the limit, or it will evict keys or reject writes as a master\n",
			s.Addr, float64(s.Used)/(1<<20), float64(s.Limit)/(1<<20))
	}
	switch {
	case differ > 0:
		return fmt.Errorf("%s (here) and %s (there) differ", c.Here.Addr, c.There.Addr)
	case change > 0:
		return advice.ErrUndecided
	}
	return nil
}

func differenceText(d compare.Difference) string {
	switch {
	case d.DB == compare.OfIndex:
		return fmt.Sprintf("search index %q %s", d.Name, d.What)
	case d.DB == compare.OfLibrary:
		return fmt.Sprintf("library %q %s", d.Name, d.What)
	case d.Changes:
		return fmt.Sprintf("key %.200q of database %d keeps changing", d.Name, d.DB)
	}
	return fmt.Sprintf("key %.200q of database %d %s", d.Name, d.DB, d.What)
}

// Package compare checks whether two Redis-protocol servers hold the same data. Either may be a Redis Cluster. It reads
// values incrementally with pipelined commands, keeps only a digest of each, and never writes. Keys that differ are
// rechecked before being reported, to allow for replication lag.
package compare

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"redoubt/internal/interop/remote"
)

// Options configure a comparison.
type Options struct {
	Here, There remote.Server
	Moved       map[int]int   // maps the other side's databases to local ones, where they differ
	Tolerance   time.Duration // allowed difference between expiry times
	// Settle is the time for which a key must stay unchanged before a difference counts, because writes take time to
	// replicate. The lag of a following cluster is added to it.
	Settle   time.Duration
	Report   func(Difference)
	Progress func(keys int)
}

// Difference is a key, library or search index that differs between the two sides.
type Difference struct {
	DB      int // the local database, OfLibrary or OfIndex
	Name    string
	What    string
	Changes bool // it kept changing on both sides, so the difference may be spurious
}

// Values of Difference.DB for differences that do not concern a key.
const (
	OfLibrary = -1
	OfIndex   = -2
)

// Counts tallies the items compared.
type Counts struct {
	Keys, Libraries, Indexes int
	IndexesErr               error // why a side did not list its search indexes
	// keys of an unknown type, which agree in type and expiry time but may have different values
	Unread int
	Full   []FullServer
}

// FullServer is a server whose data exceeds its maxmemory. A replica or a following cluster ignores that limit, so the
// excess has no effect until it takes over.
type FullServer struct {
	Addr        string
	Used, Limit int64
}

// comparison is a run of Compare.
type comparison struct {
	Options
	Counts
	here, there *side
	db          int // the selected local database

	suspects     []suspect
	suspectBytes int
}

// Compare compares all databases, the function libraries and the names of the search indexes.
func Compare(ctx context.Context, o Options) (Counts, error) {
	c := &comparison{Options: o, here: newSide(o.Here), there: newSide(o.There)}
	defer c.here.close()
	defer c.there.close()
	if err := c.both((*side).open); err != nil {
		return c.Counts, err
	}
	if c.here.runID != "" && c.here.runID == c.there.runID {
		return c.Counts, fmt.Errorf("%s and %s are the same server", o.Here.Addr, o.There.Addr)
	}
	pairs, err := c.databases()
	if err != nil {
		return c.Counts, err
	}
	for _, db := range slices.Sorted(maps.Keys(pairs)) {
		if err := c.database(ctx, db, pairs[db]); err != nil {
			return c.Counts, err
		}
	}
	if err = c.libraries(); err == nil {
		err = c.indexes()
	}
	c.Full = append(c.here.fullServers(), c.there.fullServers()...)
	return c.Counts, err
}

// both calls do on both sides concurrently.
func (c *comparison) both(do func(*side) error) error {
	var here error
	var done sync.WaitGroup
	done.Go(func() { here = c.here.named(do(c.here)) })
	there := c.there.named(do(c.there))
	done.Wait()
	return errors.Join(here, there)
}

// databases maps each local database to its counterpart on the other side, if at least one of the two has keys. none
// stands for a missing counterpart.
func (c *comparison) databases() (map[int]int, error) {
	pairs := make(map[int]int)
	for _, db := range c.there.dbs {
		to, isMoved := c.Moved[db]
		if !isMoved {
			to = db
		}
		if other, used := pairs[to]; used {
			return nil, fmt.Errorf("the databases %d and %d there would both be compared with database %d",
				other, db, to)
		}
		pairs[to] = db
	}
	for _, db := range c.here.dbs {
		if _, used := pairs[db]; used {
			continue
		}
		pairs[db] = db
		if _, isMoved := c.Moved[db]; isMoved {
			pairs[db] = none
		}
	}
	return pairs, nil
}

// database compares the keys of the first side, and then searches for keys that only the second side has.
func (c *comparison) database(ctx context.Context, here, there int) error {
	c.db = here
	if err := errors.Join(c.here.named(c.here.use(here)), c.there.named(c.there.use(there))); err != nil {
		return err
	}
	err := c.here.scan(func(keys []string) error {
		c.Keys += len(keys)
		c.Progress(len(keys))
		return c.firstCheck(ctx, keys)
	})
	if err != nil {
		return err
	}
	err = c.there.scan(func(keys []string) error {
		missing, err := c.here.missing(keys)
		if err != nil {
			return c.here.named(err)
		}
		c.Keys += len(missing)
		return c.firstCheck(ctx, missing)
	})
	if err != nil {
		return err
	}
	return c.settle(ctx)
}

func (c *comparison) libraries() error {
	here, hereErr := c.here.libraries()
	there, thereErr := c.there.libraries()
	if err := errors.Join(c.here.named(hereErr), c.there.named(thereErr)); err != nil {
		return err
	}
	all := maps.Clone(here)
	maps.Copy(all, there)
	c.Libraries = len(all)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		d := Difference{DB: OfLibrary, Name: name, What: "has another source"}
		switch {
		case here[name] == there[name]:
			continue
		case here[name] == "":
			d.What = onlyThere
		case there[name] == "":
			d.What = onlyHere
		}
		c.Report(d)
	}
	return nil
}

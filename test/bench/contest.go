package main

import (
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"redoubt/test/bench/load"
)

// lineup says who takes part in a contest.
type lineup struct {
	rivals []build       // the peers
	sizes  []int         // of the clusters that the working tree and each baseline have
	oneWay time.Duration // the delay between nodes
}

// contest measures peers and clusters side by side, and keeps the figures of all rounds.
type contest struct {
	*bench
	lineup
	samples map[sampleKey][]float64 // by round
}

type sampleKey struct {
	row string
	of  entrant
}

// contest calls round once for each round, with new contenders. Their order is reversed in every other round, so that a
// machine that slows down favours none.
func (b *bench) contest(l lineup, round func(*contest, []contender) error) (*contest, error) {
	c := &contest{bench: b, lineup: l, samples: map[sampleKey][]float64{}}
	for i := range b.rounds {
		all, err := c.startAll()
		if i%2 == 1 {
			slices.Reverse(all)
		}
		if err == nil {
			err = round(c, all)
		}
		for _, s := range all {
			s.close()
		}
		if err != nil {
			return nil, err
		}
	}
	return c, nil
}

// contestWithPeers holds a contest between the peers and clusters of the given sizes.
func (b *bench) contestWithPeers(sizes []int, round func(*contest, []contender) error) (*contest, error) {
	peers, err := b.peerBuilds()
	if err != nil {
		return nil, err
	}
	return b.contest(lineup{rivals: peers, sizes: sizes}, round)
}

// startAll returns the contenders that have started, also with an error. They start together, since clusters spend that
// time waiting for an election.
func (c *contest) startAll() ([]contender, error) {
	var starts []func() (contender, error)
	for _, peer := range c.rivals {
		starts = append(starts, func() (contender, error) { return c.startPeer(peer) })
	}
	for _, size := range c.sizes {
		for _, of := range append([]build{{program: c.bin}}, c.baselines...) {
			starts = append(starts, func() (contender, error) { return c.startNodes(of, size, c.oneWay) })
		}
	}
	all := make([]contender, len(starts))
	var group errgroup.Group
	for i, start := range starts {
		group.Go(func() (err error) {
			all[i], err = start()
			return err
		})
	}
	err := group.Wait()
	return slices.DeleteFunc(all, func(s contender) bool { return s.close == nil }), err
}

func find(all []contender, who entrant) contender {
	return all[slices.IndexFunc(all, func(s contender) bool { return s.entrant == who })]
}

// each calls do for one contender after the other. It passes over baselines that lack a command.
func each(all []contender, do func(contender) error) error {
	for _, s := range all {
		if err := do(s); err != nil && !s.lacksCommand(err) {
			return fmt.Errorf("%s: %w", s, err)
		}
	}
	return nil
}

// record runs a load, and adds its figures to the current round.
func (c *contest) record(s contender, run func(addr string) (load.Result, error), rows ...row) error {
	u, err := s.measure(run)
	if err != nil {
		return err
	}
	for _, r := range rows {
		key := sampleKey{r.name, s.entrant}
		c.samples[key] = append(c.samples[key], r.figure(u))
		c.say("round %d: %s: %s: %s", len(c.samples[key]), r.name, s, whole(r.figure(u)))
	}
	return nil
}

// latest returns the figure of the current round.
func (c *contest) latest(row string, of entrant) float64 {
	samples := c.samples[sampleKey{row, of}]
	return samples[len(samples)-1]
}

// event is a load that all contenders get, with the rows that it fills.
type event struct {
	name    string
	prepare func(addr string) error // may be nil
	run     func(addr string) (load.Result, error)
	rows    []row
}

// selected returns the events that --rows asks for.
func (b *bench) selected(events []event) []event {
	return slices.DeleteFunc(events, func(e event) bool { return !b.rows.MatchString(e.name) })
}

// compareEvents fills a table from a contest with the peers, in which each event begins on empty servers.
func (b *bench) compareEvents(t *table, sizes []int, events []event, title, note string) error {
	c, err := b.contestWithPeers(sizes, func(c *contest, all []contender) error {
		for _, e := range events {
			err := each(all, func(s contender) error {
				if err := s.reset(e.prepare); err != nil {
					return err
				}
				return c.record(s, e.run, e.rows...)
			})
			if err != nil {
				return fmt.Errorf("%s on %w", e.name, err)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	c.begin(t, title, note)
	for _, e := range events {
		c.report(t, e.rows...)
	}
	return nil
}

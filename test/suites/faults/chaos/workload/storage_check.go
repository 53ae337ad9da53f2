package workload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"redoubt/test/nodetest"
	"redoubt/test/suites/faults/chaos/model"
)

func (s *storage) databases() []int {
	if s.db == storageDB {
		return []int{storageDB, otherDB}
	}
	return []int{s.db}
}

func (s *storage) finish(c *client) error { return s.audit(c, s.depth()) }

// audit compares all data of a healthy cluster without writers with its revision, which must be at least at floor.
func (s *storage) audit(c *client, floor int) error {
	c.role.greet = s.greet
	k, err := c.insist("GET", s.idKey)
	if err != nil {
		return err
	}
	rev, err := s.observe(k.reply.text, floor)
	if err != nil {
		return violation(err.Error(), k)
	}
	for _, db := range s.databases() {
		c.disconnect()
		c.role.greet = func(c *client) bool { return selectDB(c, db) }
		b := &batch{state: rev.state.Clone()}
		b.state.DB = db
		if err := awaitExpiry(c, b.state); err != nil {
			return err
		}
		b.add(b.state.ReadAll(s.generator.Prefix)...)
		for i, args := range b.commands {
			if k, err = c.insist(args...); err != nil {
				return err
			}
			b.check(c, i, k.reply, k)
		}
	}
	return nil
}

func awaitExpiry(c *client, state *model.State) error {
	for deadline := time.Now().Add(patience()); time.Now().Before(deadline); time.Sleep(2 * Beat) {
		c.connect()
		forgetExpired(c, state)
		if len(state.Fading()) == 0 {
			return nil
		}
	}
	return fmt.Errorf("%v do not expire", state.Fading())
}

// CheckRestored checks that a restored node holds exactly one revision of the storage workload. It follows Finish.
func (s *Set) CheckRestored(addr string) error {
	env := newEnvironment(context.Background(), s.env.Config)
	env.Nodes = func() []Node { return []Node{{Addr: addr, Shard: homeShard}} }
	return s.storage.workload().runAlone(env, "restored", func(c *client) error { return s.storage.audit(c, 0) })
}

// CheckReplica checks that a Redis replica has held exactly one revision of the storage workload after the other since
// its full sync. It reports whether the replica has the newest, and has deleted all keys that expire soon.
func (s *Set) CheckReplica(copied nodetest.Copy) (current bool, _ error) {
	if copied.File == nil {
		return false, nil
	}
	var previous *revision
	err := model.Replay(copied.File, copied.Commands, s.storage.databases(), func(got *model.State) error {
		id := got.Text(storageDB, s.storage.idKey)
		if id == "" && previous == nil { // the workload has not begun
			return nil
		}
		rev, err := s.storage.observe(id, 0)
		if err != nil {
			return err
		}
		if previous != nil && previous != rev && previous != rev.parent {
			return fmt.Errorf("revision %s follows %s", id, previous.id)
		}
		previous = rev
		current = rev.depth == s.storage.depth() && !got.HasFading(storageDB, otherDB)
		return errors.Join(got.Compare(rev.state, storageDB), got.Compare(rev.state, otherDB))
	})
	if err != nil {
		return false, fmt.Errorf("a Redis replica differs from the model: %w", err)
	}
	if !current {
		return false, nil
	}
	return s.storage.hasRevived(copied)
}

// hasRevived reports whether a Redis replica has only the new value of each revived key.
func (s *storage) hasRevived(copied nodetest.Copy) (all bool, _ error) {
	err := model.Replay(copied.File, copied.Commands, []int{revivedDB}, func(got *model.State) error {
		differs := func(k *call) bool { return got.Text(revivedDB, k.args[1]) != k.args[2] }
		all = !slices.ContainsFunc(s.revived.all(), differs)
		return nil
	})
	return all, err
}

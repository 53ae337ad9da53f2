package keeper

import (
	"bytes"
	"errors"
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/shard"
)

const (
	// trustFor is how long a library comparison stays valid. It is shorter than the time for which the home shard tries
	// to deliver a change, so a node that missed one compares again before it runs a function.
	trustFor = 5 * interval / 2
	// copyBytesMax bounds the libraries of one step. A single library may be larger.
	copyBytesMax = 1 << 20
)

// doAndSpread executes a request on the home shard, and acknowledges a library change only once all shards have it. A
// rejected change also waits, because the error may reveal an earlier change.
func (k *Keeper) doAndSpread(req *fsm.Request) error {
	if !slices.ContainsFunc(req.Calls, command.ChangesLibraries) {
		return k.Node.DoHere(req)
	}
	if !k.gathered.Load() { // a later offer would bring back a library that this request deletes
		k.Spread()
		k.gathered.Store(true)
	}
	if err := k.Node.DoHere(req); err != nil {
		return err
	}
	outcome := k.Spread()
	for i := range req.Replies {
		if outcome.IsError() && command.ChangesLibraries(req.Calls[i]) && !req.Replies[i].IsError() {
			req.Replies[i] = outcome
		}
	}
	return nil
}

func (k *Keeper) librariesMayBeStale(v *shard.View) bool {
	return v.HasCopies() && int64(k.Node.Clock()) >= k.trustedUntil.Load() &&
		(v.IsUp(shard.Home) || k.trustedUntil.Load() == 0)
}

// compareLibraries brings the local libraries in line with the home shard's. If that fails, the shard keeps using the
// ones it has.
func (k *Keeper) compareLibraries() {
	if err := k.copyLibraries(false); err != nil {
		k.Logger.Debug("failed to copy function libraries from the home shard", zap.Error(err))
	}
	k.trustedUntil.Store(int64(k.Node.Clock() + trustFor))
}

// FetchLibraries blocks until this shard's libraries are at least as new as the home shard's were at the time of the
// call.
func (k *Keeper) FetchLibraries() error {
	k.learnUnion()
	return k.copyLibraries(true)
}

// copyLibraries logs steps until the libraries match the home shard's. If forced, it logs at least one, to invalidate
// older steps that are still in flight.
//
// It follows the same rule as admin.Copier does for users: a step names the copy that it builds on, and fails with
// shard.ErrOvertaken if another came first. Unlike users, libraries may not fit in one step.
func (k *Keeper) copyLibraries(forced bool) error {
	for v := k.view(); v != nil && v.HasCopies(); v = k.view() {
		done, err := k.copyStep(v, forced)
		if errors.Is(err, shard.ErrOvertaken) {
			continue
		}
		if done || err != nil {
			return err
		}
	}
	return nil
}

// copyStep logs at most one step, and reports whether the libraries now match.
func (k *Keeper) copyStep(v *shard.View, forced bool) (done bool, err error) {
	own, err := k.here(command.LibrariesCall())
	if err != nil {
		return false, err
	}
	if k.Node.View().CopiedLibraries != v.CopiedLibraries { // own may be newer than v
		return false, shard.ErrOvertaken
	}
	libraries := command.ReadLibraries(own[0])
	first := v.CopiedLibraries == 0
	if first {
		if err := k.offer(v, libraries); err != nil {
			return false, err
		}
	}
	home, err := k.ask(shard.Home, k.timeoutFor(v, shard.Home), own, command.LibrariesCall())
	if err != nil {
		return false, err
	}
	changes, whole := difference(libraries, command.ReadLibraries(home[0]))
	if changes == nil && !forced && !first {
		return true, nil
	}
	if err := k.log(&shard.CopyLibraries{After: v.CopiedLibraries, Changes: changes}); err != nil {
		return false, err
	}
	if first {
		k.warnOfConflicts(libraries, changes)
	}
	return whole, nil
}

// offer loads local libraries into the home shard, which rejects names that it already has. Before shard.Unite, clients
// could load a library on a single shard.
func (k *Keeper) offer(v *shard.View, libraries []shard.Library) error {
	for _, l := range libraries {
		load := fsm.Call{Args: [][]byte{[]byte("FUNCTION"), []byte("LOAD"), l.Text}}
		if _, err := k.ask(shard.Home, k.timeoutFor(v, shard.Home), nil, load); err != nil {
			return err
		}
	}
	return nil
}

func (k *Keeper) warnOfConflicts(own, changes []shard.Library) {
	for _, l := range own {
		if slices.ContainsFunc(changes, func(c shard.Library) bool { return c.Name == l.Name }) {
			k.Logger.Warn("a function library was replaced by the home shard's", zap.String("library", l.Name))
		}
	}
}

// difference returns up to copyBytesMax of the changes that turn own into home, and whether that is all of them.
func difference(own, home []shard.Library) (changes []shard.Library, whole bool) {
	unmatched := make(map[string][]byte, len(own))
	for _, l := range own {
		unmatched[l.Name] = l.Text
	}
	size := 0
	for _, l := range home {
		if !bytes.Equal(unmatched[l.Name], l.Text) {
			size += len(l.Text)
			if size > copyBytesMax && changes != nil {
				return changes, false
			}
			changes = append(changes, l)
		}
		delete(unmatched, l.Name)
	}
	for _, l := range own {
		if unmatched[l.Name] != nil {
			changes = append(changes, shard.Library{Name: l.Name})
		}
	}
	return changes, true
}

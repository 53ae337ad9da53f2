package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/internal/archive/objectstore"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/operator/kube"
)

// census holds the answers of the nodes that describe their data, by Raft address.
type census map[string]inquiry.Answer

// ask needs neither a login nor a leader.
func (r *Rollout) ask(ctx context.Context, raftAddrs []string) census {
	c := census{}
	if r.Inquire == nil {
		return c
	}
	for _, a := range r.Inquire(ctx, raftAddrs) {
		if a.RaftAddr == a.Addr && a.State != inquiry.Loading { // a stale name may lead to another pod
			c[a.Addr] = a
		}
	}
	return c
}

// find returns an answer that satisfies match.
func (c census) find(match func(inquiry.Answer) bool) (inquiry.Answer, bool) {
	for _, addr := range slices.Sorted(maps.Keys(c)) {
		if match(c[addr]) {
			return c[addr], true
		}
	}
	return inquiry.Answer{}, false
}

func (c census) has(match func(inquiry.Answer) bool) bool {
	_, found := c.find(match)
	return found
}

// missing returns the addresses that have not answered.
func (c census) missing(raftAddrs []string) []string {
	return slices.DeleteFunc(slices.Clone(raftAddrs), func(addr string) bool { return c[addr].Addr != "" })
}

func serves(a inquiry.Answer) bool { return a.State == inquiry.Member && a.Leader != 0 }

// isHalted ignores starting nodes, whose directories show the halt while they carry out a token.
func (c census) isHalted() bool {
	isHalted := func(a inquiry.Answer) bool { return a.State == inquiry.Member && a.Data().Halt != nil }
	return !c.has(serves) && c.has(isHalted)
}

// isWaiting reports whether no node serves, and some node declines to start on its data.
func (c census) isWaiting() bool {
	return !c.has(serves) && c.has(func(a inquiry.Answer) bool { return a.State == inquiry.Bad })
}

// hasCarriedOut reports whether the choice has built a cluster. Any member shows it, not only the builder.
func (c census) hasCarriedOut(choice history.Choice) bool {
	return c.has(func(a inquiry.Answer) bool { return a.Data().Descent.Consent.Choice == choice.ID() })
}

// isDue reports whether the nodes would act on a choice that has not been carried out. A leftover token must not stop
// a cluster, so silence does not count.
func (r *Rollout) isDue(c census) bool {
	if from := r.Choice.RenamedFrom; from != nil {
		return c.has(func(a inquiry.Answer) bool { return hasName(a, *from) })
	}
	return slices.ContainsFunc(r.Choice.Steps, func(s history.Step) bool { return c.awaits(*r.Choice, s) })
}

// hasName reports whether a node's data belongs to an installation. A directory from release 0.10.0 adopts any name,
// and only the refusal of its archive shows the former one.
func hasName(a inquiry.Answer, installation string) bool {
	data := a.Data()
	ownsArchive := installation != "" && a.ArchiveOwner == installation
	return data.Cluster != 0 && (data.Installation == installation || ownsArchive)
}

func (c census) awaits(choice history.Choice, step history.Step) bool {
	if step.Source.Kind == history.InPlace {
		return len(c.dissenters(choice, step)) > 0
	}
	hasData := false
	for _, addr := range step.Members {
		a, answers := c[addr]
		if answers && (a.Installation != choice.Installation || choice.StepFor(a.Data()) == nil) {
			return false // a later recovery has replaced the cluster, and the builder would wait for this node in vain
		}
		hasData = hasData || a.Data().Cluster != 0
	}
	return hasData || len(c.missing(step.Members)) == 0 // an empty node may be healing
}

// hasResumed reports whether a step would stop a cluster that did not serve at the time of the plan. The builder would
// refuse to discard its writes, and all pods would wait.
func (c census) hasResumed(step history.Step) bool {
	kind := step.Source.Kind
	isOpen := func(b history.Bound) bool { return b.Index == history.Unbounded }
	if kind == history.InPlace || kind == history.FromCluster || step.Consent.Separate ||
		slices.ContainsFunc(step.Consent.GivenUp, isOpen) {
		return false
	}
	return slices.ContainsFunc(step.Members, func(addr string) bool { return serves(c[addr]) })
}

// dissenters returns the Raft addresses of the nodes whose directories a step of the kind InPlace has yet to discard.
func (c census) dissenters(choice history.Choice, step history.Step) []string {
	return slices.DeleteFunc(slices.Clone(step.Members), func(addr string) bool {
		a, answers := c[addr]
		return !answers || !step.IsDissenter(a.Data()) || a.Installation != choice.Installation
	})
}

// checkToken returns why the new pods would ignore the choice, whatever their data.
func (r *Rollout) checkToken() error {
	switch {
	case r.Installation != "" && r.Installation != r.Choice.Installation:
		return fmt.Errorf("it is for the installation %q", r.Choice.Installation)
	case time.Now().UnixMilli() > r.Choice.Expires:
		return fmt.Errorf("it expired at %s", history.FormatTime(r.Choice.Expires))
	}
	return nil
}

// members returns the Raft addresses of the pods that must answer before a step can be taken.
func (r *Rollout) members(steps ...history.Step) (addrs []string) {
	for _, step := range steps {
		addrs = append(addrs, step.Members...)
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return r.shardOf([]string{addr}) == 0 })
}

// survey asks the pods of the layout and of the choice. It outlasts stale names if the answers matter.
func (r *Rollout) survey(ctx context.Context) (c census) {
	members := r.members(r.Choice.Steps...)
	_ = r.until(ctx, r.Patience/3, func() error { // the callers allow for missing answers
		c = r.ask(ctx, slices.Concat(members, r.allRaftAddrs()))
		missing := c.missing(members)
		if len(missing) == 0 || c.hasCarriedOut(*r.Choice) || r.checkToken() != nil {
			return nil
		}
		return fmt.Errorf("no answer from %s", strings.Join(missing, ", "))
	})
	return c
}

// awaitEndingSets completes the deletions of an interrupted upgrade. Helm would update such a set, and then lose it.
func (r *Rollout) awaitEndingSets(ctx context.Context, api *kube.Client) error {
	var ending []string
	for shard := 1; shard <= r.Shards; shard++ {
		set, err := r.describeSet(ctx, api, shard)
		if err != nil {
			return err
		}
		if set.IsEnding {
			ending = append(ending, r.Set(shard))
		}
	}
	return r.deleteSets(ctx, api, ending)
}

// describeSet returns the zero value for a StatefulSet that does not exist.
func (r *Rollout) describeSet(ctx context.Context, api *kube.Client, shard int) (set kube.Set, _ error) {
	err := r.until(ctx, r.Patience/8, func() (err error) { // a new role may not be in effect yet
		set, err = api.Describe(ctx, r.Set(shard))
		return err
	})
	return set, err
}

// setsToRecover returns the StatefulSets to delete, or an error if their pods could not carry out the choice.
func (r *Rollout) setsToRecover(ctx context.Context, api *kube.Client, c census) (sets []string, _ error) {
	for _, addr := range r.members(r.Choice.Steps...) {
		if shard, ordinal := r.locate(addr); shard > r.Shards || ordinal >= r.Replicas {
			return nil, fmt.Errorf("the token needs %s, so raise replicas or shards", r.pod(shard, ordinal))
		}
	}
	if r.Choice.At != 0 { // Prepare could not drain a shard that is younger than the moment once the home has stopped
		sets = r.surplusSets(ctx)
	}
	for shard := 1; shard <= r.Shards; shard++ {
		restarts, err := r.mustRestart(ctx, api, c, shard)
		if err != nil {
			return nil, err
		}
		if restarts {
			sets = append(sets, r.Set(shard))
		}
	}
	return sets, checkKeepClaims(ctx, api, sets)
}

// stepOf returns the step of the choice that names the pods of a shard.
func (r *Rollout) stepOf(shard int) (history.Step, bool) {
	for _, step := range r.Choice.Steps {
		if r.shardOf(slices.Concat(step.Members, step.Unseen, []string{step.Builder})) == shard {
			return step, true
		}
	}
	return history.Step{}, false
}

func (r *Rollout) mustRestart(ctx context.Context, api *kube.Client, c census, shard int) (bool, error) {
	step, isNamed := r.stepOf(shard)
	if !isNamed && r.Choice.RenamedFrom == nil {
		return false, r.checkUnnamed(c, shard)
	}
	set, err := r.describeSet(ctx, api, shard)
	missing := c.missing(r.members(step))
	isRemote := step.Source.Kind == history.FromArchive || objectstore.IsS3(step.Source.Location)
	switch {
	case err != nil, !set.Exists, set.IsEnding:
		return set.IsEnding, err
	case step.Source.Kind == history.InPlace && set.Ready > 0:
		for _, addr := range c.dissenters(*r.Choice, step) {
			r.logf("after this upgrade, run: kubectl delete pod %s", r.pod(r.locate(addr)))
		}
		return false, nil
	case !set.HasClaims && !isRemote:
		return false, fmt.Errorf("%s has no claims, so a restart would delete the data to keep", r.Set(shard))
	case set.Ready > 0 && len(missing) > 0:
		return false, fmt.Errorf("%s would stop serving, and wait for %s, which does not answer. %s",
			r.Set(shard), missing[0], history.PlanAdvice)
	}
	return true, nil
}

// checkUnnamed returns an error if a shard would keep running although all others return to a time before it existed.
func (r *Rollout) checkUnnamed(c census, shard int) error {
	at := r.Choice.At
	isYounger := func(a inquiry.Answer) bool {
		return serves(a) && r.shardOf([]string{a.Addr}) == shard && a.Parent.RestoredTo != at
	}
	if at == 0 || !c.has(isYounger) {
		return nil
	}
	return fmt.Errorf("%s did not exist at %s, so also set shards=%d", r.Set(shard), history.FormatTime(at), shard-1)
}

// hasDissenters reports whether a shard has pods that stay down until they restart with the token.
func (r *Rollout) hasDissenters(ctx context.Context, shard int) bool {
	if r.Choice == nil || r.checkToken() != nil {
		return false
	}
	step, _ := r.stepOf(shard)
	return step.Source.Kind == history.InPlace && r.ask(ctx, r.members(step)).awaits(*r.Choice, step)
}

// checkInstallation returns an error if the running pods have another name. The first updated pod would take its
// volume for a copy, and stall the update. No plan offers the rename before that, so the error includes the token.
func (r *Rollout) checkInstallation(ctx context.Context) error {
	if r.Installation == "" {
		return nil
	}
	running, isRenamed := r.ask(ctx, r.allRaftAddrs()).find(func(a inquiry.Answer) bool {
		// The directories of releases that send no Copy adopt any name.
		return a.State == inquiry.Member && a.Copy != nil && a.Installation != r.Installation
	})
	if !isRenamed {
		return nil
	}
	rename := history.Choice{
		Expires:      history.ExpiryOf(time.Now()),
		Installation: r.Installation,
		RenamedFrom:  &running.Installation,
	}
	return fmt.Errorf("the installation would change from %q to %q. If this release is a copy, upgrade with "+
		"replicas=0, then with the new name, and run `redoubt recover --plan` in a pod. To keep the same cluster, "+
		"renamed, which restarts all pods at once, repeat the upgrade with --set recovery=%s",
		running.Installation, r.Installation, rename.Token())
}

package restore

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"redoubt"
	"redoubt/internal/cluster/history"
	"redoubt/internal/node/recovery"
	"redoubt/internal/system/console"
	"redoubt/internal/system/osenv"
)

// Recovery holds the operator's answers to `redoubt recover` without --plan.
type Recovery struct {
	ID           uint64   // of the node in the new cluster; 0 keeps its id
	Confirmed    string   // the id of the old cluster; if it is empty, Recover asks at the terminal
	OtherLogEnds []string // TERM/INDEX of each other survivor
	TrustState   bool     // use a state that is marked as corrupt
}

// Recover makes a new cluster of one node from the directory of a stopped node. It is the interface of releases up to
// 0.10.0 to the choice of that directory in a plan.
func Recover(ctx context.Context, site Site, r Recovery) error {
	return withRequestedDir(site.Config, func(node *redoubt.Survivor) error { return r.recover(ctx, site, node) })
}

// UndoRecovery puts back what Recover has replaced.
func UndoRecovery(out io.Writer, cfg redoubt.Config) error {
	if err := keepOwner(cfg.DataDir, func() error { return redoubt.UndoRecovery(cfg) }); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s is what it was before it was recovered.\n", cfg.DataDir)
	return nil
}

func (r Recovery) recover(ctx context.Context, site Site, survivor *redoubt.Survivor) error {
	env, cfg := site.Env, site.Config
	if r.TrustState {
		survivor.Trust()
	} else if survivor.Corrupt != "" {
		return fmt.Errorf("nothing was changed: the state of this node is corrupt, %s. %s, or pass --trust-state",
			survivor.Corrupt, history.PlanAdvice)
	}
	own, err := survivor.Internal.Describe()
	if err != nil {
		return err
	}
	found, err := site.survey(ctx, &own)
	if err != nil {
		return err
	}
	p := &planner{scene: found, expires: history.ExpiryOf(env.Wall())}
	sh := p.contactShard()
	others := sh.except(found.contact)
	o := p.newOption(sh, "", own.Copy, history.Source{})
	p.replace(&o, others, sh.heads())
	p.printCopies(env.Stderr(), sh)
	describe(env.Stderr(), survivor, cfg.DataDir, o)
	if err := r.confirm(env, survivor, own, others); err != nil {
		return err
	}
	if sh.isDown() && !found.mayServe { // otherwise this may be a rehearsal, which must not stop the cluster
		o.step.Consent.Replaces = []uint64{own.Copy.Cluster}
		survivor.Internal.Consent = o.step.Consent
	}
	id := r.ID
	if id == 0 {
		id = survivor.NodeID
	}
	cluster, err := survivor.Recover(id)
	if err != nil {
		return err
	}
	fmt.Fprintf(env.Stdout(), "%s is now node %d of a new cluster, which has no other node.\n"+
		"What was replaced is in %s/before-recovery.\n"+
		"Until the node has run, \"redoubt recover --undo\" puts it back.\n", cfg.DataDir, id, cfg.DataDir)
	if !cfg.SelfHeal { // a self-healing node restarts with its initial members, which immediately changes the id
		fmt.Fprintf(env.Stdout(), "The cluster id is %016x. A start with --cluster may change it.\n", cluster)
	}
	adviseStart(env.Stdout(), cfg)
	return nil
}

// confirm returns an error unless the operator has confirmed the recovery, and no other survivor is the better choice.
func (r Recovery) confirm(env *osenv.Env, survivor *redoubt.Survivor, own recovery.Description, others []member) error {
	// The side of a fork without the lost writes has a confirmation of its own, in case this is the wrong node.
	want, warning := fmt.Sprintf("%016x", survivor.ClusterID), ""
	if halt := own.Copy.Halt; halt != nil && halt.Member.Node == survivor.NodeID {
		want, warning = halt.Losses[0].Fork.String(), "this node LACKS the lost writes: "
	}
	typed, ends := r.Confirmed, r.OtherLogEnds
	if typed == "" && warning == "" && console.IsTerminal(env.Stdin()) {
		in := bufio.NewReader(env.Stdin())
		answer, err := ask(env.Stderr(), in,
			"Where do the logs of the other survivors end? Type TERM/INDEX of each, "+
				"or nothing if this is the only one: ")
		if err != nil {
			return err
		}
		ends = append(ends, strings.Fields(answer)...)
		if typed, err = ask(env.Stderr(), in, "Type the id of the cluster to give it up: "); err != nil {
			return err
		}
	}
	if typed == "" || warning != "" && typed != want {
		return fmt.Errorf("nothing was changed: %spass --lose-what-was-not-copied=%s to continue", warning, want)
	}
	if err := preferOthers(own.Copy, ends, others); err != nil {
		return fmt.Errorf("nothing was changed: %w", err)
	}
	if typed != want {
		return fmt.Errorf("nothing was changed: the cluster is %s, not %q", want, typed)
	}
	return nil
}

// ask asks a person at the terminal.
func ask(out io.Writer, in *bufio.Reader, question string) (string, error) {
	fmt.Fprint(out, question)
	line, err := in.ReadString('\n')
	return strings.TrimSpace(line), err
}

// preferOthers returns an error if another survivor continues the log of this one. ends holds the TERM/INDEX at which
// the operator says that other logs end.
func preferOthers(own history.Copy, ends []string, others []member) error {
	ownEnd := history.Copy{Timeline: history.Timeline{Durable: own.Durable}, Term: own.Term, Last: own.Last}
	for _, end := range ends {
		var term, last uint64
		if n, err := fmt.Sscanf(end+" ", "%d/%d ", &term, &last); n != 2 || err != nil {
			return fmt.Errorf("%q is not of the form TERM/INDEX", end)
		}
		atMost := history.Write{Index: last, Time: time.Now().UnixMilli()} // bounds the last write of that log
		if !history.Lost(ownEnd, history.Copy{Term: term, Last: last, Tail: atMost}).IsEmpty() {
			return fmt.Errorf("recover the survivor whose log ends at %s, since this one may lack acknowledged writes",
				end)
		}
	}
	for _, m := range others {
		if !m.serves() && history.Lost(own, m.data).Proven && history.Lost(m.data, own).IsEmpty() {
			return fmt.Errorf("%v holds all writes of this node, and more. %s", m.data.Holder, history.PlanAdvice)
		}
	}
	return nil
}

// describe prints what recovery does, and what it may lose.
func describe(out io.Writer, survivor *redoubt.Survivor, dir string, o option) {
	fmt.Fprintf(out, "%s belongs to node %d of cluster %016x.\n", dir, survivor.NodeID, survivor.ClusterID)
	fmt.Fprintf(out, "Its log ends at index %[1]d, in term %[2]d. In short that is %[2]d/%[1]d.\n",
		survivor.Last.Index, survivor.Last.Term)
	if halt := survivor.Internal.Halt; halt != nil {
		fmt.Fprintln(out, halt.Describe())
	}
	fmt.Fprint(out, `
This makes a new cluster of this node alone, with all writes in its log, even if they were never acknowledged.
Do it only if a majority is permanently lost. "redoubt recover --plan" shows the other choices.
  - Acknowledged writes that this log lacks, if there are any, are LOST.
`)
	for _, l := range o.losses {
		if !l.isOpen {
			fmt.Fprintf(out, "  - It gives up %s.\n", console.Printable(l.describe()))
		}
	}
	if !o.shard.isDown() {
		fmt.Fprintln(out, "  - The cluster STILL SERVES, so the result is only a copy.")
	}
	fmt.Fprintln(out)
}

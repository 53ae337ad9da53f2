package restore

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"redoubt"
	"redoubt/internal/node/inquiry"
	"redoubt/internal/node/join"
	"redoubt/internal/operator/client"
	"redoubt/internal/system/console"
	"redoubt/internal/system/dial"
	"redoubt/internal/system/osenv"
)

// Recovery holds the operator's choices for recovering from the loss of a cluster.
type Recovery struct {
	ID           uint64   // of the node in the new cluster; 0 keeps its id
	Confirmed    string   // the id of the old cluster; if it is empty, Recover asks at the terminal
	OtherLogEnds []string // TERM/INDEX of each other survivor
	TrustState   bool     // use a state that is marked as corrupt

	Peers client.Target // for asking the other members whether they have data
}

// Recover makes a new cluster of one node from the directory of a stopped node. It is the last resort.
func Recover(cfg redoubt.Config, r Recovery) error {
	return withRequestedDir(cfg, func(node *redoubt.Survivor) error { return r.recover(node, cfg) })
}

// UndoRecovery puts back what Recover has replaced.
func UndoRecovery(cfg redoubt.Config) error {
	if err := keepOwner(cfg.DataDir, func() error { return redoubt.UndoRecovery(cfg) }); err != nil {
		return err
	}
	fmt.Fprintf(cfg.Internal.Stdout(), "%s is what it was before it was recovered.\n", cfg.DataDir)
	return nil
}

func (r Recovery) recover(survivor *redoubt.Survivor, cfg redoubt.Config) error {
	if r.TrustState {
		survivor.Trust()
	} else if survivor.Corrupt != "" {
		return fmt.Errorf("nothing was changed: the state of this node is corrupt, %s. "+
			"\"redoubt help corrupt\" says what to do", survivor.Corrupt)
	}
	confirm := r.confirm
	if survivor.Internal.Halt != nil {
		confirm = r.confirmHalted
	}
	if err := confirm(survivor, cfg); err != nil {
		return err
	}
	id := r.ID
	if id == 0 {
		id = survivor.NodeID
	}
	cluster, err := survivor.Recover(id)
	if err != nil {
		return err
	}
	fmt.Fprintf(cfg.Internal.Stdout(), "%s is now node %d of a new cluster, which has no other node.\n"+
		"What was replaced is in %s/before-recovery.\n"+
		"Until the node has run, \"redoubt recover --undo\" puts it back.\n", cfg.DataDir, id, cfg.DataDir)
	if !cfg.SelfHeal { // a self-healing node restarts with its initial members, which immediately changes the id
		fmt.Fprintf(cfg.Internal.Stdout(), "The cluster id is %016x. A start with --cluster may change it.\n", cluster)
	}
	adviseStart(cfg)
	return nil
}

// confirmHalted is like confirm, but for a halted node. It ignores log positions, because the branch without the lost
// writes tends to have the later term. That branch requires a different confirmation from the one in the halt message,
// in case the operator runs the command on the wrong node.
func (r Recovery) confirmHalted(survivor *redoubt.Survivor, cfg redoubt.Config) error {
	halt := survivor.Internal.Halt
	fmt.Fprintf(cfg.Internal.Stderr(), "%s\n\n", halt.Describe(survivor.ClusterID))
	side, want := "has", fmt.Sprintf("%016x", survivor.ClusterID)
	if halt.Member.Node == survivor.NodeID {
		side, want = "LACKS", halt.Losses[0].Fork.String()
	}
	if r.Confirmed != want {
		return fmt.Errorf("nothing was changed: node %d %s the lost writes. To keep only what it has, "+
			"say --lose-what-was-not-copied=%s", survivor.NodeID, side, want)
	}
	return nil
}

// confirm explains the recovery, and returns an error unless the operator has chosen the most recent log.
func (r Recovery) confirm(survivor *redoubt.Survivor, cfg redoubt.Config) error {
	old := fmt.Sprintf("%016x", survivor.ClusterID)
	r.describe(cfg.Internal, survivor, cfg.DataDir)
	fmt.Fprintf(cfg.Internal.Stderr(), "%s\n\n", compareWithArchive(cfg, survivor))
	typed, others := r.Confirmed, r.OtherLogEnds
	if typed == "" {
		if !console.IsTerminal(cfg.Internal.Stdin()) {
			return fmt.Errorf("nothing was changed: say --lose-what-was-not-copied=%s to go on", old)
		}
		in := bufio.NewReader(cfg.Internal.Stdin())
		ends, err := ask(cfg.Internal.Stderr(), in,
			"Where do the logs of the other survivors end? Type TERM/INDEX of each, "+
				"or nothing if this is the only one: ")
		if err != nil {
			return err
		}
		others = append(others, strings.Fields(ends)...)
		if typed, err = ask(cfg.Internal.Stderr(), in, "Type the id of the cluster to give it up: "); err != nil {
			return err
		}
	}
	if err := checkMostRecent(survivor, others); err != nil {
		return err
	}
	if typed != old {
		return fmt.Errorf("nothing was changed: the cluster is %s, not %q", old, typed)
	}
	return nil
}

// ask asks a person at the terminal.
func ask(out io.Writer, in *bufio.Reader, question string) (string, error) {
	fmt.Fprint(out, question)
	line, err := in.ReadString('\n')
	return strings.TrimSpace(line), err
}

// checkMostRecent returns an error if another survivor has a more recent log. ends holds the TERM/INDEX at which each
// other log ends.
func checkMostRecent(survivor *redoubt.Survivor, ends []string) error {
	for _, end := range ends {
		own, other := survivor.Last, survivor.Last
		if n, err := fmt.Sscanf(end+" ", "%d/%d ", &other.Term, &other.Index); n != 2 || err != nil {
			return fmt.Errorf("nothing was changed: %q is not of the form TERM/INDEX", end)
		}
		if cmp.Or(cmp.Compare(other.Term, own.Term), cmp.Compare(other.Index, own.Index)) > 0 {
			return fmt.Errorf("nothing was changed: recover the survivor whose log ends at %s, "+
				"since this one may lack acknowledged writes", end)
		}
	}
	return nil
}

// reachableWarning returns a warning if a member still accepts connections. Either no recovery is needed then, or that
// member has to be stopped first.
func (r Recovery) reachableWarning(env *osenv.Env, raftAddr, clientAddr string) string {
	conn, err := (&dial.Dialer{Network: env.Network}).Dial(context.Background(), raftAddr, time.Second)
	if err != nil {
		return ""
	}
	_ = conn.Close()
	switch a := r.ask(env, clientAddr); {
	case a.State == inquiry.Empty:
		return "  is waiting, and empty; it may keep running"
	case a.State == inquiry.Bad && a.Waiting != "": // includes an empty initial member that has asked to rejoin
		return "  is waiting, and its directory may be empty or damaged; stop it if it has data"
	}
	return "  STILL ANSWERS: if a majority has its data, recover nothing; a node that waits without data may run on"
}

// ask returns what the node at a client address says about itself.
func (r Recovery) ask(env *osenv.Env, addr string) inquiry.Answer {
	secure, err := r.Peers.TLS.Config()
	if err != nil {
		return inquiry.Answer{}
	}
	login := &join.Client{Network: env.Network, TLS: secure, Secrets: r.Peers.Secrets, Timeout: r.Peers.Timeout}
	if login.Secrets == nil {
		login.Password = r.Peers.Local.Password
	}
	round := inquiry.Round{Clients: []string{addr}, Client: login}
	return inquiry.NewClientAsker(env.Network).Ask(context.Background(), round)[0]
}

// describe prints what recovery does, and what it may lose.
func (r Recovery) describe(env *osenv.Env, survivor *redoubt.Survivor, dir string) {
	fmt.Fprintf(env.Stderr(), `%s is of node %d of cluster %016x, which has these nodes:
`, dir, survivor.NodeID, survivor.ClusterID)
	for _, m := range survivor.Members {
		fmt.Fprintf(env.Stderr(), "  %d  %s  %s%s\n", m.ID, m.RaftAddr, m.ClientAddr,
			r.reachableWarning(env, m.RaftAddr, m.ClientAddr))
	}
	executed := ""
	if survivor.Last.Index > survivor.Committed {
		executed = fmt.Sprintf(" Those after index %d are executed now, even if clients were told otherwise.",
			survivor.Committed)
	}
	fmt.Fprintf(env.Stderr(), `
Its log ends at index %d, in term %d. In short that is %d/%d. If the log of another survivor ends in a higher term, or in this
term at a higher index, recover that one.

This makes a new cluster of this node alone. Do it only if a majority of the nodes above is permanently lost, or if
all of them are corrupt and you trust the state of this one.
  - All writes in the log stay.%s
  - Acknowledged writes that this log lacks, if there are any, are LOST.
  - The other nodes must never start on their old data again. Move their directories away.

`, survivor.Last.Index, survivor.Last.Term, survivor.Last.Term, survivor.Last.Index, executed)
}

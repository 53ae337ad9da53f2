package chaos

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"redoubt/internal/cluster/history"
	"redoubt/test/nodetest"
)

// operatorWait is how long the operator lets a cluster try by itself.
const operatorWait = 12 * time.Second

const retryAdvice = "Start this node again. If it says the same, move its data directory aside"

// entryTime matches an entry in a message, and captures its time if it has one.
const entryTime = `entry \d+(?: \((\S+)\))?`

var (
	emptyAdvice = regexp.MustCompile(`on an empty (data directory|one)|move the directory away`)
	copyExit    = regexp.MustCompile(`(\S+)\tERROR\t.*the node is stopping.*this is a copy`)
	planRow     = regexp.MustCompile(`(?ms)^[A-Z]  Keep .*?--recovery (\S+)`)
	// planLoss captures the times of the last kept and the last lost write, and whether the branch is still open.
	planLoss = regexp.MustCompile(`Gives up (?:whatever|all writes|the (?:possibly acknowledged )?writes after ` +
		entryTime + `)(?: until ` + entryTime + `|(, including))?`)
)

// parseTime returns the zero time for an entry without one.
func parseTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}

func (c *cluster) redoubt(args ...string) (string, error) {
	return nodetest.Invocation{Args: args, Env: []string{"REDOUBT_PASSWORD=" + c.plan.password}}.CombinedOutput()
}

func (d *disaster) status(n *node) string {
	out, _ := d.redoubt("status", "--addr", n.Addr) // it fails unless all is well
	return out
}

// restartWith restarts nodes with another value of a flag, or without the flag if the value is empty.
func (d *disaster) restartWith(nodes []*node, flag, value string) {
	d.logf("restart %v with %s=%s", nodes, flag, value)
	for _, n := range nodes {
		n.kill()
		n.stopped, n.ExitCode = true, 0
		n.flags = slices.DeleteFunc(n.flags, func(f string) bool { return strings.HasPrefix(f, flag+"=") })
		if value != "" {
			n.flags = append(n.flags, flag+"="+value)
		}
	}
	d.acted = time.Now()
}

func (d *disaster) hasLeader() bool { return d.group.leader().info("raft")["raft_role"] == "leader" }

// wasTurnedAway reports whether a node has exited, and asks for an empty directory.
func (n *node) wasTurnedAway() bool {
	return !n.Running() && n.ExitCode > 0 && n.dataLost && emptyAdvice.MatchString(nodetest.Tail(n.LastOutput(), 700))
}

// restartExited is cluster.supervise for nodes that may have to give up their directories.
func (d *disaster) restartExited() {
	for _, n := range without(d.nodes(), d.away...) {
		if n.dataLost && !d.plan.selfHeal && len(d.group.nodes) > 1 {
			d.followAdvice(d.group, n)
		}
		switch {
		case n.Running():
		case n.dataLost && d.plan.everysec && strings.Contains(n.LastOutput(), retryAdvice):
			if strings.Count(n.Output()[n.logChecked:], "redoubt: log entry") > 1 {
				d.empty(n)
			}
			d.launch(n)
		case !n.wasTurnedAway():
			d.restart(n)
		case d.hasLeader() || !strings.Contains(n.LastOutput(), "once the others have a leader"):
			d.excuseLastWrites(n)
			d.empty(n)
			d.launch(n)
		}
	}
}

// operate reads the status of one node, and does what it says.
func (d *disaster) operate() {
	n := pick(d.dice, without(d.group.nodes, d.away...)...)
	status := d.status(n)
	isHalted := strings.Contains(status, "The history has forked")
	if isHalted {
		d.checkHalted()
	}
	switch {
	case strings.Contains(status, "SHARD REPAIR") && d.try(n, "SHARD", "REPAIR") == nil:
	case time.Since(d.acted) < operatorWait && (!isHalted || time.Since(d.chosen) < operatorWait):
	case time.Since(d.struck) < operatorWait && !isHalted:
	case n.learner && slices.Contains([]string{"leader", "follower"}, n.info("raft")["raft_role"]) && !isHalted:
		_ = d.try(n, "RAFT", "DEMOTE", n.info("raft")["raft_node_id"]) // it has built the cluster
	default:
		if strings.Contains(status, history.BehindArchive) {
			d.checkServesNoLoss(n)
		}
		d.followPlan(n)
	}
}

// checkServesNoLoss checks that a node with evidence of lost writes does not serve without them. It must precede the
// operator's consent, which excuses them.
func (d *disaster) checkServesNoLoss(n *node) {
	if missing, err := d.ledger.missing(n); err == nil {
		d.must(d.ledger.checkExcused(n, missing))
	}
}

// followPlan takes any row of the plan, and excuses what that row says it gives up.
func (d *disaster) followPlan(n *node) {
	args := slices.Concat([]string{"recover", "--plan"}, n.flags)
	switch {
	case d.chosen.After(d.struck):
	case d.backupFile != "" && d.oneIn(8):
		args = append(args, "--from", d.backupFile)
	case d.plan.archive && d.oneIn(6):
		args = append(args, "--at", d.struck.Add(-d.upTo(5*time.Second)).Format(time.RFC3339Nano))
	}
	out, err := d.redoubt(args...)
	if !n.Running() {
		n.Machine().Disk().Forget()
	}
	d.logf("plan at %v, error %v:\n%s", n, err, out)
	rows := planRow.FindAllStringSubmatch(out, -1)
	if len(rows) == 0 {
		return
	}
	row := pick(d.dice, rows...)
	d.logf("choose %.1s", row[0])
	choice, err := history.ParseToken(row[1])
	d.must(err)
	if d.oneIn(6) { // the token may go stale
		time.Sleep(d.upTo(3 * time.Second))
	}
	named := d.nodes()
	if d.oneIn(2) {
		named = slices.DeleteFunc(named, func(n *node) bool {
			return !slices.ContainsFunc(choice.Steps, func(s history.Step) bool {
				return slices.Contains(slices.Concat(s.Members, s.Unseen), n.raftAddr)
			})
		})
	}
	for _, n := range named {
		d.excuseLastWrites(n)
		n.dataLost = true
		n.incarnation = ""
	}
	for _, g := range d.groups {
		g.clusterID = ""
	}
	d.restartWith(named, "--recovery", row[1])
	d.chosen = time.Now()
	for _, loss := range planLoss.FindAllStringSubmatch(row[0], -1) {
		until := parseTime(loss[2])
		if until.IsZero() {
			until = time.Now()
		}
		d.excuse(parseTime(loss[1]), until)
	}
}

// excuseLastWrites excuses the writes just before n exited as a rejected copy, if it did. Old copies can elect a leader
// while the handshake that rejects them is in flight, and the guarantees exempt writes that an exit follows so closely.
// It reads the output of n's last run, so it must precede any restart.
func (d *disaster) excuseLastWrites(n *node) {
	if exit := copyExit.FindStringSubmatch(n.LastOutput()); exit != nil {
		at, err := time.Parse("2006-01-02T15:04:05.000Z0700", exit[1])
		d.must(err)
		d.excuse(slices.MaxFunc([]time.Time{d.struck, at.Add(-memberLag)}, time.Time.Compare), at)
	}
}

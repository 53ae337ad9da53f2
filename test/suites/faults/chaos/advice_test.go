package chaos

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"redoubt/test/nodetest"
)

// operatorWait is how long the operator lets a cluster try by itself.
const operatorWait = 12 * time.Second

const retryAdvice = "Start this node again. If it says the same, move its data directory aside"

// entryTime matches an entry in a message, and captures its time if it has one.
const entryTime = `entry \d+(?: \((\S+)\))?`

var (
	haltMessage = regexp.MustCompile(`lost the acknowledged writes after ` + entryTime +
		`.*? It has taken (?:no writes since|new writes since, up to ` + entryTime + `).*`)
	keepChoice = regexp.MustCompile(`The lost writes up to ` + entryTime +
		" are in (?:node \\d+ at|the archive) (\\S+)\\. [^`]*`(?:redoubt )?([^`]+)`")
	acceptChoice = regexp.MustCompile("`redoubt (call [^`]+)` on node \\d+ at (\\S+)\\.")
	emptyAdvice  = regexp.MustCompile(`on an empty (data directory|one)|move the directory away`)
	copyExit     = regexp.MustCompile(`(\S+)\tERROR\t.*the replica is stopping.*this is a copy`)
	restoreOffer = regexp.MustCompile(`set --restore-to (\S+) on all founders`)
	shardAdvice  = regexp.MustCompile(`The moment (\S+) is not restored: shard \d+ still runs.*set only --restore-to`)
	lossOffer    = regexp.MustCompile(`--restore-without ((\S+?Z)/(\S+?Z)(?:,\S+Z)?)`)
	recoverOffer = regexp.MustCompile(`(?s)In short that is (\d+/\d+).*say (--lose-what-was-not-copied=\w+)`)
)

// parseTime returns the zero time for an entry without one.
func parseTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}

func (d *disaster) redoubt(args ...string) (string, error) {
	return nodetest.Invocation{Args: args, Env: []string{"REDOUBT_PASSWORD=" + d.plan.password}}.CombinedOutput()
}

func (d *disaster) status(n *node) string {
	out, _ := d.redoubt("status", "--addr", n.Addr) // it fails unless all is well
	return out
}

func (d *disaster) nodeAt(raftAddr string) *node {
	return d.created[slices.IndexFunc(d.created, func(n *node) bool { return n.raftAddr == raftAddr })]
}

// restartWith restarts nodes with another value of a flag, or without the flag if the value is empty.
func (d *disaster) restartWith(nodes []*node, flag, value string) {
	d.logf("restart %v with %s=%s", nodes, flag, value)
	for _, n := range nodes {
		n.kill()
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
			d.empty(n)
			d.launch(n)
		}
	}
}

// operate reads the status of one node, and does what it says.
func (d *disaster) operate() {
	n := pick(d.dice, without(d.group.nodes, d.away...)...)
	status := d.status(n)
	switch loss, restore := lossOffer.FindStringSubmatch(status), restoreOffer.FindStringSubmatch(status); {
	case haltMessage.MatchString(status):
		d.choose(n, haltMessage.FindStringSubmatch(status))
	case loss != nil && d.oneIn(2):
		d.excuse(parseTime(loss[2]), parseTime(loss[3]))
		d.restartWith(d.group.nodes, "--restore-without", loss[1])
	case loss != nil:
		d.restartWith(d.group.nodes, "--overwrite-to", "")
	case shardAdvice.MatchString(status):
		for _, member := range d.group.nodes {
			d.empty(member)
		}
		d.restartWith(d.group.nodes, "--overwrite-to", "")
		d.restartWith(d.group.founders, "--restore-to", shardAdvice.FindStringSubmatch(status)[1])
	case strings.Contains(status, "SHARD REPAIR") && d.try(n, "SHARD", "REPAIR") == nil:
	case time.Since(d.acted) < operatorWait || time.Since(d.struck) < operatorWait:
	case strings.Contains(status, "history-conflict") && strings.Contains(n.LastOutput(), "follows no leader"):
		d.empty(n)
	case strings.Contains(status, "belong to different clusters") && d.hasLeader() && n.info("raft")["raft_term"] == "1":
		d.empty(n) // without --self-heal, an empty founder that reaches nobody founds a cluster
	case restore != nil:
		d.restartWith(d.group.founders, "--restore-to", restore[1])
	case !d.hasLeader():
		d.recoverMajority()
	case strings.Contains(status, "an empty prefix"):
		d.dir = d.t.TempDir()
		for _, flag := range []string{"--overwrite-to", "--restore-to", "--restore-without"} {
			d.restartWith(d.nodes(), flag, "")
		}
		d.restartWith(d.nodes(), "--archive", archiveIn(d.dir))
	}
}

// choose takes one of the choices in the message of a halted node, and excuses what that choice says it gives up.
func (d *disaster) choose(n *node, halt []string) {
	if time.Since(d.chosen) < operatorWait {
		return
	}
	d.logf("%v says: %s", n, halt[0])
	d.checkHalted()
	keep := pick(d.dice, append(keepChoice.FindAllStringSubmatch(halt[0], -1), nil)...)
	if keep == nil {
		accept := acceptChoice.FindStringSubmatch(halt[0])
		n = d.nodeAt(accept[2])
		out, err := d.redoubt(slices.Insert(strings.Fields(accept[1]), 1, "--addr", n.Addr)...)
		d.logf("%s at %v: %q, error %v", accept[1], n, out, err)
		if err == nil || strings.Contains(out, "UNCERTAIN") {
			d.excuse(parseTime(halt[1]), d.struck)
		}
	} else {
		d.excuse(parseTime(keep[1]), d.struck)
		if strings.Contains(keep[0], "and the new ones") {
			d.excuse(d.struck, parseTime(halt[2]))
		}
		if command := strings.Fields(keep[3]); command[0] == "recover" {
			d.must(d.recoverAt(d.nodeAt(keep[2]), !d.plan.selfHeal, command...))
		} else {
			d.restartWith(d.group.nodes, command[0], command[1])
		}
	}
	d.chosen = time.Now()
	d.acted = time.Now()
}

// recoverMajority continues from the longest log or from the archive, as `redoubt recover` advises.
func (d *disaster) recoverMajority() {
	var ends []string
	offers := map[*node]string{}
	for _, n := range d.group.nodes {
		if n.wasTurnedAway() {
			d.excuseLastWrites(n)
			d.empty(n)
		}
		n.kill()
		args := []string{"recover", "--data-dir", n.Dir}
		if d.plan.archive {
			args = append(args, "--archive", archiveIn(d.dir))
		}
		out, _ := d.redoubt(args...) // it fails for lack of a confirmation
		n.Machine().Disk().Forget()
		if offer := recoverOffer.FindStringSubmatch(out); offer != nil && !strings.Contains(out, "IS LONGER") {
			ends = append(ends, "--other-log-end", offer[1])
			offers[n] = offer[2]
		}
	}
	if d.plan.archive && (len(offers) == 0 || len(d.groups) == 1 && d.oneIn(2)) {
		d.restartWith(d.group.nodes, "--overwrite-to", time.Now().Format(time.RFC3339Nano))
		return
	}
	for _, n := range d.group.nodes {
		if offers[n] != "" && d.recoverAt(n, true, append([]string{"recover", offers[n]}, ends...)...) == nil {
			return
		}
	}
	d.must(fmt.Errorf("no node can be recovered: %v", offers))
}

// excuseLastWrites covers old copies that elect a leader while the handshake that rejects them is in flight. As with a
// crash, nothing proves the writes that they acknowledge just before exiting.
func (d *disaster) excuseLastWrites(n *node) {
	if exit := copyExit.FindStringSubmatch(n.LastOutput()); exit != nil {
		at, err := time.Parse("2006-01-02T15:04:05.000Z0700", exit[1])
		d.must(err)
		d.excuse(slices.MaxFunc([]time.Time{d.struck, at.Add(-memberLag)}, time.Time.Compare), at)
	}
}

// recoverAt runs `redoubt recover` on a node, and takes the steps that it prints.
func (d *disaster) recoverAt(n *node, emptyOthers bool, command ...string) error {
	d.logf("%s at %v", command, n)
	n.kill()
	out, err := d.redoubt(append(command, "--data-dir", n.Dir)...)
	n.Machine().Disk().Forget()
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if n.learner { // docs/concepts/recovery.md moves its directory to a founder
		founder := without(d.group.founders, d.away...)[0]
		founder.kill()
		founder.RestoreVolume(n.Dir)
		d.empty(n)
		n = founder
	}
	for _, other := range without(d.group.nodes, n) {
		if emptyOthers || other.learner { // only founders are sure to learn of the recovery
			d.empty(other)
		}
	}
	flags := n.flags
	if d.plan.archive && !d.plan.selfHeal {
		n.flags = append(n.flags, "--archive-new-line")
	}
	d.launch(n)
	n.flags = flags
	time.Sleep(time.Second)
	d.acted = time.Now()
	return nil
}

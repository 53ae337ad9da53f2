package alarm

import (
	"slices"

	"redoubt/internal/cluster/health"
	"redoubt/internal/shard"
)

// Name is the name of a kind of alarm. Released names never change.
type Name string

// The names, besides the values of health.Cause and shard.Fault.
const (
	NoLeader            Name = "no-leader"
	NoQuorum            Name = "no-quorum"
	cutOff              Name = "cut-off"
	noRedundancy        Name = "no-redundancy"
	leaderUnstable      Name = "leader-unstable"
	flapping            Name = "flapping"
	waiting             Name = "waiting"
	Halted              Name = "halted"
	historyConflict     Name = "history-conflict"
	historyUnverified   Name = "history-unverified"
	Superseded          Name = "superseded"
	restoreWaiting      Name = "restore-waiting"
	healingStalled      Name = "healing-stalled"
	healingLimit        Name = "healing-limit"
	versionsDiffer      Name = "versions-differ"
	diskFull            Name = "disk-full"
	memoryFull          Name = "memory-full"
	databaseFull        Name = "database-full"
	clientsFull         Name = "clients-full"
	cpuThrottled        Name = "cpu-throttled"
	entryStuck          Name = "entry-stuck"
	scriptStuck         Name = "script-stuck"
	requestsWaiting     Name = "requests-waiting"
	clockSkew           Name = "clock-skew"
	snapshotFailing     Name = "snapshot-failing"
	certificateExpiring Name = "certificate-expiring"
	followsSource       Name = "following"
	followStalled       Name = "follow-stalled"
	followSkipped       Name = "follow-skipped"
	replicaBehind       Name = "replica-behind"
	replicaMissing      Name = "replica-missing"
	writeFence          Name = "write-fence"
	archiveFailing      Name = "archive-failing"
	archiveIncomplete   Name = "archive-incomplete"
	archiveBehind       Name = "archive-behind"
	archiveShort        Name = "archive-short"
	archiveGap          Name = "archive-gap"
	shardLinkStalled    Name = "shard-link-stalled"
)

// Kind describes the alarms of one name.
type Kind struct {
	Level   Level
	Meaning string
	Remedy  string // without commas, which INFO would have to escape
}

func critical(meaning, remedy string) Kind {
	return Kind{Level: Critical, Meaning: meaning, Remedy: remedy}
}
func warning(meaning, remedy string) Kind {
	return Kind{Level: Warning, Meaning: meaning, Remedy: remedy}
}

// Catalog describes every kind of alarm.
var Catalog = map[Name]Kind{
	Name(health.NodeDown): warning("No member has heard from the node.",
		"Read its log and restart it. Check its network if it is running. Replace it if its disk is lost."),
	Name(health.Refused): warning("The node answers, but it and its peers do not accept each other's connections.",
		"Correct the reported problem. Compare the certificates and secrets of the nodes. Their logs have details."),
	Name(health.Corrupt): critical("The node's state is damaged, or differs from the majority's. It serves no keys.",
		"Keep its files and check its disk. Then replace the node: see redoubt help corrupt."),
	Name(health.DiskLow): warning("The node has less free space than --min-free-disk.",
		"Enlarge its disk or delete keys. Also look for an old set-aside directory."),
	Name(health.DiskStalled): warning("A disk write is hanging.",
		"Check its volume and the kernel's log. Replace the node if the disk does not recover."),
	Name(health.DiskSlow): warning("The node syncs much more slowly than its peers.",
		"Look for other writers and for an IOPS limit on its disk. Otherwise replace the disk."),
	Name(health.ApplierStalled): warning("The node is stuck on an entry that its peers have applied.",
		"Check its disk and its memory. Then restart the node."),
	Name(health.ApplierSlow): warning("The node applies entries much more slowly than its peers.",
		"Give it the same CPU and memory as its peers."),
	Name(health.CPUStarved): warning("The node is waiting for a CPU despite using little CPU time.",
		"Raise its CPU limit or move other work off its machine."),
	Name(health.Snapshot): warning("The node is catching up from a snapshot.",
		"Wait. If the transfer repeats then check the node's free space and bandwidth."),
	Name(health.Behind): warning("The node is lagging for an unknown reason.",
		"Check the bandwidth from the leader and the load of the node's machine. A snapshot must fit on its disk."),
	Name(health.LinkDown): warning("A link is down in at least one direction.",
		"Check firewalls and routes to the Raft ports in both directions."),
	Name(health.LinkStalled): warning("A link delivers heartbeats but not large frames.",
		"Check the MTU along the path with ping -M do -s 1472. Otherwise look for heavy congestion or packet loss."),
	Name(health.LinkSlow): warning("Round trips take much longer than usual.",
		"Look for congestion and packet loss on the path."),
	NoLeader: critical("The node has no leader, so its clients get CLUSTERDOWN.",
		"Start the nodes that are down and check that they reach each other. If a majority has lost its data then "+
			"run redoubt recover --plan."),
	NoQuorum: critical("The leader cannot replicate to a majority.",
		"Repair the nodes or links that the other alarms name."),
	cutOff: critical("The cluster is committing, but writes through this node do not complete.",
		"Send its clients to other nodes. Repair the node or link that the other alarms name."),
	noRedundancy: warning("One more voter failure would stop the cluster.",
		"Do not restart a healthy voter until the others are repaired. Add a voter if there are only two."),
	leaderUnstable: warning("The leader has changed at least 5 times in 5 minutes.",
		"Look for crashes and step-downs in the logs of the former leaders. Otherwise check the network."),
	flapping: warning("A node or link has failed at least 3 times in 5 minutes.",
		"Look for restarts in the log of the node. Otherwise check its network."),
	waiting: critical("The node has no usable data, and cannot yet bootstrap, join or restore a cluster.",
		"Provide what it waits for. Its log has the details."),
	Halted: critical("The cluster is missing acknowledged writes found on a member or in the archive. It serves no "+
		"keys.",
		"Keep all volumes. "+planRemedy),
	historyConflict: critical("A node holds writes that the cluster lacks. It keeps its data and waits.", planRemedy),
	historyUnverified: warning("The node missed too many elections to verify that its writes survived.",
		"Look for missing writes if volumes were rolled back. The alarm ends after an hour."),
	Superseded: critical("Another cluster has replaced this one in the archive, so later writes may be missing.",
		planRemedy),
	restoreWaiting: critical("A restored cluster is not serving keys yet.",
		"Provide what it waits for: see docs/guides/recover-a-cluster.md."),
	healingStalled: warning("A healed voter has not regained its vote for 15 minutes.",
		"Read its log. Send RAFT REMOVE if it is gone for good."),
	healingLimit: warning("The node has healed too often, and will stay down if it loses data again.",
		"Replace its disk or correct its volume. Then send RAFT READMIT with its Raft address."),
	versionsDiffer: warning("An upgrade is incomplete, so new commands are unavailable.",
		"Finish the upgrade or roll it back."),
	diskFull: critical("No majority has enough disk space, so writes get MISCONF.",
		"Enlarge the disks or delete keys. Service resumes automatically."),
	memoryFull: warning("The data set exceeds maxmemory and nothing can be evicted, so writes get OOM.",
		"Delete keys or raise maxmemory. A cache needs a maxmemory-policy that evicts."),
	databaseFull: warning("A database exceeds its own limit and nothing can be evicted, so writes get OOM.",
		"Delete keys or raise dbN-maxmemory. The error names 'maxmemory' for this limit too."),
	clientsFull: warning("The node has reached maxclients and is rejecting connections.",
		"Look for leaked connections with CLIENT LIST. Otherwise raise maxclients and the open-file limit."),
	cpuThrottled: warning("The node's cgroup is throttled in at least a quarter of its CPU periods.",
		"Raise or remove the CPU limit of its container."),
	entryStuck: critical("The node has been executing one log entry for 30 s. Later writes wait.",
		"Restart the node if it alone is affected. If all nodes name the entry then see redoubt skip."),
	scriptStuck: warning("A script has run for a minute without writing.",
		"Send SCRIPT KILL or FUNCTION KILL to the node. SLOWLOG GET then names the client."),
	requestsWaiting: critical("Requests wait for over a second. It is a warning if only costly requests wait.",
		"Fix or stop the named client. If none is named then look up the phase in the guide to slow commands."),
	clockSkew: warning("The node's clock differs from the cluster's by 2 s or more.",
		"Restore time synchronisation on its machine. Keys still expire on time."),
	snapshotFailing: warning("The node cannot take a snapshot.",
		"Read the reason in its log. A full disk is typical."),
	certificateExpiring: warning("A certificate or CA in use expires within 7 days. Critical once it has expired.",
		"Replace the file. The node reloads it or logs why it cannot."),
	followsSource: warning("The cluster is following a Redis server and rejects writes.",
		"Cut over when the cluster has caught up: see docs/guides/migrate-from-redis.md."),
	followStalled: critical("Replication from the followed server has stalled.", "Correct the reported problem."),
	followSkipped: warning("Some keys or commands from the followed server were skipped.",
		"Review them in INFO replication before you cut over."),
	replicaBehind: warning("A Redis replica is at least 10 s behind.",
		"Check the load of the replica and its network. It is disconnected if it falls further behind."),
	replicaMissing: warning("replicate-for is set, but no Redis replica has been online for 30 s.",
		"Wait if a full sync is in progress. Otherwise read the log of the replica or set replicate-for to none."),
	writeFence: warning("The write fence is raised, so the cluster rejects writes.",
		"Finish the rollback to Redis or send CONFIG SET min-replicas-to-write 0."),
	archiveFailing: warning("The node cannot or may not write to the archive.",
		"Correct the reported error. Compare the credentials of the nodes if access is denied."),
	archiveIncomplete: warning("Recent writes cannot be restored until the next base snapshot.",
		"Wait for that snapshot. Correct the reported error if the alarm lasts."),
	archiveBehind: warning("The archive is at least a minute behind.",
		"Look for archive-failing. Without it the store or the network is slower than the writes."),
	archiveShort: warning("The archive has too little space for --archive-keep.",
		"Raise --archive-max-bytes or enlarge the store. Otherwise lower --archive-keep."),
	archiveGap: warning("Log entries were dropped before being archived.",
		"Repair the store. A new base snapshot follows. See redoubt archive list for what can be restored."),
	Name(shard.FaultDown): critical(
		"A shard is leaderless or unreachable. Only a warning if it owns no slots.",
		"Start its nodes and check that the Raft ports are open between the shards."),
	shardLinkStalled: critical("The node hears from another shard, but its requests go unanswered.",
		"Check firewalls and the MTU between the node and the reported address in both directions."),
	Name(shard.FaultSuspended): critical("A shard was restored or replaced, and serves nothing.",
		"Wait if all shards are restoring themselves to the same time. Otherwise send SHARD REPAIR."),
	Name(shard.FaultHalted): critical("Another shard reports halted.",
		"Keep all volumes. Run redoubt status to see the choices."),
	Name(shard.FaultFull): warning("Another shard reports memory-full or database-full.",
		"Run redoubt status to see which limit it has reached."),
	Name(shard.FaultRemoved): warning("The shard is no longer part of the cluster.", "Stop its nodes."),
	Name(shard.FaultStuck):   warning("Slots are too large to move. Clients are not affected.", "Raise move-pause."),
	Name(shard.FaultMove): warning("The last slot move was aborted. Clients are not affected.",
		"Correct the reported problem. The target may need more room."),
}

// cause lists the alarms that a fault explains within its shard.
type cause struct {
	name Name
	when func(Alarm) bool // nil means always
	// local alarms must concern the same node, unless one of the two concerns no single node.
	local    []Name
	anywhere []Name
}

var (
	// lagging are the signs of a node that does not keep up.
	lagging = []Name{entryStuck, scriptStuck, cutOff, Name(health.Behind), Name(health.ApplierSlow)}
	// slowed are the effects of a slow node, and stopped those of a node that takes no part in the cluster.
	slowed  = []Name{requestsWaiting, cutOff, Name(health.Behind), noRedundancy, leaderUnstable}
	stopped = slices.Concat(slowed, []Name{NoLeader, NoQuorum, Name(shard.FaultDown)})
	// unreached are the signs of a node to which the others have no connection.
	unreached = []Name{Name(health.Refused), Name(health.NodeDown), Name(health.LinkDown)}
	// leaderless spreads to healthy nodes when too many others are missing.
	leaderless = []Name{NoLeader}
)

// causes declares which alarms explain which. An alarm can only explain those that come later here, or are not listed.
var causes = []cause{
	{name: Halted, anywhere: slices.Concat(stopped, unreached, []Name{Name(shard.FaultHalted), historyConflict})},
	{name: requestsWaiting, when: Alarm.namesClient,
		anywhere: slices.Concat(lagging, []Name{requestsWaiting, Name(health.CPUStarved)})},
	{name: historyConflict, local: slices.Concat(stopped, unreached)},
	{name: waiting, local: slices.Concat(stopped, unreached), anywhere: leaderless},
	{name: certificateExpiring, when: Alarm.isCritical,
		anywhere: []Name{certificateExpiring, Name(health.Refused), Name(health.LinkDown)}},
	{name: Name(health.Refused), local: slices.Concat(stopped, unreached), anywhere: leaderless},
	{name: Name(health.DiskStalled),
		local: slices.Concat(stopped, []Name{Name(health.NodeDown), Name(health.ApplierStalled), entryStuck})},
	{name: Name(health.LinkDown), local: slices.Concat(stopped, []Name{Name(health.NodeDown)})},
	{name: Name(health.NodeDown), local: slices.Concat(stopped, []Name{healingStalled}), anywhere: leaderless},
	{name: Name(health.LinkStalled), local: stopped},
	{name: flapping, local: []Name{leaderUnstable}},
	{name: Name(health.DiskLow), local: []Name{diskFull, snapshotFailing, noRedundancy}},
	{name: Name(health.ApplierStalled), local: slices.Concat(slowed, []Name{entryStuck})},
	{name: cpuThrottled, local: slices.Concat(slowed, []Name{Name(health.CPUStarved), Name(health.ApplierSlow)})},
	{name: Name(health.CPUStarved), local: slowed},
	{name: Name(health.DiskSlow), local: slowed},
	{name: Name(health.LinkSlow), local: slowed},
	{name: Name(health.Snapshot), local: slowed},
	{name: NoQuorum, local: []Name{requestsWaiting}},
	{name: NoLeader, local: []Name{requestsWaiting, Name(shard.FaultDown)}},
	{name: requestsWaiting, local: lagging},
	{name: archiveFailing, local: []Name{archiveBehind, archiveGap, archiveIncomplete}},
}

const planRemedy = "Run redoubt recover --plan to compare all copies and choose one: see " +
	"docs/guides/recover-a-cluster.md."

package settings

import "redoubt/internal/settings/dynamic"

func (n *Node) clusterSettings() []Setting {
	return []Setting{
		{
			Name:    "election-timeout",
			Value:   duration(&n.Config.ElectionTimeout, positive),
			Default: "600ms",
			Help:    "Time without a heartbeat after which the leader is replaced.",
		},
		{
			Name:    "heartbeat-interval",
			Value:   duration(&n.Config.HeartbeatInterval, positive),
			Default: "100ms",
			Help:    "How often the leader sends heartbeats.",
			More:    "It is at most a quarter of the election timeout.",
		},
		{
			Name:        "max-cluster-version",
			Value:       number(&n.Config.MaxClusterVersion),
			Otherwise:   "no limit",
			Placeholder: "N",
			Help: "Keep the cluster version from rising above N, so that nodes can return to the release with " +
				"that version.",
			More: "See [upgrading](UPGRADING.md).",
		},
		{
			Name:  "self-heal",
			Value: yesNo(&n.Config.SelfHeal),
			Help: "Return to the cluster without any command after the data directory was lost or damaged. A new " +
				"cluster is founded only when all founders have met.",
			More: "See [healing](CLUSTER.md#healing).",
		},
		{
			Name:        "installation",
			Value:       text(&n.Config.Installation),
			Placeholder: "NAME",
			PerNode:     true,
			Help: "Name that tells this cluster from others with the same --cluster or --archive. All founders " +
				"need the same name.",
		},
		{
			Name:    "learner",
			Value:   yesNo(&n.Config.Learner),
			PerNode: true,
			Help: "With --join: join as a learner, which receives all writes but never votes or leads, until RAFT" +
				" PROMOTE.",
			More: "See [learners](CLUSTER.md#learners).",
		},
		flagFor(dynamic.ReplicaReadOnly, yesNo(&n.Config.ReplicaReadOnly)),
		flagFor(dynamic.LeaderPriority, number(&n.Config.LeaderPriority)),
		{
			Name:        "machine",
			Value:       text(&n.Config.Machine),
			Placeholder: "NAME",
			Help: "Name of the machine on which this node runs. The status and an alert name voters that share a " +
				"machine.",
			More: "The chart sets it. See [alerts](MONITORING.md#alerts).",
		},
		{
			Name:    "stop-wait",
			Value:   duration(&n.StopWait, notNegative),
			Default: "0s",
			Help: "After SIGTERM or SIGINT, keep serving for up to this long, until the other voters are a " +
				"majority without this node.",
			More: "See [stopping a node](CLUSTER.md#waiting-until-the-node-can-be-spared).",
		},
		flagFor(dynamic.Sharding, yesNo(&n.Sharding)),
		{
			Name:        "spread",
			Value:       list(&n.Spread),
			Placeholder: "DB,PREFIX",
			Help: "Like --sharding, but divide only one database among the shards, or some prefixes in it: " +
				"db,prefix,... All other keys stay at the home. Ignored once sharding is on.",
			More: "`--spread 0,cache:` is `SHARD SPREAD 0 cache:`. Give it to every node that has `--sharding`.",
		},
		{
			Name:        "shard-of",
			Value:       list(&n.ShardOf),
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help: "Make this empty cluster a shard of the cluster whose nodes have these client addresses: " +
				"host:port,... It logs in like --join. Ignored once it is a shard.",
			More: "The addresses may be those of any shards. Until it has become a shard, the nodes of this " +
				"cluster answer `LOADING`, and log what they wait for.",
		},
	}
}

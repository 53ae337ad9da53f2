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
			More:    "At most a quarter of the election timeout.",
		},
		{
			Name:        "max-cluster-version",
			Value:       number(&n.Config.MaxClusterVersion),
			Otherwise:   "no limit",
			Placeholder: "N",
			Help:        "Cap the cluster version at N, so that nodes can be rolled back to the matching release.",
			More:        "See [upgrading](../guides/upgrade.md).",
		},
		{
			Name:  "self-heal",
			Value: yesNo(&n.Config.SelfHeal),
			Help:  "Rejoin the cluster automatically if the data directory is lost or damaged.",
			More:  "See [healing](../concepts/self-healing.md).",
		},
		{
			Name:        "installation",
			Value:       text(&n.Config.Installation),
			Placeholder: "NAME",
			PerNode:     true,
			Help: "Name that distinguishes this cluster from others with the same --cluster or --archive. It must " +
				"match on all initial members.",
		},
		{
			Name:    "learner",
			Value:   yesNo(&n.Config.Learner),
			PerNode: true,
			Help:    "Make --join add a learner, which replicates but does not vote or lead until RAFT PROMOTE.",
			More:    "See [learners](../guides/add-a-node.md#learners).",
		},
		flagFor(dynamic.ReplicaReadOnly, yesNo(&n.Config.ReplicaReadOnly)),
		flagFor(dynamic.LeaderPriority, number(&n.Config.LeaderPriority)),
		{
			Name:        "machine",
			Value:       text(&n.Config.Machine),
			Placeholder: "NAME",
			Help:        "Name of this node's machine, used to warn about voters that share one.",
			More:        "The Helm chart sets it.",
		},
		{
			Name:    "stop-wait",
			Value:   duration(&n.StopWait, notNegative),
			Default: "0s",
			Help: "After SIGTERM or SIGINT, keep serving for up to this long, until the other voters can form a " +
				"majority without this node.",
			More: "See [stopping a node](../guides/stop-a-node.md#wait-until-the-node-is-safe-to-stop).",
		},
		flagFor(dynamic.Sharding, yesNo(&n.Sharding)),
		{
			Name:        "spread",
			Value:       list(&n.Spread),
			Placeholder: "DB,PREFIX",
			Help: "Like --sharding, but spread only one database, or some key prefixes in it. All other keys stay on " +
				"the home shard. Ignored once sharding is on.",
			More: "`--spread 0,cache:` equals `SHARD SPREAD 0 cache:`. Set it wherever `--sharding` is set.",
		},
		{
			Name:        "shard-of",
			Value:       list(&n.ShardOf),
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help: "Add this empty cluster as a shard to the cluster at these client addresses, authenticating as for " +
				"--join. Ignored once it is a shard.",
			More: "Any shard's addresses work. Nodes reply `LOADING` until the shard has been added.",
		},
	}
}

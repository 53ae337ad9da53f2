package settings

import "redoubt/internal/settings/dynamic"

func (n *Node) startSettings() []Setting {
	return []Setting{
		{
			Name:        "config",
			Value:       path(new(string)),
			Placeholder: "FILE",
			Help:        "Read settings from this file, one per line: name value.",
		},
		{
			Name:        "id",
			Value:       number(&n.Config.ID),
			Otherwise:   "the id whose address is --raft-advertise",
			Placeholder: "N",
			PerNode:     true,
			Help:        "Id of this node in --cluster.",
		},
		{
			Name:    "listen",
			Value:   text(&n.Server.Listen),
			Default: "127.0.0.1:6379",
			Help:    "Address for clients. Empty: clients connect to --tls-listen only.",
			More:    "The host `*` means all IPv4 addresses; `0.0.0.0` also includes IPv6.",
		},
		{
			Name:    "data-dir",
			Value:   path(&n.Config.DataDir),
			Default: "./redoubt-data",
			PerNode: true,
			Help:    "Directory for all data.",
		},
		{
			Name:        "cluster",
			Value:       text(&n.cluster),
			Placeholder: "ID=HOST:PORT,...",
			PerNode:     true,
			Help:        "All nodes of a new cluster: 1=host:port,2=host:port,... (their ids and Raft addresses).",
			More:        "On later starts the list only tells the node where to look for the members.",
		},
		{
			Name:        "join",
			Value:       list(&n.Config.Join),
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help: "Join the cluster of the nodes at these client addresses: host:port,... Used only by a node " +
				"without data. A node that is listed in --cluster asks there before it founds a cluster.",
			More: "See [growing a cluster](CLUSTER.md#growing-and-shrinking) and [the start of a " +
				"node](CLUSTER.md#what-a-node-does-at-its-start).",
		},
	}
}

func (n *Node) networkSettings() []Setting {
	return []Setting{
		{
			Name:        "raft-listen",
			Value:       text(&n.Config.RaftListen),
			Otherwise:   "this node's address in --cluster, or the client port + 10000",
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help:        "Address for the other nodes.",
		},
		{
			Name:        "advertise",
			Value:       text(&n.Server.Advertise),
			Otherwise:   "--listen",
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help:        "Address advertised to clients.",
			More:        "Set it behind NAT or in Docker.",
		},
		{
			Name:        "raft-advertise",
			Value:       text(&n.Config.RaftAdvertise),
			Otherwise:   "this node's address in --cluster, or --raft-listen",
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help:        "Address advertised to the other nodes.",
		},
		{
			Name:        "listen-also",
			Value:       list(&n.ListenAlso),
			Placeholder: "HOST",
			Help: "Further addresses of this machine on which the ports of --listen and --tls-listen are opened: " +
				"host,... One that begins with - is skipped if the machine lacks it.",
		},
		{
			Name:        "plain-listen",
			Value:       text(&n.PlainListen),
			Placeholder: "HOST:PORT",
			Help: "Further address for clients that know nothing of shards or of Redis Cluster, beside " +
				"--cluster-face: the node routes their calls.",
			More: "It has no TLS.",
		},
		{
			Name:        "sentinel-port",
			Value:       port(&n.SentinelPort),
			Otherwise:   "the port of --listen + 20000, if it is free",
			Placeholder: "PORT",
			Help:        "Port for clients of Redis Sentinel, on the host of --listen; 0 disables it.",
			More:        "See [Sentinel clients](CLIENTS.md#sentinel-clients).",
		},
		{
			Name:        "tls-sentinel-port",
			Value:       port(&n.TLSSentinelPort),
			Otherwise:   "the port of --tls-listen + 20000, if it is free",
			Placeholder: "PORT",
			Help:        "Like --sentinel-port, but with TLS and on the host of --tls-listen.",
		},
		{
			Name:        "unixsocket",
			Value:       text(&n.Server.UnixSocket),
			Otherwise:   "none",
			Placeholder: "PATH",
			InConfig:    immutable,
			Help:        "Unix socket for clients on this machine. Protected mode admits them.",
		},
		{
			Name:     "unixsocketperm",
			Value:    text(&n.Server.UnixSocketPerm),
			Default:  "0",
			InConfig: immutable,
			Help:     "Permissions of the Unix socket, such as 770; 0 keeps the system's default.",
		},
		{
			Name:        "http-listen",
			Value:       text(&n.HTTPListen),
			Otherwise:   "none",
			Placeholder: "HOST:PORT",
			Help:        "Address for HTTP: keys, probes, metrics and the status page.",
			More:        "See [HTTP](HTTP.md).",
		},
		{
			Name:        "http-hosts",
			Value:       list(&n.HTTPHosts),
			Placeholder: "NAME",
			Help: "Host names under which the node answers HTTP requests without a password: name,... Addresses, " +
				"localhost and the hosts of --advertise always work.",
			More: "See [who may do what](HTTP.md#who-may-do-what).",
		},
	}
}

func (n *Node) clientsSettings() []Setting {
	return []Setting{
		{
			Name:    "reads",
			Value:   oneOf(&n.Config.Reads, "linearizable", "lease", "local"),
			Default: "lease",
			Help:    "Consistency of reads: linearizable, lease or local.",
			More:    "See [read modes](GUARANTEES.md#read-modes).",
		},
		flagFor(dynamic.MaxStaleness, duration(&n.Config.MaxStaleness, notNegative, zeroIsNone)),
		{
			Name:    "request-timeout",
			Value:   duration(&n.Config.RequestTimeout, positive),
			Default: "5s",
			Help:    "How long a command waits for a leader.",
		},
		flagFor(dynamic.MaxClients.Setting, number(&n.Server.MaxClients, within(dynamic.MaxClients.Type))),
		flagFor(dynamic.ProtoMaxBulkLen.Setting, size(&n.Server.ProtoMaxBulkLen, within(dynamic.ProtoMaxBulkLen.Type))),
		flagFor(dynamic.ClusterMode.Setting, yesNo(&n.Server.ClusterFace)),
		flagFor(dynamic.MasterMode.Setting, yesNo(&n.Server.MasterFace)),
		flagFor(dynamic.SentinelMode.Setting, negated(&n.Server.NoSentinelFace)),
		{
			Name:    "sentinel-master",
			Value:   text(&n.Server.SentinelMaster),
			Default: "mymaster",
			Help:    "Name of the leader in SENTINEL commands.",
		},
	}
}

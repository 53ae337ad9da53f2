package settings

import "redoubt/internal/settings/dynamic"

func (n *Node) startSettings() []Setting {
	return []Setting{
		{
			Name:        "config",
			Value:       Value{Kind: Path, set: text(new(string)).set}, // readFile expands ~
			Placeholder: "FILE",
			Help:        "Settings file, with one name and value per line.",
		},
		{
			Name:        "id",
			Value:       number(&n.Config.ID),
			Otherwise:   "the ID whose address is --raft-advertise",
			Placeholder: "N",
			PerNode:     true,
			Help:        "This node's ID in --cluster.",
		},
		{
			Name:    "listen",
			Value:   text(&n.Server.Listen),
			Default: "127.0.0.1:6379",
			Help:    "Address to listen on for clients. Leave it empty to serve only --tls-listen.",
			More:    "The host `*` means all IPv4 addresses; `0.0.0.0` also includes IPv6.",
		},
		{
			Name:    "data-dir",
			Value:   path(&n.Config.DataDir).required(),
			Default: "./redoubt-data",
			PerNode: true,
			Help:    "Data directory.",
		},
		{
			Name:        "cluster",
			Value:       text(&n.cluster),
			Placeholder: "ID=HOST:PORT,...",
			PerNode:     true,
			Help:        "IDs and Raft addresses of a new cluster's initial members: 1=host:port,2=host:port,...",
			More:        "After bootstrap, the list is only used to locate members.",
		},
		{
			Name:        "join",
			Value:       list(&n.Config.Join),
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help: "Client addresses of a cluster to join. Only used by a node without data. A node listed in " +
				"--cluster checks them before it bootstraps a new cluster.",
			More: "See [adding nodes](../guides/add-a-node.md).",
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
			Help:        "Address to listen on for other nodes.",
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
			Help: "Additional local addresses on which to open the --listen and --tls-listen ports. An address " +
				"prefixed with - is skipped if it is unavailable.",
		},
		{
			Name:        "plain-listen",
			Value:       text(&n.PlainListen),
			Placeholder: "HOST:PORT",
			Help:        "Additional address that routes commands for standalone clients, even with --cluster-face.",
			More:        "It does not support TLS.",
		},
		{
			Name:        "sentinel-port",
			Value:       port(&n.SentinelPort),
			Otherwise:   "the --listen port + 20000, if free",
			Placeholder: "PORT",
			Help:        "Port for Redis Sentinel clients, on the --listen host; 0 disables it.",
			More:        "See [Sentinel clients](../concepts/client-modes.md#sentinel-clients).",
		},
		{
			Name:        "tls-sentinel-port",
			Value:       port(&n.TLSSentinelPort),
			Otherwise:   "the --tls-listen port + 20000, if free",
			Placeholder: "PORT",
			Help:        "TLS port for Redis Sentinel clients, on the --tls-listen host.",
		},
		{
			Name:        "unixsocket",
			Value:       path(&n.Server.UnixSocket).asText(),
			Otherwise:   "none",
			Placeholder: "PATH",
			InConfig:    immutable,
			Help:        "Unix socket to listen on. Its clients are exempt from protected mode.",
		},
		{
			Name:     "unixsocketperm",
			Value:    text(&n.Server.UnixSocketPerm),
			Default:  "0",
			InConfig: immutable,
			Help:     "Unix socket permissions, such as 770; 0 uses the system default.",
		},
		{
			Name:        "http-listen",
			Value:       text(&n.HTTPListen),
			Otherwise:   "none",
			Placeholder: "HOST:PORT",
			Help:        "Address for the HTTP API, health probes, metrics and status page.",
			More:        "See [HTTP](http.md).",
		},
		{
			Name:        "http-hosts",
			Value:       list(&n.HTTPHosts),
			Placeholder: "NAME",
			Help: "Host names accepted in unauthenticated HTTP requests, in addition to IP addresses, localhost and " +
				"the --advertise hosts.",
			More: "See [HTTP access control](http.md#access-control).",
		},
	}
}

func (n *Node) clientsSettings() []Setting {
	return []Setting{
		{
			Name:    "reads",
			Value:   oneOf(&n.Config.Reads, "linearizable", "lease", "local"),
			Default: "lease",
			Help:    "Read consistency: linearizable, lease or local.",
			More:    "See [read modes](../concepts/guarantees.md#read-modes).",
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
			Help:    "Master name used in SENTINEL commands.",
		},
	}
}

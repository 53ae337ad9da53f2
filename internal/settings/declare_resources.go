package settings

import (
	"math"
	"strconv"

	"redoubt/server"
)

func (n *Node) storageSettings() []Setting {
	return []Setting{
		{
			Name:     "appendfsync",
			Value:    oneOf(new(string), "always", "everysec"),
			Default:  "always",
			InConfig: clusterWide,
			Help:     "When writes are synced: always (before the reply) or everysec.",
			More:     "See [the guarantees](GUARANTEES.md#appendfsync).",
		},
		{
			Name:        "snapshot-log-bytes",
			Value:       size(&n.Config.SnapshotLogBytes, positive),
			Otherwise:   "64mb, and up to 256mb within a second of the last snapshot",
			Placeholder: "SIZE",
			Help:        "Make a snapshot and truncate the log after it has grown by this much.",
			More: "Each node lowers the threshold by up to a quarter, so that the nodes do not all take snapshots" +
				" at once.",
		},
		{
			Name:    "min-free-disk",
			Value:   size(&n.Config.MinFreeDisk, zeroIsNone),
			Default: "256mb",
			Help:    "Disk space to keep free. With less, the node refuses writes that make the data grow.",
			More:    "See [full disks](#full-disks).",
		},
		{
			Name:  "accept-loss",
			Value: yesNo(&n.Config.AcceptLoss),
			Help: "Start a single node although its log has lost acknowledged writes. Those writes are then lost " +
				"permanently.",
			More: "See [when a node refuses to start](CLUSTER.md#when-a-node-refuses-to-start). With `appendfsync" +
				" everysec`, it also lets a node [vote after a power failure](GUARANTEES.md#appendfsync).",
		},
	}
}

func (n *Node) memorySettings() []Setting {
	return []Setting{
		{
			Name:        "cache-bytes",
			Value:       size(&n.Config.CacheBytes, positive),
			Otherwise:   "a sixteenth of the memory that the process may use",
			Placeholder: "SIZE",
			Help:        "Memory for hot keys and for blocks of the storage engine together.",
			More:        "The other caches and buffers scale with it.",
		},
		{
			Name:     "maxmemory",
			Value:    size(new(int64)),
			Default:  "0",
			InConfig: clusterWide,
			Help:     "Size of the data above which keys are evicted or writes are refused; 0 means no limit.",
			More:     "See [maxmemory](#maxmemory).",
		},
		{
			Name:     "maxmemory-policy",
			Value:    oneOf(new(string), server.EvictionPolicies...).lenient(),
			Default:  "noeviction",
			InConfig: clusterWide,
			Help:     "Which keys are evicted: allkeys-lru, volatile-ttl... or noeviction.",
		},
		{
			Name:     "maxmemory-samples",
			Value:    number(new(int64), between(1, math.MaxInt32)),
			Default:  "5",
			InConfig: clusterWide,
			Help:     "Number of keys sampled for each eviction.",
		},
		{
			Name:     "lfu-log-factor",
			Value:    number(new(int64), between(0, math.MaxInt32)),
			Default:  "10",
			InConfig: clusterWide,
			Help:     "How slowly the counters of the lfu policies grow.",
		},
		{
			Name:     "lfu-decay-time",
			Value:    number(new(int64), between(0, math.MaxInt32)),
			Default:  "1",
			InConfig: clusterWide,
			Help:     "Minutes after which an lfu counter is decremented; 0 means never.",
		},
		{
			Name:        "maxmemory-clients",
			Value:       size(&n.Server.MaxMemoryClients, positive),
			Otherwise:   "a quarter of the memory that the process may use",
			Placeholder: "SIZE",
			Help:        "Memory for the connections, requests and replies of all clients together.",
			More:        "See [memory of clients](#memory-of-clients).",
		},
	}
}

func databaseSettings() (all []Setting) {
	const databases = 16
	policies := append([]string{"inherit"}, server.EvictionPolicies...)
	for db := range databases {
		maxMemory := "db" + strconv.Itoa(db) + "-maxmemory"
		all = append(all, Setting{
			Name:     maxMemory,
			Value:    size(new(int64)),
			Default:  "0",
			InConfig: clusterWide,
			Unlisted: db > 0,
			Help:     "Like --maxmemory, but for database 0 alone. The same exists for db1 to db15.",
			More:     "See [limits of databases](#limits-of-databases).",
		}, Setting{
			Name:     maxMemory + "-policy",
			Value:    oneOf(new(string), policies...).lenient(),
			Default:  "inherit",
			InConfig: clusterWide,
			Unlisted: db > 0,
			Help:     "Replaces --maxmemory-policy for database 0. The same exists for db1 to db15.",
		})
	}
	return all
}

func (n *Node) processorsSettings() []Setting {
	return []Setting{
		{
			Name:    "scheduling",
			Value:   yesNo(&n.Scheduling),
			Default: "yes",
			Help:    "Adapt Go's scheduler to slow disks and to other programs on this machine.",
		},
	}
}

func (n *Node) loggingSettings() []Setting {
	return []Setting{
		{
			Name:    "log-level",
			Value:   oneOf(&n.LogLevel, "debug", "info", "warn", "error"),
			Default: "info",
			Help:    "debug, info, warn or error.",
			More:    "`CONFIG SET loglevel` changes it.",
		},
		{
			Name:    "log-format",
			Value:   oneOf(&n.LogFormat, "console", "json"),
			Default: "console",
			Help:    "console or json.",
		},
	}
}

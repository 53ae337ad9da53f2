package settings

func (n *Node) storageSettings() []Setting {
	return []Setting{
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
			Name:        "maxmemory-clients",
			Value:       size(&n.Server.MaxMemoryClients, positive),
			Otherwise:   "a quarter of the memory that the process may use",
			Placeholder: "SIZE",
			Help:        "Memory for the connections, requests and replies of all clients together.",
			More:        "See [memory of clients](#memory-of-clients).",
		},
	}
}

func (n *Node) cpuSettings() []Setting {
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

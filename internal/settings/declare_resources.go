package settings

func (n *Node) storageSettings() []Setting {
	return []Setting{
		{
			Name:        "snapshot-log-bytes",
			Value:       size(&n.Config.SnapshotLogBytes, positive),
			Otherwise:   "64mb, and up to 256mb within a second of the last snapshot; less with little disk or memory",
			Placeholder: "SIZE",
			Help:        "Log growth that triggers a snapshot and log truncation.",
			More:        "Each node lowers it by up to a quarter, to stagger snapshots.",
		},
		{
			Name:        "min-free-disk",
			Value:       size(&n.Config.MinFreeDisk, zeroIsNone),
			Otherwise:   "256mb, and at most a quarter of the volume",
			Placeholder: "SIZE",
			Help:        "Disk space to keep free. Below this, writes that grow the data set are rejected.",
			More:        "See [full disks](#full-disks).",
		},
		{
			Name:        "volume-size",
			Value:       size(&n.volumeSize, positive),
			Otherwise:   "the size that the file system reports",
			Placeholder: "SIZE",
			Help:        "Disk space that the data directory may use, including --min-free-disk. Set it under a quota.",
			More:        "See [quotas](#quotas).",
		},
		{
			Name:  "accept-loss",
			Value: yesNo(&n.Config.AcceptLoss),
			Help:  "Start a single node even if its log is missing acknowledged writes, losing them permanently.",
			More: "See [startup failures](../guides/repair-a-damaged-node.md). With `appendfsync everysec`, it " +
				"also lets a node [vote after a power failure](../concepts/guarantees.md#appendfsync).",
		},
	}
}

func (n *Node) memorySettings() []Setting {
	return []Setting{
		{
			Name:        "cache-bytes",
			Value:       size(&n.Config.CacheBytes, positive),
			Otherwise:   "1/16 of available memory",
			Placeholder: "SIZE",
			Help:        "Combined size of the hot key cache and the block cache.",
			More:        "The other caches and buffers scale with it.",
		},
		{
			Name:        "maxmemory-clients",
			Value:       size(&n.Server.MaxMemoryClients, positive),
			Otherwise:   "1/4 of available memory",
			Placeholder: "SIZE",
			Help:        "Memory budget for all client connections, requests and replies.",
			More:        "See [client memory](#client-memory).",
		},
	}
}

func (n *Node) cpuSettings() []Setting {
	return []Setting{
		{
			Name:    "scheduling",
			Value:   yesNo(&n.Scheduling),
			Default: "yes",
			Help:    "Tune the Go scheduler for slow disks and few cores.",
		},
	}
}

func (n *Node) loggingSettings() []Setting {
	return []Setting{
		{
			Name:    "log-level",
			Value:   oneOf(&n.LogLevel, "debug", "info", "warn", "error"),
			Default: "info",
			Help:    "Log level: debug, info, warn or error.",
			More:    "`CONFIG SET loglevel` changes it.",
		},
		{
			Name:    "log-format",
			Value:   oneOf(&n.LogFormat, "console", "json"),
			Default: "console",
			Help:    "Log format: console or json.",
		},
	}
}

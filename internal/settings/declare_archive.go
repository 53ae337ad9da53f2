package settings

func (n *Node) archiveSettings() []Setting {
	return []Setting{
		{
			Name:        "archive",
			Value:       text(&n.Config.Archive),
			Otherwise:   "no archive",
			Placeholder: "LOCATION",
			Help:        "Continuously archive the log and base backups to s3://bucket/prefix or to a directory.",
			More:        "See [the archive](ARCHIVE.md).",
		},
		{
			Name:    "archive-keep",
			Value:   retention(&n.Config.ArchiveKeep, zeroIsNone),
			Default: "7d",
			Help:    "For how long every moment stays restorable, such as 36h or 30d; 0 means forever.",
		},
		{
			Name:    "archive-max-bytes",
			Value:   size(&n.Config.ArchiveMaxBytes),
			Default: "0",
			Help:    "The archive gives up its oldest moments to stay below this size; 0 means no limit.",
			More:    "See [its size](ARCHIVE.md#size).",
		},
		{
			Name:    "archive-log-bytes",
			Value:   size(&n.Config.ArchiveLogBytes, positive),
			Default: "1gb",
			Help:    "How much of the log is kept while the archive is down. Beyond that, the archive gets a gap.",
		},
		{
			Name:        "archive-recipient",
			Value:       list(&n.Config.ArchiveRecipients),
			Otherwise:   "no encryption",
			Placeholder: "KEY",
			Help:        "Encrypt the archive to these public keys of age: age1...,...",
		},
		{
			Name:  "archive-new-line",
			Value: yesNo(&n.Config.ArchiveNewLine),
			Help: "Let a restored cluster begin its own line of history in the archive of its parent, or any " +
				"cluster begin again in an emptied directory. Needed once, on one node.",
		},
		{
			Name:        "restore-to",
			Value:       text(&n.restoreTo),
			Placeholder: "MOMENT",
			Help: "If all founders are empty, restore the last state of --archive at or before this moment, such " +
				"as 2026-12-24T18:00:00Z. It may stay set.",
			More: "The moment needs a date and a zone.",
		},
		{
			Name:        "overwrite-to",
			Value:       text(&n.overwriteTo),
			Placeholder: "MOMENT",
			Help: "Like --restore-to, but also on nodes with data: once all were restarted with this moment, they " +
				"set their data aside. It may stay set.",
			More: "See [restoring over data](ARCHIVE.md#restoring-over-data).",
		},
		{
			Name:  "restore-over",
			Value: yesNo(&n.Config.RestoreOver),
			Help:  "Deprecated: use --overwrite-to. While this is set, every new --restore-to overwrites data.",
		},
		{
			Name:        "restore-without",
			Value:       list(&n.Config.RestoreWithout),
			Placeholder: "FROM/TO",
			Help: "Let a restore give up these writes, which a node has and the archive lacks. The waiting nodes " +
				"print the value. It may stay set.",
			More: "See [writes that the archive lacks](ARCHIVE.md#writes-that-the-archive-lacks).",
		},
		{
			Name:        "restore-identity",
			Value:       list(&n.restoreKeyFiles),
			Placeholder: "FILE",
			Help:        "Files with private keys of age, for a restore from an encrypted archive.",
		},
		{
			Name:    "s3-endpoint",
			Value:   text(&n.Config.S3Endpoint),
			Default: "https://s3.amazonaws.com",
			AlsoEnv: []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"},
			Help:    "URL of the S3-compatible storage.",
		},
		{
			Name:        "s3-region",
			Value:       text(&n.Config.S3Region),
			Otherwise:   "the region that the service reports, or else AWS_REGION",
			Placeholder: "NAME",
			Help:        "Region of the bucket.",
		},
	}
}

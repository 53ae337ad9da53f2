package settings

const byToken = "delete it; only for a new recovery, run `redoubt recover --plan`, and pass its token as --recovery"

func (n *Node) archiveSettings() []Setting {
	return []Setting{
		{
			Name:        "archive",
			Value:       path(&n.Config.Archive).asText(),
			Otherwise:   "no archive",
			Placeholder: "LOCATION",
			Help:        "Continuously archive the log and base snapshots to s3://bucket/prefix or a directory.",
			More:        "See [the archive](../concepts/archive.md).",
		},
		{
			Name:    "archive-keep",
			Value:   retention(&n.Config.ArchiveKeep, zeroIsNone),
			Default: "7d",
			Help:    "Retention period for point-in-time restores, such as 36h or 30d; 0 means forever.",
		},
		{
			Name:    "archive-max-bytes",
			Value:   size(&n.Config.ArchiveMaxBytes),
			Default: "0",
			Help:    "Archive size limit, enforced by pruning the oldest history; 0 means no limit.",
			More:    "See [archive size](../guides/size-the-archive.md).",
		},
		{
			Name:    "archive-log-bytes",
			Value:   size(&n.Config.ArchiveLogBytes, positive),
			Default: "1gb",
			Help:    "Log to retain while the archive is unavailable. Exceeding it leaves a gap in the archive.",
		},
		{
			Name:        "archive-recipient",
			Value:       list(&n.Config.ArchiveRecipients),
			Otherwise:   "no encryption",
			Placeholder: "KEY",
			Help:        "Encrypt the archive to these age public keys.",
		},
		{
			Name:  "archive-new-line",
			Value: yesNo(&n.Config.ArchiveNewLine),
			Help: "Start a new timeline, either for a restored cluster in its parent's archive or for any cluster in " +
				"an emptied directory. Needed once, on one node.",
		},
		{
			Name:        "recovery",
			Value:       text(&n.Config.Recovery),
			Placeholder: "TOKEN",
			Help:        "Carry out a choice from \"redoubt recover --plan\". Safe to leave set.",
			More:        "See [recover a cluster](../guides/recover-a-cluster.md).",
		},
		removed("restore-to", Text, byToken),
		removed("overwrite-to", Text, byToken),
		removed("restore-over", Switch, byToken),
		removed("restore-without", Text, byToken),
		{
			Name:        "restore-identity",
			Value:       list(&n.restoreKeyFiles),
			Placeholder: "FILE",
			Help:        "Files of age private keys, for restoring an encrypted archive or backup.",
		},
		{
			Name:    "s3-endpoint",
			Value:   text(&n.Config.S3Endpoint),
			Default: "https://s3.amazonaws.com",
			AlsoEnv: []string{"AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"},
			Help:    "URL of the S3-compatible object store.",
		},
		{
			Name:        "s3-region",
			Value:       text(&n.Config.S3Region),
			Otherwise:   "the region that the service reports, or else AWS_REGION",
			Placeholder: "NAME",
			Help:        "Bucket region.",
		},
	}
}

package settings

import "redoubt/internal/settings/dynamic"

func (n *Node) usersSettings() []Setting {
	return []Setting{
		flagFor(dynamic.RequirePass, text(&n.Server.RequirePass)).shownAs("PASSWORD", ""),
		{
			Name:  "reset-password",
			Value: yesNo(&n.Server.ResetPassword),
			Help:  "At startup, enable the default user and replace its passwords with --requirepass.",
			More:  "See [resetting the password](../guides/set-a-password.md#reset-a-lost-password).",
		},
		{
			Name:        "aclfile",
			Value:       path(&n.Server.ACLFile),
			Placeholder: "FILE",
			InConfig:    immutable,
			Help:        "File of users, also for ACL LOAD and ACL SAVE. Edits apply once all nodes have restarted.",
			More:        "Each node has its own.",
		},
		flagFor(dynamic.ProtectedMode.Setting, negated(&n.Server.Unprotected)),
		{
			Name:        "join-user",
			Value:       text(&n.JoinLogin.User),
			Otherwise:   "the default user",
			Placeholder: "NAME",
			Help:        "User name for --join and --shard-of.",
			More:        "It must be allowed to run `RAFT JOIN`.",
		},
		{
			Name:        "join-password",
			Value:       text(&n.JoinLogin.Password),
			Placeholder: "PASSWORD",
			Help: "Password for --join-user. Use REDOUBT_JOIN_PASSWORD or --join-password-file to keep it out of the " +
				"process list.",
			More: "Without it or a cluster secret, initial members and `--self-heal` nodes use `--requirepass`.",
		},
		{
			Name:        "join-password-file",
			Value:       path(&n.JoinLogin.PasswordFile),
			Placeholder: "FILE",
			Help:        "File whose first line is the password for --join-user.",
		},
		flagFor(dynamic.MasterUser.Setting, text(&n.Server.MasterUser)).shownAs("NAME", "the default user"),
		flagFor(dynamic.MasterAuth.Setting, text(&n.Server.MasterAuth)).shownAs("PASSWORD", ""),
	}
}

func (n *Node) tlsSettings() []Setting {
	return []Setting{
		{
			Name:        "tls-listen",
			Value:       text(&n.Server.TLS.Listen),
			Placeholder: "HOST:PORT",
			Help:        "Address to listen on for TLS clients.",
			More:        "See [TLS for clients](../guides/enable-tls.md).",
		},
		{
			Name:        "tls-advertise",
			Value:       text(&n.Server.TLS.Advertise),
			Otherwise:   "--advertise if --listen is empty, or else --tls-listen",
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help:        "Address advertised to TLS clients.",
		},
		{
			Name:        "tls-cert-file",
			Value:       path(&n.Server.TLS.Files.Cert),
			Placeholder: "FILE",
			InConfig:    fixed,
			Help:        "Server certificate presented to clients (PEM).",
			More:        "All certificate, key and secret files are reloaded when they change.",
		},
		{
			Name:        "tls-key-file",
			Value:       path(&n.Server.TLS.Files.Key),
			Placeholder: "FILE",
			InConfig:    fixed,
			Help:        "Private key for --tls-cert-file (PEM).",
		},
		{
			Name:        "tls-ca-cert-file",
			Value:       path(&n.Server.TLS.Files.CA),
			Placeholder: "FILE",
			InConfig:    fixed,
			Help:        "CA certificates for verifying clients (PEM).",
		},
		{
			Name:     "tls-auth-clients",
			Value:    oneOf(&n.Server.TLS.Auth, "yes", "no", "optional"),
			Default:  "yes",
			InConfig: fixed,
			Help:     "Whether clients must present a certificate: yes, no or optional.",
		},
		{
			Name:  "tls-cluster",
			Value: yesNo(&n.TLSCluster),
			Help:  "Use TLS for MIGRATE, with --tls-cert-file.",
		},
		flagFor(dynamic.TLSReplication.Setting, yesNo(&n.Server.TLS.Replication)),
		{
			Name:  "http-tls",
			Value: yesNo(&n.HTTPTLS),
			Help:  "Use TLS for HTTP, with --tls-cert-file and --tls-key-file.",
		},
		flagFor(dynamic.PeerTLS, oneOf(&n.PeerTLS, dynamic.PeerTLS.Choices...)),
		{
			Name:        "peer-tls-cert-file",
			Value:       path(&n.peerFiles.Cert),
			Placeholder: "FILE",
			Help:        "Certificate presented to other nodes (PEM).",
		},
		{
			Name:        "peer-tls-key-file",
			Value:       path(&n.peerFiles.Key),
			Placeholder: "FILE",
			Help:        "Private key for --peer-tls-cert-file (PEM).",
		},
		{
			Name:        "peer-tls-ca-cert-file",
			Value:       path(&n.peerFiles.CA),
			Placeholder: "FILE",
			Help:        "CA certificate for verifying nodes (PEM). This CA must sign nothing else.",
		},
		{
			Name:        "cluster-secret-file",
			Value:       path(&n.ClusterSecretFile),
			Placeholder: "FILE",
			Help:        "File of cluster secrets, one per line. A node uses the first, and accepts all.",
			More: "Alternatively, set `REDOUBT_CLUSTER_SECRET`. " +
				"See [the Raft port](../concepts/security.md#the-raft-port).",
		},
		{
			Name:        "auto-secret-file",
			Value:       path(&n.autoSecretFile),
			Placeholder: "FILE",
			PerNode:     true,
			Help: "Cluster secret file that all nodes share, and that is generated if it is missing. Only used " +
				"without another secret.",
			More: "The Compose file sets it.",
		},
		{
			Name:  "secret-rollover",
			Value: yesNo(&n.Config.SecretRollover),
			Help: "Keep the previous cluster secret in --data-dir until all nodes have the new one, so that it can " +
				"be rotated in one step.",
			More: "See [changing the secret](../guides/set-the-cluster-secret.md).",
		},
		{
			Name:  "tls",
			Value: yesNo(&n.clientTLS.Enabled),
			Help:  "Connect to nodes over TLS for --join, --shard-of and subcommands such as status.",
			More:  "The next five flags require it.",
		},
		{
			Name:        "cacert",
			Value:       path(&n.clientTLS.CACert),
			Otherwise:   "--tls-ca-cert-file, or the system roots",
			Placeholder: "FILE",
			Help:        "CA certificates for verifying the server (PEM).",
		},
		{
			Name:        "cert",
			Value:       path(&n.clientTLS.Cert),
			Otherwise:   "--tls-cert-file",
			Placeholder: "FILE",
			Help:        "Client certificate (PEM).",
		},
		{
			Name:        "key",
			Value:       path(&n.clientTLS.Key),
			Otherwise:   "--tls-key-file",
			Placeholder: "FILE",
			Help:        "Private key for --cert (PEM).",
		},
		{
			Name:        "sni",
			Value:       text(&n.clientTLS.SNI),
			Otherwise:   "the host being dialled",
			Placeholder: "NAME",
			Help:        "Expected name in the server certificate.",
		},
		{
			Name:  "insecure",
			Value: yesNo(&n.clientTLS.Insecure),
			Help:  "Skip server certificate verification.",
		},
	}
}

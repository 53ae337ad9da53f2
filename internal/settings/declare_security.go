package settings

import "redoubt/internal/settings/dynamic"

func (n *Node) usersSettings() []Setting {
	return []Setting{
		flagFor(dynamic.RequirePass, text(&n.Server.RequirePass)).shownAs("PASSWORD", ""),
		{
			Name:  "reset-password",
			Value: yesNo(&n.Server.ResetPassword),
			Help: "At the start, make --requirepass the only password of the default user of the cluster, and " +
				"turn that user on.",
			More: "See [resetting the password](SECURITY.md#resetting-the-password).",
		},
		{
			Name:        "aclfile",
			Value:       path(&n.Server.ACLFile),
			Placeholder: "FILE",
			InConfig:    immutable,
			Help:        "File for ACL LOAD and ACL SAVE. A cluster without users loads its initial users from it.",
			More:        "Each node has its own.",
		},
		flagFor(dynamic.ProtectedMode.Setting, negated(&n.Server.Unprotected)),
		{
			Name:        "join-user",
			Value:       text(&n.JoinLogin.User),
			Otherwise:   "the default user",
			Placeholder: "NAME",
			Help:        "User to log in as at --join and --shard-of.",
			More:        "The user needs permission to call `RAFT JOIN`.",
		},
		{
			Name:        "join-password",
			Value:       text(&n.JoinLogin.Password),
			Placeholder: "PASSWORD",
			Help: "Password of --join-user; REDOUBT_JOIN_PASSWORD or --join-password-file hide it from other " +
				"users of this machine.",
			More: "Without it and without a cluster secret, founders and nodes with `--self-heal` use " +
				"`--requirepass`.",
		},
		{
			Name:        "join-password-file",
			Value:       path(&n.JoinLogin.PasswordFile),
			Placeholder: "FILE",
			Help:        "File with the password of --join-user in its first line.",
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
			Help:        "Address for clients that use TLS. With an empty --listen, this is the only client address.",
			More:        "See [TLS for clients](SECURITY.md#tls-for-clients).",
		},
		{
			Name:        "tls-advertise",
			Value:       text(&n.Server.TLS.Advertise),
			Otherwise:   "--advertise if --listen is empty, or else --tls-listen",
			Placeholder: "HOST:PORT",
			PerNode:     true,
			Help:        "Address advertised to clients that use TLS.",
		},
		{
			Name:        "tls-cert-file",
			Value:       path(&n.Server.TLS.Files.Cert),
			Placeholder: "FILE",
			InConfig:    fixed,
			Help:        "Certificate for clients, PEM.",
			More:        "All certificate, key and secret files are reloaded when they change.",
		},
		{
			Name:        "tls-key-file",
			Value:       path(&n.Server.TLS.Files.Key),
			Placeholder: "FILE",
			InConfig:    fixed,
			Help:        "Private key of --tls-cert-file, PEM.",
		},
		{
			Name:        "tls-ca-cert-file",
			Value:       path(&n.Server.TLS.Files.CA),
			Placeholder: "FILE",
			InConfig:    fixed,
			Help:        "CA certificates that sign the certificates of clients, PEM.",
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
			Help:  "MIGRATE uses TLS, with the certificate for clients.",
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
			Help:        "Certificate of this node for the other nodes, PEM.",
		},
		{
			Name:        "peer-tls-key-file",
			Value:       path(&n.peerFiles.Key),
			Placeholder: "FILE",
			Help:        "Private key of --peer-tls-cert-file, PEM.",
		},
		{
			Name:        "peer-tls-ca-cert-file",
			Value:       path(&n.peerFiles.CA),
			Placeholder: "FILE",
			Help:        "CA certificate that signs the certificates of all nodes, and nothing else, PEM.",
		},
		{
			Name:        "cluster-secret-file",
			Value:       path(&n.ClusterSecretFile),
			Placeholder: "FILE",
			Help: "File with the secrets of the cluster, one per line. A node authenticates itself with the first" +
				" secret, and accepts any of them.",
			More: "Alternatively, put the secret into `REDOUBT_CLUSTER_SECRET`.",
		},
		{
			Name:  "secret-rollover",
			Value: yesNo(&n.Config.SecretRollover),
			Help: "Let the cluster secret change in one step: keep the former secret, in --data-dir, until all " +
				"nodes have the new one.",
			More: "See [changing the secret](SECURITY.md#changing-the-secret).",
		},
		{
			Name:  "tls",
			Value: yesNo(&n.clientTLS.Enabled),
			Help:  "Connect to nodes with TLS: for --join, --shard-of, and commands such as status.",
			More:  "The settings below apply only with it.",
		},
		{
			Name:        "cacert",
			Value:       path(&n.clientTLS.CACert),
			Otherwise:   "--tls-ca-cert-file, or those of the system",
			Placeholder: "FILE",
			Help:        "CA certificates that sign the nodes' certificates, PEM.",
		},
		{
			Name:        "cert",
			Value:       path(&n.clientTLS.Cert),
			Otherwise:   "--tls-cert-file",
			Placeholder: "FILE",
			Help:        "Certificate to present, PEM.",
		},
		{
			Name:        "key",
			Value:       path(&n.clientTLS.Key),
			Otherwise:   "--tls-key-file",
			Placeholder: "FILE",
			Help:        "Private key of --cert, PEM.",
		},
		{
			Name:        "sni",
			Value:       text(&n.clientTLS.SNI),
			Otherwise:   "the host of the address",
			Placeholder: "NAME",
			Help:        "Name that the nodes' certificates must have.",
		},
		{
			Name:  "insecure",
			Value: yesNo(&n.clientTLS.Insecure),
			Help:  "Do not check the nodes' certificates.",
		},
	}
}

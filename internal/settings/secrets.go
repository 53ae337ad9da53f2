package settings

import (
	"crypto/rand"
	"fmt"

	"go.uber.org/zap"

	"redoubt/wire"
)

// secretVariable is the environment variable that holds the secret itself, in place of a file.
const secretVariable = "REDOUBT_CLUSTER_SECRET"

// PeerCerts returns the certificates for TLS between nodes, or nil if it is off. log may be nil.
func (n *Node) PeerCerts(log *zap.Logger) (*wire.Certs, error) {
	if n.PeerTLS == "off" {
		return nil, nil
	}
	files := n.peerFiles
	if files.Cert == "" || files.Key == "" || files.CA == "" {
		return nil, fmt.Errorf(
			"--peer-tls %s needs --peer-tls-cert-file, --peer-tls-key-file and --peer-tls-ca-cert-file", n.PeerTLS)
	}
	certs, err := wire.LoadCerts(files, log)
	if err != nil {
		return nil, fmt.Errorf("--peer-tls: %w", err)
	}
	return certs, nil
}

// Secrets returns the cluster secrets, or nil if there are none. log may be nil.
func (n *Node) Secrets(log *zap.Logger) (*wire.Secrets, error) {
	secret, _ := n.Env.LookupEnv(secretVariable)
	switch {
	case n.ClusterSecretFile != "" && secret != "":
		return nil, fmt.Errorf("--cluster-secret-file and %s exclude each other", secretVariable)
	case n.ClusterSecretFile != "":
		return wire.LoadSecrets(n.ClusterSecretFile, log)
	case secret != "":
		return wire.ParseSecrets(secret)
	case n.Redis != nil: // whoever shares the loopback interface could otherwise bypass the password by the Raft port
		return wire.ParseSecrets(rand.Text() + rand.Text())
	}
	return nil, nil
}

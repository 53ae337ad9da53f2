package settings

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"go.uber.org/zap"

	"redoubt/internal/storage/atomicfile"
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

// Secrets returns the cluster secrets for a tool, or nil if there are none. log may be nil.
func (n *Node) Secrets(log *zap.Logger) (*wire.Secrets, error) {
	secrets, err := n.NodeSecrets(log)
	if !secrets.HasSecret() {
		return nil, err
	}
	return secrets, err
}

// NodeSecrets returns the cluster secrets, which may consist of "none", or nil if no setting states any.
func (n *Node) NodeSecrets(log *zap.Logger) (*wire.Secrets, error) {
	secret, _ := n.Env.LookupEnv(secretVariable)
	switch {
	case n.ClusterSecretFile != "" && secret != "" && secret != "none": // the chart may have set none
		return nil, fmt.Errorf("--cluster-secret-file and %s exclude each other", secretVariable)
	case n.ClusterSecretFile != "":
		return wire.LoadSecrets(n.ClusterSecretFile, log)
	case secret != "":
		return wire.ParseSecrets(secret)
	case n.autoSecretFile != "":
		return loadOrGenerate(n.autoSecretFile, log)
	case n.Redis != nil: // whoever shares the loopback interface could otherwise bypass the password by the Raft port
		return wire.ParseSecrets(newSecret())
	}
	return nil, nil
}

func newSecret() string { return rand.Text() + rand.Text() }

// loadOrGenerate loads a secret file, which it first creates if it is missing. Of several nodes that start together,
// one creates it and all read the same.
func loadOrGenerate(file string, log *zap.Logger) (*wire.Secrets, error) {
	if !exists(file) {
		err := atomicfile.Create(file, 0o600, strings.NewReader(newSecret()+"\n"))
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("--auto-secret-file: %w; make the directory writable, or set %s",
				err, secretVariable)
		}
	}
	return wire.LoadSecrets(file, log)
}

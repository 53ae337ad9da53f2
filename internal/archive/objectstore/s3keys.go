package objectstore

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

// keyChain takes the access keys from the first source that has any. Without keys, requests are anonymous, which some
// stores allow. Unlike the chain of the MinIO client, keyChain remembers why the sources have failed.
//
// credentials.Credentials serializes the calls of a provider.
type keyChain struct {
	client  *http.Client // for credential services, whose requests must bypass the adapter
	file    credentials.FileAWSCredentials
	role    credentials.IAM
	current credentials.Provider   // nil: there are no keys
	lack    atomic.Pointer[string] // why there are no keys
}

// RetrieveWithCredContext implements credentials.Provider.
func (k *keyChain) RetrieveWithCredContext(caller *credentials.CredContext) (credentials.Value, error) {
	own := *caller
	own.Client = k.client
	k.current = nil
	lack := "AWS_ACCESS_KEY_ID is not set"
	for _, source := range []credentials.Provider{&credentials.EnvAWS{}, &credentials.EnvMinio{}, &k.file, &k.role} {
		if source == &k.role {
			k.lack.CompareAndSwap(nil, new(fmt.Sprintf("%s; %s has not answered", lack, roleSource())))
		}
		keys, err := source.RetrieveWithCredContext(&own)
		switch {
		case keys.AccessKeyID != "" || keys.SecretAccessKey != "":
			k.current = source
			k.lack.Store(nil)
			if keys.SignerType.IsAnonymous() {
				k.lack.Store(new("only one of the access key and the secret key is set"))
			}
			return keys, nil
		case err != nil && source == &k.role:
			lack += fmt.Sprintf("; %s: %v", roleSource(), err)
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			lack += "; the credentials file: " + describeFileError(err)
		}
	}
	k.lack.Store(&lack)
	return credentials.Value{SignerType: credentials.SignatureAnonymous}, nil
}

// Retrieve implements credentials.Provider.
func (k *keyChain) Retrieve() (credentials.Value, error) {
	return k.RetrieveWithCredContext(&credentials.CredContext{})
}

// IsExpired implements credentials.Provider.
func (k *keyChain) IsExpired() bool { return k.current == nil || k.current.IsExpired() }

// roleSource names the service that credentials.IAM asks.
func roleSource() string {
	for _, variable := range []string{
		"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI",
	} {
		if os.Getenv(variable) != "" {
			return "the role of " + variable
		}
	}
	return "the role of the instance"
}

// describeFileError formats err without the line that a syntax error quotes, which may contain a key.
func describeFileError(err error) string {
	if errors.As(err, new(*fs.PathError)) {
		return err.Error()
	}
	reason, _, _ := strings.Cut(err.Error(), ":")
	return reason
}

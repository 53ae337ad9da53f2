package objectstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sso"
	"github.com/aws/aws-sdk-go-v2/service/ssooidc"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"
	"github.com/minio/minio-go/v7/pkg/credentials"
)

const defaultRegion = "us-east-1"

// findKeys takes the access keys from the variables of AWS or MinIO, or else from the AWS SDK: a profile, or the role
// of the pod, container or instance.
func findKeys(ctx context.Context) (aws.Credentials, error) {
	for _, variables := range []credentials.Provider{&credentials.EnvAWS{}, &credentials.EnvMinio{}} {
		switch set, _ := variables.RetrieveWithCredContext(nil); { // neither can fail
		case !set.SignerType.IsAnonymous():
			return aws.Credentials{
				AccessKeyID:     set.AccessKeyID,
				SecretAccessKey: set.SecretAccessKey,
				SessionToken:    set.SessionToken,
			}, nil
		case set.AccessKeyID != "" || set.SecretAccessKey != "":
			return aws.Credentials{}, errors.New("only one of the access key and the secret key is set")
		}
	}
	keys, err := askSDK(ctx)
	if err != nil {
		// The SDK quotes the output of a credential_process that it cannot parse, which may contain a key.
		reason, _, _ := strings.Cut(err.Error(), " of process output")
		return keys, errors.New("AWS_ACCESS_KEY_ID is not set; " + reason)
	}
	return keys, nil
}

func askSDK(ctx context.Context) (aws.Credentials, error) {
	cfg, err := loadConfig(ctx)
	profile := profileOf(cfg)
	usesSSO := profile.SSORoleName != ""
	if profile.Credentials.HasKeys() || profile.RoleARN != "" || profile.CredentialProcess != "" || usesSSO {
		// The SDK prefers the role of a pod, unless it is given the name of the profile.
		cfg, err = loadConfig(ctx, config.WithSharedConfigProfile(profile.Profile))
	}
	if err != nil {
		return aws.Credentials{}, err
	}
	keys, err := cfg.Credentials.Retrieve(ctx)
	if err != nil && usesSSO {
		err = fmt.Errorf("%w: try `aws sso login`", err)
	}
	return keys, err
}

// profileOf returns the profile that the SDK has read, or an empty one.
func profileOf(cfg aws.Config) config.SharedConfig {
	for _, source := range cfg.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			return profile
		}
	}
	return config.SharedConfig{}
}

// ownRegion returns the region that this process is configured for. The bucket may be in another.
func ownRegion(ctx context.Context) string {
	cfg, _ := loadConfig(ctx) // keys from the environment work in spite of a broken profile
	return cmp.Or(cfg.Region, os.Getenv("AWS_REGION"), defaultRegion)
}

// loadConfig reads the variables and files of AWS.
func loadConfig(ctx context.Context, more ...func(*config.LoadOptions) error) (aws.Config, error) {
	return config.LoadDefaultConfig(ctx, append(more,
		config.WithDefaultRegion(defaultRegion),
		config.WithHTTPClient(awshttp.NewBuildableClient().WithTimeout(requestTimeout)),
		config.WithLogger(logging.Nop{}),
		config.WithServiceOptions(avoidStoreEndpoint),
		// keyCache needs the true time of expiry.
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = 0 }),
	)...)
}

// avoidStoreEndpoint keeps the tokens for a credential service from going to AWS_ENDPOINT_URL, which names the store.
func avoidStoreEndpoint(service string, options any) {
	ownVariable := "AWS_ENDPOINT_URL_" + strings.ReplaceAll(service, " ", "_")
	if os.Getenv("AWS_ENDPOINT_URL") == "" || os.Getenv(ownVariable) != "" {
		return
	}
	switch o := options.(type) {
	case *sts.Options:
		o.BaseEndpoint = nil
	case *sso.Options:
		o.BaseEndpoint = nil
	case *ssooidc.Options:
		o.BaseEndpoint = nil
	}
}

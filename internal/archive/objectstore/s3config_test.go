package objectstore

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"redoubt/internal/archive/s3model"
)

// roleService answers as STS, as the agent of a container and as the metadata service of an instance. The ID of each
// key that it grants names the source.
type roleService struct{ refuses atomic.Bool }

func (s *roleService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const expiry = "2100-01-01T00:00:00Z"
	switch action := r.FormValue("Action"); {
	case s.refuses.Load():
		w.WriteHeader(http.StatusTeapot)
	case action != "":
		fmt.Fprintf(w, `<%[1]sResponse><%[1]sResult><Credentials><AccessKeyId>%[1]s</AccessKeyId>
			<SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken><Expiration>%s</Expiration>
			</Credentials></%[1]sResult></%[1]sResponse>`, action, expiry)
	case r.Method == http.MethodPut || strings.HasSuffix(r.URL.Path, "credentials/"):
		w.Header().Set("X-Aws-Ec2-Metadata-Token-Ttl-Seconds", "60")
		fmt.Fprint(w, "instance")
	default:
		fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": %q, "SecretAccessKey": "s", "Token": "t", "Expiration": %q}`,
			filepath.Base(r.URL.Path), expiry)
	}
}

// startRoleService makes a mock the only credential service, and sets a config file and more variables. In their
// values, $MOCK is the mock's URL and $TOKEN the path of a token.
func startRoleService(t *testing.T, file, variables string) *roleService {
	clearAWS(t)
	service := &roleService{}
	mock := httptest.NewServer(service)
	t.Cleanup(mock.Close)
	for _, name := range []string{
		"AWS_EC2_METADATA_SERVICE_ENDPOINT", "AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL_SSO", "AWS_ENDPOINT_URL_SSO_OIDC",
	} {
		t.Setenv(name, mock.URL)
	}
	t.Setenv("AWS_EC2_METADATA_DISABLED", "")
	token := filepath.Join(t.TempDir(), "token")
	for path, content := range map[string]string{os.Getenv("AWS_CONFIG_FILE"): file, token: "token"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for variable := range strings.FieldsSeq(strings.NewReplacer("$MOCK", mock.URL, "$TOKEN", token).Replace(variables)) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	return service
}

const (
	podRole       = " AWS_WEB_IDENTITY_TOKEN_FILE=$TOKEN AWS_ROLE_ARN=arn:aws:iam::123456789012:role/pod"
	containerRole = " AWS_CONTAINER_CREDENTIALS_FULL_URI=$MOCK/container"
	minioKeys     = " MINIO_ROOT_USER=minio MINIO_ROOT_PASSWORD=s"
	fileKeys      = "[default]\naws_access_key_id=file\naws_secret_access_key=s\n"
	assumedRole   = fileKeys + "[profile other]\nrole_arn=arn:aws:iam::123456789012:role/other\nsource_profile=default\n"
)

func TestSourcesOfKeys(t *testing.T) {
	for _, c := range []struct{ want, file, variables string }{
		{"aws", fileKeys, "AWS_ACCESS_KEY_ID=aws AWS_SECRET_ACCESS_KEY=s AWS_PROFILE=missing" + minioKeys},
		{"minio", fileKeys, minioKeys + podRole},
		{"file", fileKeys, podRole},
		{"AssumeRole", assumedRole, "AWS_PROFILE=other" + podRole},
		{"AssumeRoleWithWebIdentity", "[default]\nregion=eu-west-1\n", podRole + containerRole},
		{"AssumeRoleWithWebIdentity", "", podRole},
		{"container", "", containerRole},
		{"instance", "", ""},
	} {
		t.Run(c.want, func(t *testing.T) {
			startRoleService(t, c.file, c.variables)
			if keys, err := findKeys(t.Context()); err != nil || keys.AccessKeyID != c.want {
				t.Errorf("the key is %q: %v", keys.AccessKeyID, err)
			}
		})
	}
}

func TestDenialNamesSourceOfKeys(t *testing.T) {
	const sso = "[default]\nsso_start_url=https://sso.invalid\nsso_region=eu-west-1\nsso_account_id=1\nsso_role_name=r\n"
	for _, c := range []struct {
		want, file, variables string
		refused               bool
	}{
		{"EC2", "", "", true},
		{"AssumeRoleWithWebIdentity", "", podRole, true},
		{"AssumeRole", assumedRole, "AWS_PROFILE=other", true},
		{"only one", "", "AWS_ACCESS_KEY_ID=aws", false},
		{"profile, missing", "", "AWS_PROFILE=missing", false},
		{"partial credentials", "[default]\naws_secret_access_key=hidden\n", "", false},
		{"parse failed", "[default]\ncredential_process=echo hidden\n", "", false},
		{"aws sso login", sso, "", false},
	} {
		t.Run(c.want, func(t *testing.T) {
			s, _ := startModel(t, s3model.Behaviour{BasePath: "/base"})
			startRoleService(t, c.file, c.variables).refuses.Store(c.refused)
			_, listErr := first(t.Context(), Timed(s.store), "")
			for _, err := range []error{listErr, s.put("a", "a"), s.getError("a"), s.store.Delete(t.Context(), "a")} {
				_, reason, _ := strings.Cut(fmt.Sprint(err), "there are no access keys")
				if !strings.Contains(reason, c.want) || strings.Contains(reason, "hidden") {
					t.Error(err)
				}
			}
		})
	}
}

func TestTokensAvoidStore(t *testing.T) {
	clearAWS(t)
	t.Setenv("AWS_ENDPOINT_URL", anyEndpoint)
	for _, own := range []string{"", "http://sts.invalid"} {
		t.Setenv("AWS_ENDPOINT_URL_STS", own)
		cfg, err := loadConfig(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if got := aws.ToString(sts.NewFromConfig(cfg).Options().BaseEndpoint); got != own {
			t.Errorf("the endpoint of STS is %q, want %q", got, own)
		}
	}
}

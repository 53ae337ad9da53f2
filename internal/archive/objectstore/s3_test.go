package objectstore

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minio/minio-go/v7"

	"redoubt/internal/archive/s3model"
)

// clearAWS hides the machine's own keys, profiles and role.
func clearAWS(t *testing.T) {
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		if strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "MINIO_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("HOME", t.TempDir())
	t.Setenv("AWS_CONFIG_FILE", filepath.Join(os.Getenv("HOME"), "config"))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", filepath.Join(os.Getenv("HOME"), "credentials"))
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}

func openS3(t *testing.T, endpoint string) subject {
	clearAWS(t)
	t.Setenv("AWS_ACCESS_KEY_ID", "key")
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3model.SecretKey)
	store, err := NewS3(s3model.Bucket, "prefix", S3Options{Endpoint: endpoint, Region: "eu-west-1"})
	if err != nil {
		t.Fatal(err)
	}
	return subject{T: t, store: store}
}

func startModel(t *testing.T, b s3model.Behaviour) (subject, *s3model.Server) {
	model := s3model.New(b)
	s := openS3(t, model.Listen(t))
	s.behaviour = b
	return s, model
}

// inProcess is a transport that calls a handler, and opens no connection.
type inProcess http.HandlerFunc

func (handle inProcess) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Body = cmp.Or[io.ReadCloser](r.Body, http.NoBody)
	w := httptest.NewRecorder()
	handle(w, r)
	reply := w.Result()
	reply.Request = r
	return reply, r.Context().Err()
}

// openInProcess returns a store whose requests all go to a handler, whatever its endpoint is.
func openInProcess(t *testing.T, endpoint string, handle inProcess) subject {
	s := openS3(t, endpoint)
	options := &s.store.(*s3Store).options
	options.Transport.(*adapter).next = handle
	options.BucketLookup = minio.BucketLookupPath
	return s
}

const anyEndpoint = "http://store.invalid"

func TestDeletionMakesRoom(t *testing.T) {
	for name, behaviour := range s3model.Behaviours {
		if behaviour.NoDelete {
			continue
		}
		t.Run(name, func(t *testing.T) {
			s, model := startModel(t, behaviour)
			s.create("first", "first", "second", "second")
			model.SetQuota(model.Usage().Bytes)
			s.want(s.put("new", "new"), ErrFull)
			s.delete("first", "second", "never")
			if behaviour.RetainsVersions() {
				s.want(s.put("new", "new"), ErrFull)
			} else if left := model.Usage(); left != (s3model.Usage{}) {
				t.Errorf("the bucket still holds %+v", left)
			}
		})
	}
}

func TestFailedUploadLeavesNoParts(t *testing.T) {
	s, model := startModel(t, s3model.Behaviour{})
	s.want(s.store.Put(t.Context(), "a", brokenAfter(uploadPart), uploadPart), io.ErrUnexpectedEOF)
	model.SetQuota(1)
	s.want(s.put("a", strings.Repeat("x", uploadPart)), ErrFull)
	if left := model.Usage(); left != (s3model.Usage{}) {
		t.Errorf("the bucket holds %+v", left)
	}
}

func TestInterruptedDeleteRevivesNoVersion(t *testing.T) {
	model := s3model.New(s3model.Behaviour{Versioned: true})
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	s := openInProcess(t, anyEndpoint, func(w http.ResponseWriter, r *http.Request) {
		model.ServeHTTP(w, r)
		if r.Method == http.MethodDelete && strings.HasSuffix(r.URL.Path, "/old") {
			interrupt()
		}
	})
	s.delete("other") // shows that the bucket is versioned
	s.create("old")
	s.want(s.put("old", "newer"), nil)
	s.want(s.store.Delete(ctx, "old"), context.Canceled)
	s.wantContent("old", "newer")
}

func TestGrantedRightEndsWarning(t *testing.T) {
	model := s3model.New(s3model.Behaviour{Versioned: true})
	granted := false
	s := openInProcess(t, anyEndpoint, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("versionId") && !granted {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		model.ServeHTTP(w, r)
	})
	s.create("a", "b")
	s.delete("a")
	s.want(s.store.Sweep(t.Context(), ""), ErrRetained)
	granted = true
	s.delete("b")
	s.want(s.store.Sweep(t.Context(), ""), nil)
}

func TestColdClasses(t *testing.T) {
	s, model := startModel(t, s3model.Behaviour{})
	s.create("table")
	for class, want := range map[string]error{
		"GLACIER": ErrCold, "DEEP_ARCHIVE": ErrCold, "GLACIER_IR": nil, "STANDARD_IA": nil,
	} {
		model.SetClass("table", class)
		s.want(s.getError("table"), want)
		if o, err := first(t.Context(), s.store, ""); err != nil || o.Cold != (want != nil) {
			t.Errorf("%s is listed as %+v, %v", class, o, err)
		}
	}
}

func TestOnlyListingsCountAsEmpty(t *testing.T) {
	s, model := startModel(t, s3model.Behaviour{})
	const endless = "<ListBucketResult><IsTruncated>true</IsTruncated><NextContinuationToken>1</NextContinuationToken></ListBucketResult>"
	for _, body := range []string{
		"<Error><Code>AccessDenied</Code></Error>", "<html>Please log in</html>", "<ListBucketResult>", " ", endless,
	} {
		model.SetListingBody(body)
		if _, err := first(t.Context(), s.store, ""); err == nil {
			t.Errorf("%q counts as a listing", body)
		}
	}
	model.SetListingBody(
		`<?xml version="1.0"?><ListBucketResult><Contents><Key>prefix/folder/</Key></Contents></ListBucketResult>`)
	s.wantListing("", "")
}

func TestEmptyPagesAreProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		model := s3model.New(s3model.Behaviour{Versioned: true, Locked: true})
		delay := requestTimeout / 2
		s := openInProcess(t, anyEndpoint, func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(delay)
			model.ServeHTTP(w, r)
		})
		names := numbered(21)
		s.create(names...)
		s.delete(names[:20]...)
		s.store = Timed(s.store)
		s.wantListing("", "", names[20])
		delay = 2 * requestTimeout
		_, err := first(t.Context(), s.store, "")
		s.want(err, context.DeadlineExceeded)
	})
}

// TestPutToGoogle checks that a large object is sent with checksums, which the model demands, and that a part is
// retried.
func TestPutToGoogle(t *testing.T) {
	model := s3model.New(s3model.Behaviour{})
	failed := false
	s := openInProcess(t, "https://storage.googleapis.com", func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && !failed {
			failed = true
			_, _ = io.Copy(io.Discard, r.Body)
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		model.ServeHTTP(w, r)
	})
	content := strings.Repeat("x", uploadPart)
	s.want(s.put("large", content), nil)
	s.wantContent("large", content)
}

func TestNamedEndpointIsKept(t *testing.T) {
	const regional, dualStack = "s3.eu-west-1.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com"
	for host, want := range map[string]string{regional: regional, dualStack: dualStack, amazonHost: dualStack} {
		got := ""
		openInProcess(t, "https://"+host, func(_ http.ResponseWriter, r *http.Request) { got = r.URL.Host }).create("a")
		if got != want {
			t.Errorf("a request for %s goes to %s", host, got)
		}
	}
}

// TestDeniedObject checks that a denied object does not count as missing if it is listed, or if listings are denied
// too.
func TestDeniedObject(t *testing.T) {
	for _, mayList := range []bool{true, false} {
		model := s3model.New(s3model.Behaviour{})
		s := openInProcess(t, anyEndpoint, func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPut || mayList && r.URL.Query().Has("list-type") {
				model.ServeHTTP(w, r)
				return
			}
			w.WriteHeader(http.StatusForbidden)
		})
		s.create("key")
		if err := s.getError("key"); err == nil || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("mayList=%t: %v", mayList, err)
		}
	}
}

func TestNotFoundOfProxy(t *testing.T) {
	model := s3model.New(s3model.Behaviour{})
	hasRoute := true
	s := openInProcess(t, anyEndpoint, func(w http.ResponseWriter, r *http.Request) {
		if !hasRoute || strings.HasSuffix(r.URL.Path, "/missing") {
			http.NotFound(w, r)
			return
		}
		model.ServeHTTP(w, r)
	})
	s.create("intact")
	s.want(s.getError("missing"), fs.ErrNotExist)
	s.delete("missing")
	hasRoute = false
	if err := s.getError("intact"); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Get: %v", err)
	}
	if s.store.Delete(t.Context(), "intact") == nil {
		t.Error("Delete has succeeded")
	}
}

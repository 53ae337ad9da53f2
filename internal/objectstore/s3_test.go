package objectstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// accepting is a storage in this process that takes every object.
type accepting struct{ got string }

func (a *accepting) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	a.got = r.Method + " " + string(body)
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Etag": {`"1"`}}, Body: http.NoBody, Request: r}, err
}

// TestPutToGoogle: Google's storage takes an object of unknown length in one piece.
func TestPutToGoogle(t *testing.T) {
	storage := &accepting{}
	client, err := minio.New("storage.googleapis.com", &minio.Options{Secure: true, Region: "auto", Transport: storage,
		Creds: credentials.NewStaticV4("key", "secret", "")})
	if err != nil {
		t.Fatal(err)
	}
	s := &s3Store{bucket: "bucket"}
	s.connected.Store(client)
	err = s.Put(t.Context(), "key", io.MultiReader(strings.NewReader("back"), strings.NewReader("up")), uploadPart)
	if err != nil || storage.got != "PUT backup" {
		t.Errorf("%v, the storage got %q", err, storage.got)
	}
}

// denying is a storage that denies all objects. It lists the given key, if there is one.
type denying string

func (d denying) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	if d != "" && r.URL.Query().Has("list-type") {
		fmt.Fprintf(w, "<ListBucketResult><Contents><Key>%s</Key></Contents></ListBucketResult>", d)
	} else {
		w.WriteHeader(http.StatusForbidden)
	}
	response := w.Result()
	response.Request = r
	return response, nil
}

// TestDeniedObject: an object that is denied counts as missing only if a listing lacks it.
func TestDeniedObject(t *testing.T) {
	for storage, missing := range map[denying]bool{"": false, "prefix/key": false, "prefix/key2": true} {
		client, err := minio.New("127.0.0.1:1", &minio.Options{Region: "there", Transport: storage, Creds: credentials.NewStaticV4("key", "secret", "")})
		if err != nil {
			t.Fatal(err)
		}
		s := &s3Store{bucket: "bucket", prefix: "prefix/"}
		s.connected.Store(client)
		if _, _, err := s.Get(t.Context(), "key"); err == nil || errors.Is(err, fs.ErrNotExist) != missing {
			t.Errorf("with the listing %q: %v", storage, err)
		}
	}
}

// signedPath is a storage that checks signatures.
type signedPath struct {
	t   *testing.T
	url string
}

func (s *signedPath) RoundTrip(r *http.Request) (*http.Response, error) {
	s.url = r.URL.String()
	for { // the signature has the second at which it was made
		again := signer.SignV4(*r.Clone(r.Context()), "key", "secret", "", "there")
		if again.Header.Get("X-Amz-Date") == r.Header.Get("X-Amz-Date") {
			if got, want := r.Header.Get("Authorization"), again.Header.Get("Authorization"); got != want {
				s.t.Errorf("signed %q, want %q", got, want)
			}
			break
		}
		r = signer.SignV4(*r.Clone(r.Context()), "key", "secret", "", regionOf(r.Header.Get("Authorization")))
	}
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Etag": {`"1"`}}, Body: http.NoBody, Request: r}, nil
}

// TestBasePath: requests to a storage below a path have that path, and are signed with it.
func TestBasePath(t *testing.T) {
	storage := &signedPath{t: t}
	options := minio.Options{Secure: true, Region: "there", Creds: credentials.NewStaticV4("key", "secret", "")}
	useBasePath(&options, "/storage/v1/s3")
	options.Transport.(*basePath).next = storage
	client, err := minio.New("store.example", &options)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.PutObject(t.Context(), "bucket", "a key", strings.NewReader("x"), 1, minio.PutObjectOptions{DisableContentSha256: true}); err != nil {
		t.Fatal(err)
	}
	if want := "https://store.example/storage/v1/s3/bucket/a%20key"; storage.url != want {
		t.Errorf("asked %s, want %s", storage.url, want)
	}
}

package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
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
	err = s3Object{client, "bucket", "key"}.put(t.Context(), io.MultiReader(strings.NewReader("back"), strings.NewReader("up")), 6)
	if err != nil || storage.got != "PUT backup" {
		t.Errorf("%v, the storage got %q", err, storage.got)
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
	if err := useBasePath(&options, "/storage/v1/s3"); err != nil {
		t.Fatal(err)
	}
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

// TestPutFile: only a regular file is replaced.
func TestPutFile(t *testing.T) {
	dir := t.TempDir()
	file, link, fifo := filepath.Join(dir, "file"), filepath.Join(dir, "link"), filepath.Join(dir, "fifo")
	if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(file, link); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := putFile(link, strings.NewReader("new")); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Lstat(link); err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Errorf("the link was replaced: %v, %v", info, err)
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != "new" {
		t.Errorf("the file has %q, %v", got, err)
	}
	if err := os.Remove(file); err != nil {
		t.Fatal(err)
	}
	if err := putFile(link, strings.NewReader("lost")); err == nil {
		t.Error("a link to nothing was replaced")
	}
	written := make(chan error, 1)
	go func() { written <- putFile(fifo, strings.NewReader("through")) }()
	reader, err := os.OpenFile(fifo, os.O_RDWR, 0) // which does not wait for a writer
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if info, err := os.Lstat(fifo); err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		t.Fatalf("the FIFO was replaced: %v, %v", info, err)
	}
	got := make([]byte, len("through"))
	if _, err := io.ReadFull(reader, got); err != nil || string(got) != "through" {
		t.Errorf("the FIFO has %q, %v", got, err)
	}
}

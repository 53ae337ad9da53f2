// Package s3_test tests backups to an S3-compatible server and restores from it. It is a separate module to keep the
// libraries of that server out of the product's go.mod.
package s3_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"redoubt/test/nodetest"
	"redoubt/test/ports"
)

const bucket = "backups"

// storage is an S3-compatible server in this process.
type storage struct {
	*s3mem.Backend
	url string
}

func startStorage(t *testing.T) storage {
	t.Helper()
	return startStorageBehind(t, func(storage http.Handler) http.Handler { return storage })
}

// startStorageBehind starts a storage behind a handler that may fail.
func startStorageBehind(
	t *testing.T, behind func(storage http.Handler) http.Handler, options ...gofakes3.Option,
) storage {
	t.Helper()
	backend := s3mem.New()
	if err := backend.CreateBucket(bucket); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(behind(gofakes3.New(backend, options...).Server()))
	t.Cleanup(server.Close)
	return storage{backend, server.URL}
}

// object returns the content of an object, and false if the object does not exist.
func (s storage) object(t *testing.T, key string) ([]byte, bool) {
	t.Helper()
	o, err := s.GetObject(bucket, key, nil)
	if gofakes3.HasErrorCode(err, gofakes3.ErrNoSuchKey) {
		return nil, false
	}
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(o.Contents)
	if err = errors.Join(err, o.Contents.Close()); err != nil {
		t.Fatal(err)
	}
	return data, true
}

// program is the binary under test. Its environment has the address and credentials of the storage.
type program struct {
	path string
	env  []string
}

// binary is the path of the program under test.
var binary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "redoubt-s3-*")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	binary = nodetest.Build(dir, "")
	m.Run()
}

func build(t *testing.T, s storage) program {
	t.Helper()
	return program{path: binary, env: []string{"AWS_ACCESS_KEY_ID=key",
		"AWS_SECRET_ACCESS_KEY=secret", "AWS_REGION=us-east-1", "AWS_ENDPOINT_URL_S3=" + s.url}}
}

func (p program) run(args ...string) (string, error) {
	c := exec.Command(p.path, args...)
	c.Env = append(os.Environ(), p.env...)
	out, err := c.CombinedOutput()
	return string(out), err
}

// node prepares a node without starting it.
func (p program) node(t *testing.T) *nodetest.Process {
	t.Helper()
	n := nodetest.NewProcess(t, p.path, 1, ports.S3.Free(t), "--raft-listen", ports.S3.Free(t))
	n.Env = p.env
	return n
}

// largeKeys is a number of keys for fill with which a backup needs an upload in several parts, which have 16 MB.
const largeKeys = 20

// fill starts a node and writes incompressible values of 1 MB each.
func fill(node *nodetest.Process, keys int) {
	node.T.Helper()
	node.Start()
	rng := rand.New(rand.NewPCG(1, 2))
	value := make([]byte, 1<<20)
	for k := range keys {
		for i := range value {
			value[i] = byte(rng.Uint32())
		}
		node.MustDo("SET", fmt.Sprint("key", k), string(value))
	}
}

// TestBackupToS3 checks that a backup in the storage can be verified and restored, and that a restore refuses damaged
// and missing objects.
func TestBackupToS3(t *testing.T) {
	s := startStorage(t)
	p := build(t, s)
	node := p.node(t)
	fill(node, largeKeys)
	const name = "s3://" + bucket + "/nightly/one"
	if out, err := p.run("backup", "--addr", node.Addr, "--out", name); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	node.Kill()
	if out, err := p.run("backup", "verify", name); err != nil || !strings.Contains(out, "is whole") {
		t.Errorf("verify: %v\n%s", err, out)
	}
	restored := p.node(t)
	if out, err := p.run("restore", "--from", name, "--data-dir", restored.Dir); err != nil {
		t.Fatalf("restore: %v\n%s", err, out)
	}
	restored.Start()
	if n := restored.MustDo("DBSIZE"); n != largeKeys {
		t.Errorf("%v keys were restored", n)
	}
	data, _ := s.object(t, "nightly/one")
	data = bytes.Clone(data)
	data[len(data)/2] ^= 1
	meta := map[string]string{"Last-Modified": time.Now().UTC().Format(http.TimeFormat)}
	if _, err := s.PutObject(bucket, "damaged", meta, bytes.NewReader(data), int64(len(data)), nil); err != nil {
		t.Fatal(err)
	}
	refused := filepath.Join(t.TempDir(), "refused")
	out, err := p.run("restore", "--from", "s3://"+bucket+"/damaged", "--data-dir", refused)
	if err == nil || !strings.Contains(out, "at offset ") {
		t.Errorf("restore of a damaged object: %v, %s", err, out)
	}
	if _, err := os.Stat(refused); err == nil {
		t.Error("a refused restore left its data directory behind")
	}
	if out, err := p.run("restore", "--from", "s3://"+bucket+"/none", "--data-dir", refused); err == nil {
		t.Errorf("restore of a missing object succeeded: %s", out)
	}
}

// TestBackupToS3Interrupted checks that an interrupted backup fails and leaves no object in the storage.
func TestBackupToS3Interrupted(t *testing.T) {
	s := startStorage(t)
	p := build(t, s)
	node := p.node(t)
	fill(node, largeKeys)
	proxy := cutAfter(t, node.Addr, (largeKeys-2)<<20) // after the first part
	out, err := p.run("backup", "--addr", proxy, "--out", "s3://"+bucket+"/cut")
	if err == nil {
		t.Errorf("an interrupted backup succeeded: %s", out)
	}
	if _, there := s.object(t, "cut"); there {
		t.Error("an interrupted backup left an object in the storage")
	}
	node.Kill()
	if out, err := p.run("backup", "--addr", node.Addr, "--out", "s3://"+bucket+"/cut"); err == nil {
		t.Errorf("a backup of a dead node succeeded: %s", out)
	}
}

// cutAfter starts a proxy for addr that closes each connection after the given number of bytes from the node.
func cutAfter(t *testing.T, addr string, bytes int64) (proxy string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	go func() {
		for {
			client, err := ln.Accept()
			if err != nil {
				return
			}
			node, err := net.Dial("tcp", addr)
			if err != nil {
				_ = client.Close()
				continue
			}
			go func() { _, _ = io.Copy(node, client) }()
			_, _ = io.CopyN(client, node, bytes)
			_ = errors.Join(client.Close(), node.Close())
		}
	}()
	return ln.Addr().String()
}

// TestBrokenDownload restores from a storage that ends each connection after a part of the object.
func TestBrokenDownload(t *testing.T) {
	s := startStorageBehind(t, func(storage http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodGet && r.URL.Query().Get("location") == "" {
				w = &shortWriter{w, 2 << 20}
			}
			storage.ServeHTTP(w, r)
		})
	})
	p := build(t, s)
	node := p.node(t)
	fill(node, 7)
	const name = "s3://" + bucket + "/long"
	if out, err := p.run("backup", "--addr", node.Addr, "--out", name); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := p.run("backup", "verify", name); err != nil || !strings.Contains(out, "is whole") {
		t.Errorf("verify: %v\n%s", err, out)
	}
}

// shortWriter breaks the connection after some bytes.
type shortWriter struct {
	http.ResponseWriter
	left int
}

func (w *shortWriter) Write(b []byte) (int, error) {
	w.left -= len(b)
	if w.left < 0 {
		panic(http.ErrAbortHandler)
	}
	return w.ResponseWriter.Write(b)
}

// TestLostAnswer: the storage completes the upload, and the answer is lost.
func TestLostAnswer(t *testing.T) {
	lost := 0
	s := startStorageBehind(t, func(storage http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost || r.URL.Query().Get("uploadId") == "" || lost > 0 {
				storage.ServeHTTP(w, r)
				return
			}
			lost++
			storage.ServeHTTP(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		})
	})
	p := build(t, s)
	node := p.node(t)
	fill(node, largeKeys)
	if out, err := p.run("backup", "--addr", node.Addr, "--out", "s3://"+bucket+"/answer"); err != nil || lost != 1 {
		t.Errorf("%v, %d answers were lost\n%s", err, lost, out)
	}
	if _, there := s.object(t, "answer"); !there {
		t.Error("there is no object")
	}
}

// TestLeftovers: a backup removes the parts that a killed one of the same name has left long ago, and nothing else. The
// storage is below a path.
func TestLeftovers(t *testing.T) {
	const path = "/storage/v1/s3"
	clock := gofakes3.FixedTimeSource(time.Now().Add(-13 * time.Hour))
	s := startStorageBehind(t, func(storage http.Handler) http.Handler { return http.StripPrefix(path, storage) },
		gofakes3.WithTimeSource(clock), gofakes3.WithTimeSkewLimit(0))
	s.url += path
	for _, key := range []string{"nightly", "nightly-2", "other"} {
		started, err := http.Post(s.url+"/"+bucket+"/"+key+"?uploads", "", nil)
		if err != nil || started.StatusCode != http.StatusOK {
			t.Fatal(err, started)
		}
		started.Body.Close()
	}
	p := build(t, s)
	node := p.node(t)
	node.Start()
	if out, err := p.run("backup", "--addr", node.Addr, "--out", "s3://"+bucket+"/nightly"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, there := s.object(t, "nightly"); !there {
		t.Error("there is no backup")
	}
	answer, err := http.Get(s.url + "/" + bucket + "?uploads")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	list, err := io.ReadAll(answer.Body)
	if err != nil || strings.Contains(string(list), "<Key>nightly</Key>") || strings.Count(string(list), "<Key>") != 2 {
		t.Errorf("uploads that are left: %v, %s", err, list)
	}
}

package objectstore

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"redoubt/internal/archive/s3model"
	"redoubt/test/tier"
)

// subject is an empty store under test.
type subject struct {
	*testing.T
	store     Store
	behaviour s3model.Behaviour
}

// contract has the rules of Store.
var contract = map[string]func(subject){
	"sizes": subject.checkSizes, "missing": subject.checkMissing, "overwrite": subject.checkOverwrite,
	"broken source": subject.checkBrokenSource, "listing": subject.checkListing, "pages": subject.checkPages,
	"delete": subject.checkDelete, "ended context": subject.checkEndedContext,
}

func runContract(t *testing.T, name string, open func(*testing.T) subject) {
	for rule, check := range contract {
		t.Run(name+"/"+rule, func(t *testing.T) { check(open(t)) })
	}
}

func TestContract(t *testing.T) {
	for name, open := range map[string]func(Dir) Store{
		"memory":    func(Dir) Store { return &Memory{} },
		"below":     func(Dir) Store { return Below(&Memory{}, "part") },
		"directory": func(d Dir) Store { return d },
		"volume":    func(d Dir) Store { return Timed(NewVolume(d, false, "marker")) },
	} {
		runContract(t, name, func(t *testing.T) subject {
			return subject{T: t, store: open(Dir(filepath.Join(t.TempDir(), "new", "store")))}
		})
	}
	for name, behaviour := range s3model.Behaviours {
		runContract(t, name, func(t *testing.T) subject {
			if behaviour != (s3model.Behaviour{}) {
				tier.E2E(t)
			}
			s, _ := startModel(t, behaviour)
			return s
		})
	}
}

// TestContractOfEndpoint checks a real server, below random prefixes of an existing bucket. See
// docs/reference/object-stores.md. Without one it checks the model, so that the procedure itself is known to work.
func TestContractOfEndpoint(t *testing.T) {
	endpoint := os.Getenv("REDOUBT_TEST_S3_ENDPOINT")
	if endpoint == "" {
		tier.E2E(t)
		endpoint = s3model.New(s3model.Behaviour{}).Listen(t)
		t.Setenv("REDOUBT_TEST_S3_BUCKET", s3model.Bucket)
		t.Setenv("AWS_ACCESS_KEY_ID", "key")
		t.Setenv("AWS_SECRET_ACCESS_KEY", s3model.SecretKey)
	}
	// Without keys, the client would look for a role of the machine.
	for _, variable := range []string{"REDOUBT_TEST_S3_BUCKET", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"} {
		if os.Getenv(variable) == "" {
			t.Fatalf("%s is not set", variable)
		}
	}
	runContract(t, "endpoint", func(t *testing.T) subject {
		store, err := NewS3(os.Getenv("REDOUBT_TEST_S3_BUCKET"), "contract-"+rand.Text(), S3Options{Endpoint: endpoint})
		s := subject{
			T:         t,
			store:     store,
			behaviour: s3model.Behaviour{Locked: os.Getenv("REDOUBT_TEST_S3_RETAINS") != ""},
		}
		s.want(err, nil)
		t.Cleanup(func() {
			for o, err := range store.List(context.Background(), "", "") {
				s.want(err, nil)
				s.want(store.Delete(context.Background(), o.Name), nil)
			}
		})
		return s
	})
}

func (s subject) want(err, target error) {
	s.Helper()
	if !errors.Is(err, target) {
		s.Fatalf("got the error %v, want %v", err, target)
	}
}

func (s subject) put(name, content string) error {
	return s.store.Put(s.Context(), name, strings.NewReader(content), int64(len(content)))
}

// create puts objects that have their names as their content.
func (s subject) create(names ...string) {
	s.Helper()
	for _, name := range names {
		s.want(s.put(name, name), nil)
	}
}

func (s subject) delete(names ...string) {
	s.Helper()
	for _, name := range names {
		s.want(s.store.Delete(s.Context(), name), nil)
	}
}

func (s subject) getError(name string) error {
	_, err := ReadAll(s.Context(), s.store, name)
	return err
}

func (s subject) wantContent(name, want string) {
	s.Helper()
	got, err := ReadAll(s.Context(), s.store, name)
	if err != nil || string(got) != want {
		s.Errorf("%s has %d bytes, %.20q, %v; want %d bytes, %.20q", name, len(got), got, err, len(want), want)
	}
}

func (s subject) wantListing(prefix, after string, want ...string) {
	s.Helper()
	var got []string
	for o, err := range s.store.List(s.Context(), prefix, after) {
		s.want(err, nil)
		got = append(got, o.Name)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Errorf("prefix %q after %q: got %q, want %q", prefix, after, got, want)
	}
}

// first returns the first element of a listing.
func first(ctx context.Context, s Store, prefix string) (Object, error) {
	for o, err := range s.List(ctx, prefix, "") {
		return o, err
	}
	return Object{}, nil
}

func numbered(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("log/%04d", i))
	}
	return names
}

func (s subject) checkSizes() {
	for _, size := range []int{0, 1, uploadPart + 1} {
		name := fmt.Sprint(size, " bytes+&=%ä")
		content := strings.Repeat("1234567", size/7+1)[:size]
		// The size is only an estimate.
		s.want(s.store.Put(s.Context(), name, strings.NewReader(content), int64(size)-2), nil)
		s.wantContent(name, content)
		got, err := first(s.Context(), s.store, name)
		if err != nil || got != (Object{Name: name, Size: int64(size)}) {
			s.Errorf("%s is listed as %+v, %v", name, got, err)
		}
	}
}

func (s subject) checkMissing() {
	s.wantListing("", "")
	s.create("a/b/object")
	for _, name := range []string{"none", "a", "a/b", "a/b/obj"} {
		s.want(s.getError(name), fs.ErrNotExist)
	}
}

func (s subject) checkOverwrite() {
	s.create("old")
	if err := s.put("old", "newer"); err != nil && s.behaviour.NoOverwrite {
		s.wantContent("old", "old")
	} else {
		s.wantContent("old", "newer")
	}
	s.wantListing("", "", "old")
}

func brokenAfter(size int) io.Reader {
	return io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(io.ErrUnexpectedEOF))
}

func (s subject) checkBrokenSource() {
	s.create("old")
	for name, size := range map[string]int{"old": 4, "new": uploadPart + 4} {
		s.want(s.store.Put(s.Context(), name, brokenAfter(size), int64(size)), io.ErrUnexpectedEOF)
	}
	s.wantContent("old", "old")
	s.wantListing("", "", "old")
}

func (s subject) checkListing() {
	s.create("a/b/2", "a0", "a/b/1", "a/b_", "a/c/1")
	s.wantListing("", "", "a/b/1", "a/b/2", "a/b_", "a/c/1", "a0")
	s.wantListing("a/", "a/b/1", "a/b/2", "a/b_", "a/c/1")
	s.wantListing("a/b", "", "a/b/1", "a/b/2", "a/b_")
	s.wantListing("a/", "a/bb", "a/c/1")
	s.wantListing("none/", "")
}

// checkPages deletes during a listing, as pruning does.
func (s subject) checkPages() {
	names := numbered(14)
	if strings.HasPrefix(s.Name(), "TestContractOfEndpoint") {
		names = numbered(1010) // real pages have 1,000 keys
	}
	s.create(names...)
	s.wantListing("log/", names[1], names[2:]...)
	if s.behaviour.NoDelete {
		return
	}
	last := names[len(names)-1]
	for o, err := range s.store.List(s.Context(), "log/", names[0]) {
		s.want(err, nil)
		if o.Name != last {
			s.delete(o.Name)
		}
	}
	s.wantListing("log/", "", names[0], last)
}

func (s subject) checkDelete() {
	s.create("a/1", "a/10", "b/1")
	if s.behaviour.NoDelete {
		if err := s.store.Delete(s.Context(), "a/1"); err == nil {
			s.Error("a refused deletion has succeeded")
		}
		s.wantContent("a/1", "a/1")
		return
	}
	s.create("a/1", "b/1") // an earlier version must not come back
	s.delete("b/1", "b/1", "never", "a/1")
	s.want(s.getError("a/1"), fs.ErrNotExist)
	s.wantListing("", "", "a/10")
	if s.behaviour.RetainsVersions() {
		s.want(s.store.Sweep(s.Context(), ""), ErrRetained)
	} else {
		s.want(s.store.Sweep(s.Context(), ""), nil)
	}
	s.create("b/1")
	s.wantListing("", "", "a/10", "b/1")
}

func (s subject) checkEndedContext() {
	s.create("old")
	ctx, cancel := context.WithCancel(s.Context())
	cancel()
	_, listErr := first(ctx, s.store, "")
	_, getErr := ReadAll(ctx, s.store, "old")
	for _, err := range []error{
		listErr, getErr, s.store.Put(ctx, "new", strings.NewReader("new"), 3), s.store.Delete(ctx, "old"),
	} {
		s.want(err, context.Canceled)
	}
	s.wantListing("", "", "old")
}

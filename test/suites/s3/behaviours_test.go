package s3_test

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"redoubt/internal/archive/s3model"
	"redoubt/test/nodetest"
)

func newModelSite(t *testing.T, b s3model.Behaviour) (*site, *s3model.Server) {
	t.Helper()
	t.Parallel()
	model := s3model.New(b)
	return &site{t: t, program: build(t, storage{url: model.Listen(t)})}, model
}

// writeUntil keeps writing, because an idle node makes no bases.
func writeUntil(n *nodetest.Process, what string, done func() bool) {
	n.T.Helper()
	nodetest.Eventually(n.T, what, func() bool {
		n.MustDo("INCR", "n")
		time.Sleep(100 * time.Millisecond)
		return done()
	})
}

// wantRestorable kills a node, and checks that its archive has its last write.
func (s *site) wantRestorable(n *nodetest.Process, args ...string) {
	s.t.Helper()
	want := fmt.Sprint(n.MustDo("INCR", "n"))
	awaitArchived(n)
	n.Kill()
	if got := s.restored("n", location, args...); got != want {
		s.t.Errorf("the restored counter is %v, want %s", got, want)
	}
}

func identityFile(t *testing.T) string {
	name := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(name, []byte(identity), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestLifeOnEachStore ships an encrypted archive across a restart, prunes it where that is allowed, and restores it.
func TestLifeOnEachStore(t *testing.T) {
	key := identityFile(t)
	for name, behaviour := range s3model.Behaviours {
		t.Run(name, func(t *testing.T) {
			s, model := newModelSite(t, behaviour)
			n := s.single("--archive-recipient", recipient, "--archive-keep", "0")
			n.Start()
			writeUntil(n, "several pages of segments", func() bool { return len(model.Keys(".seg")) > 4 })
			awaitArchived(n)
			n.Kill()
			var expiring []string
			if !behaviour.NoDelete {
				n.Args = append(n.Args, "--archive-keep", "1s")
				expiring = append(model.Keys(".seg"), model.Keys("/bases/")...)
			}
			n.Start()
			writeUntil(n, "the first moments are pruned", func() bool {
				return !slices.ContainsFunc(expiring, func(key string) bool { return model.Keys(key) != nil })
			})
			if behaviour.RetainsVersions() {
				awaitLogged(n, "pruning frees no space")
			} else {
				nodetest.Eventually(t, "no delete marker", func() bool { return model.Usage().Markers == 0 })
			}
			s.wantRestorable(n, "--identity", key, "--at", "now")
		})
	}
}

// TestFullBucketRecovers restarts a node whose bucket takes no write until something is deleted.
func TestFullBucketRecovers(t *testing.T) {
	s, model := newModelSite(t, s3model.Behaviour{Versioned: true})
	n := s.single()
	fill(n, 1)
	awaitArchived(n)
	n.MustDo("FLUSHALL")
	n.Kill()
	n.Args = append(n.Args, "--archive-recipient", recipient) // a new key brings a second base
	n.Start()
	writeUntil(n, "a second base", func() bool { return len(model.Keys("/bases/")) > 1 })
	n.Kill()
	model.SetQuota(model.Usage().Bytes)
	n.Args = append(n.Args, "--archive-keep", "1s")
	n.Start()
	s.wantRestorable(n, "--identity", identityFile(t))
}

// TestLateQuota lets a bucket grow far beyond its quota before it refuses a write.
func TestLateQuota(t *testing.T) {
	s, model := newModelSite(t, s3model.Behaviour{})
	n := s.single()
	n.Start()
	awaitArchived(n)
	model.Scan()
	model.SetQuota(3 << 20)
	value := make([]byte, 50_000)
	for range 8 {
		for range 10 {
			_, _ = rand.Read(value)
			n.MustDo("SET", "v", string(value))
		}
		before := archiveOf(n)["base_index"]
		n.MustDo("RAFT", "ARCHIVE", "BASE")
		writeUntil(n, "another base", func() bool { return archiveOf(n)["base_index"] != before })
	}
	model.Scan()
	writeUntil(n, "the archive fits", func() bool { return model.Usage().Bytes < 2900<<10 })
	model.Scan()
	s.wantRestorable(n)
}

// awaitLaterBase waits for a base that was begun after the call. The next one may be under way already.
func awaitLaterBase(n *nodetest.Process) {
	n.T.Helper()
	for range 2 {
		before := archiveOf(n)["base_index"]
		writeUntil(n, "another base", func() bool { return archiveOf(n)["base_index"] != before })
	}
}

func TestBaseBorrowsNoColdTable(t *testing.T) {
	s, model := newModelSite(t, s3model.Behaviour{})
	n := s.single("--archive-keep", "1s")
	fill(n, 1)
	awaitLaterBase(n)
	model.SetClass("/files/", "GLACIER")
	awaitLaterBase(n)
	s.wantRestorable(n)
}

// TestRestoreExplainsItself checks what restore says of a listing with an error, and of time zones.
func TestRestoreExplainsItself(t *testing.T) {
	s, model := newModelSite(t, s3model.Behaviour{})
	n := s.single()
	n.Start()
	awaitArchived(n)
	n.Kill()
	restore := func(zone, at, want string, succeeds bool) {
		t.Helper()
		s.env = append(s.env, "TZ="+zone)
		out, err := s.run("restore", "--from", location, "--at", at, "--data-dir", t.TempDir())
		if (err == nil) != succeeds || !strings.Contains(out, want) {
			t.Errorf("TZ=%s --at %q: %v, want %q in\n%s", zone, at, err, want, out)
		}
	}
	now := time.Now().UTC()
	inTokyo := now.Add(9 * time.Hour).Format("2006-01-02T15:04:05.000")
	restore("Asia/Tokyo", inTokyo, " is "+inTokyo+"+09:00", true)
	restore("Asia/Tokio", inTokyo, "TZ=Asia/Tokio", false)
	restore("Asia/Tokio", inTokyo+"+09:00", now.Format(" is 2006-01-02T15:04:05.000Z"), true)
	model.SetListingBody("<Error><Code>Odd</Code><Message>out of order</Message></Error>")
	restore("UTC", "now", "out of order", false)
}

func TestHangingDirectory(t *testing.T) {
	s := newSite(t)
	dir := t.TempDir()
	n := s.single("--archive", dir)
	n.Start()
	awaitArchived(n)
	manifest := filepath.Join(dir, "lines", n.RaftField("cluster")+".json")
	n.Kill()
	if err := os.Remove(manifest); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mkfifo(manifest, 0o600); err != nil {
		t.Fatal(err)
	}
	n.Start()
	writeUntil(n, "an error", func() bool { return strings.Contains(archiveOf(n)["error"], "does not answer") })
	n.Signal(syscall.SIGTERM)
	n.AwaitExit(nodetest.Patience)
}

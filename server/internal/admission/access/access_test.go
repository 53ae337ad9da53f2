package access

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
)

func split(line string) [][]byte { return bytes.Fields([]byte(line)) }

// fakeEngine has the users that a node has applied, and those that a linearizable read makes it apply.
type fakeEngine struct{ applied, latest *fsm.Users }

func (e *fakeEngine) Barrier(bool) error { return e.ForNode(&fsm.Request{}) }

func (e *fakeEngine) ForNode(req *fsm.Request) error {
	e.applied, req.Replies = e.latest, []resp.Reply{resp.OK}
	return nil
}
func (e *fakeEngine) Users() *fsm.Users          { return e.applied }
func (e *fakeEngine) Settings() fsm.Settings     { return fsm.Settings{} }
func (e *fakeEngine) View() nodeinfo.View        { return nodeinfo.View{Leader: 1} }
func (e *fakeEngine) Staleness() time.Duration   { return 0 }
func (e *fakeEngine) Loading() bool              { return false }
func (e *fakeEngine) Members() []nodeinfo.Member { return nil }
func (e *fakeEngine) Opened() <-chan struct{}    { return nil }

// newUsers returns Users, and a function that gives the cluster a new version of users, unknown to this node so far.
func newUsers(t *testing.T) (u *Users, commit func(born uint64, file string)) {
	table, err := command.NewTable()
	if err != nil {
		t.Fatal(err)
	}
	engine := &fakeEngine{fsm.NewUsers(0), fsm.NewUsers(0)}
	u = New(Config{
		HasJoined: func() bool { return false },
		Table:     table,
		Loading:   func() bool { return false },
		Changed:   func(_, _ *acl.Users, _ uint64) {},
		Logger:    zap.NewNop(),
	}, engine)
	return u, func(born uint64, file string) {
		all, err := table.LoadUsers("file", []byte(file))
		if err != nil {
			t.Fatal(err)
		}
		var rows []fsm.UserRow
		for _, user := range all {
			rows = append(rows, fsm.UserRow{Name: user.Name, Born: born, Rules: user.Encode()})
		}
		engine.latest = fsm.NewUsers(engine.latest.Version+1, rows...)
	}
}

// logIn logs in as ann with the password "old".
func logIn(t *testing.T, u *Users) *Identity {
	password := acl.HashPassword([]byte("old"))
	now, user, _ := u.Authenticate("ann", password)
	if user == nil {
		t.Fatal("the leader was not asked for the new user")
	}
	who := &Identity{}
	who.LogIn(now, user, &password, false)
	return who
}

func TestNewRightsAreFoundAfterDenial(t *testing.T) {
	u, commit := newUsers(t)
	commit(1, "user ann on >old ~* +get")
	who, call := logIn(t, u), split("SET k v")
	for range 2 {
		if reply := u.Permits(who, u.cfg.Table.Find(call), 0, call); !strings.HasPrefix(reply.Text, "NOPERM") ||
			u.RefreshAfterDenial(who) {
			t.Fatalf("got %q", reply.Text)
		}
		u.LogDenial(who, TopLevel, call, func() string { return "id=1" })
	}
	if entries := u.Denials.Show(10).Elems; len(entries) != 1 || u.Denials.Count(acl.DeniedCommand) != 2 {
		t.Errorf("ACL LOG has %v", entries)
	}
	commit(1, "user ann on >old ~* +set")
	u.Permits(who, u.cfg.Table.Find(call), 0, call)
	if !u.RefreshAfterDenial(who) || !who.Renew(u.Current()) ||
		u.Permits(who, u.cfg.Table.Find(call), 0, call).IsError() {
		t.Error("the new right is not found")
	}
}

// A new password ends a login only if this node may have checked an outdated one.
func TestLoginOutlastsPasswordOnceConfirmed(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		u, commit := newUsers(t)
		commit(1, "user default off\nuser ann on >old ~* +@all")
		who, req := logIn(t, u), &fsm.Request{Local: !confirmed}
		who.Sign(req)
		who.Executed(req)
		commit(1, "user default off\nuser ann on >new ~* +@all")
		u.CatchUp(0)
		if !who.Renew(u.Current()) || who.MustLogIn() == confirmed {
			t.Errorf("confirmed %v: must log in %v", confirmed, who.MustLogIn())
		}
		commit(2, "user default off\nuser ann on >old ~* +@all")
		u.CatchUp(0)
		if who.Renew(u.Current()) || !who.MustLogIn() {
			t.Error("the client has become another user with the same name")
		}
	}
}

// stalledEngine has a leader that answers no read until release is closed.
type stalledEngine struct {
	Engine
	release chan struct{}
}

func (e stalledEngine) Barrier(bool) error {
	<-e.release
	return nodeinfo.ErrClosed
}
func (stalledEngine) Staleness() time.Duration { return -1 }

func TestShutdownEndsCatchUp(t *testing.T) {
	u, _ := newUsers(t)
	synctest.Test(t, func(t *testing.T) {
		done, release := make(chan struct{}), make(chan struct{})
		defer close(release)
		u.cfg.Done, u.engine = done, stalledEngine{u.engine, release}
		close(done)
		start := time.Now()
		u.CatchUp(LoginTimeout)
		if time.Since(start) != 0 {
			t.Errorf("the login has waited for %v", time.Since(start))
		}
	})
}

// A Caller can reach a node that has not started yet. Its call waits for the initial users to be proposed.
func TestPrematureCallProposesUsersWhileStarting(t *testing.T) {
	u, _ := newUsers(t)
	u.cfg.Password, u.cfg.Loading = "sesame", func() bool { return true }
	u = New(u.cfg, u.engine)
	who := &Identity{}
	who.BeDefault(u.Current())
	spec := u.cfg.Table.Find(split("GET k"))
	if !u.IsPremature(who, spec) || !u.RefreshAfterDenial(who) || u.IsPremature(who, spec) {
		t.Error("the initial users were not proposed")
	}
}

// localEngine answers reads from what it has applied, unless they ask for the latest state.
type localEngine struct{ *fakeEngine }

func (e localEngine) Barrier(latest bool) error {
	if latest {
		return e.fakeEngine.Barrier(latest)
	}
	return nil
}

// startJoined returns the users of a node that has joined a cluster, and has just been started with local reads.
func startJoined(t *testing.T, u *Users, password, file string) *Users {
	cfg := u.cfg
	cfg.Password = password
	cfg.File = file
	cfg.HasJoined = func() bool { return true }
	u = New(cfg, localEngine{u.engine.(*fakeEngine)})
	u.CatchUp(0)
	u.OfferInitial(t.Context())
	return u
}

// The state on the disk of a node says nothing about the cluster, which may have removed its password since.
func TestOutdatedPasswordReleasesNoLock(t *testing.T) {
	u, commit := newUsers(t)
	commit(1, "user default on >old ~* +@all")
	engine := u.engine.(*fakeEngine)
	engine.applied = engine.latest
	commit(1, "user default on nopass ~* +@all")
	u = startJoined(t, u, "sesame", "")
	engine.applied = engine.latest
	u.Refresh()
	if u.Current().Default().NeedsNoAuth() {
		t.Error("the node admits clients without a password")
	}
}

func TestGuestWithoutDefaultUserAdmitsUsersOfItsFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "users.acl")
	if err := os.WriteFile(file, []byte("user default off\nuser ann on >old ~* +@all\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, hasUsers := range []bool{false, true} {
		u, commit := newUsers(t)
		if hasUsers {
			commit(1, "user bob on >other")
		}
		u = startJoined(t, u, "", file)
		logIn(t, u)
		if u.Current().Default().On() {
			t.Error("the default user is on")
		}
	}
}

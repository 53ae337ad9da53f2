// Package access authenticates clients and authorizes their calls. Users caches the cluster's ACL users, an Identity
// records which user a client is logged in as, and Log implements ACL LOG. Package acl evaluates the rules.
package access

import (
	"errors"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/settings/dynamic"
	"redoubt/internal/system/await"
)

const (
	// maxStaleness is how stale this node's state may be for commands that bypass the engine, while the
	// cluster has no users.
	maxStaleness = time.Second
	// retryInterval is the time between two attempts to give the initial users to the cluster.
	retryInterval = 200 * time.Millisecond
	// LoginTimeout is how long a login, or a client that asks for the leader, waits for the newest users. The wait
	// takes a few milliseconds unless this node is behind or the leader has died, which is when such clients need
	// their answer most. Calls on data are always checked against the newest users.
	LoginTimeout = 300 * time.Millisecond
)

// Engine is the part of execute.Engine and of server.Engine that Users needs.
type Engine interface {
	ForNode(req *fsm.Request) error
	Barrier(latest bool) error
	Users() *fsm.Users
	Settings() fsm.Settings
	View() nodeinfo.View
	Staleness() time.Duration
	Loading() bool
	Members() []nodeinfo.Member
	Opened() <-chan struct{}
}

// Config configures Users.
type Config struct {
	Table *command.Table
	// Password and File are the configured users: see initial.go. Either may be empty.
	Password, File string
	// FileMissing is server.Config.ACLFileMissing.
	FileMissing func()
	// Reload is set if File was written for Redis. It returns the converted users, in place of File's content. Text is
	// what it returned at startup.
	Reload func() (string, error)
	Text   string
	// HasJoined reports whether this node has joined a cluster of other nodes. It is called only after the node has
	// opened its data.
	HasJoined func() bool
	// Loading reports whether this node has not been up to date since it started.
	Loading func() bool
	// Changed is called after the users have changed. by is the ID of the client of this node that changed them, or 0.
	Changed func(old, now *acl.Users, by uint64)
	// Done is closed when the server shuts down.
	Done   <-chan struct{}
	Logger *zap.Logger
}

// Users holds the ACL users as of the last entry that this node has applied. Every request carries the version of
// the users that permitted its calls, and no node executes it if the users have changed since: see fsm.Request.
// Users is safe for concurrent use.
type Users struct {
	Denials Log

	cfg        Config
	engine     Engine
	configured configured
	current    atomic.Pointer[acl.Users] // cluster, with the lock
	confirmed  atomic.Bool               // a read barrier has succeeded
	// pending is set until the initial users have been proposed. Until then the log knows nothing of their rules.
	pending atomic.Bool
	locked  atomic.Bool // configured.lock applies

	certificateField atomic.Value // a string: see SetCertificateField

	mu      sync.Mutex // serializes changes of current, and guards the fields below
	cluster *acl.Users
	initial []*acl.User // the users while the cluster has none
}

// New loads the users from the configuration and from the engine.
func New(cfg Config, engine Engine) *Users {
	u := &Users{cfg: cfg, engine: engine}
	u.configured = u.readConfigured()
	u.initial = u.configured.first(cfg.Table)
	u.pending.Store(len(u.initial) > 0 && !u.configured.unusable)
	u.locked.Store(u.configured.lock != nil)
	u.Denials.SetMaxLen(dynamic.ACLLogMaxLen.Default)
	u.Refresh()
	return u
}

// ReadFile returns the users in the ACL file.
func (u *Users) ReadFile() ([]*acl.User, error) {
	if u.cfg.Reload != nil {
		text, err := u.cfg.Reload()
		if err != nil {
			return nil, err
		}
		return u.cfg.Table.LoadUsers(u.cfg.File, []byte(text))
	}
	text, err := os.ReadFile(u.cfg.File)
	if err != nil {
		return nil, fileError{u.cfg.File, err}
	}
	return u.cfg.Table.LoadUsers(u.cfg.File, text)
}

// Current returns the current version of the users. Versions are immutable, so pointers can be compared.
func (u *Users) Current() *acl.Users { return u.current.Load() }

// Refresh adopts the users that the node has applied.
func (u *Users) Refresh() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.replace(u.engine.Users(), 0)
}

// Applied adopts the users that a log entry has changed. by is passed on to Config.Changed.
func (u *Users) Applied(stored *fsm.Users, by uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if by != 0 || u.engine.Staleness() >= 0 {
		// Entries replayed at startup predate the configuration, and must not release its lock.
		u.releaseLock()
	}
	u.replace(stored, by)
}

// replace makes the stored users the current ones if they are newer. u.mu is held.
func (u *Users) replace(stored *fsm.Users, by uint64) {
	if u.cluster != nil && stored.Version <= u.cluster.Version {
		return
	}
	u.adopt(stored, by)
}

// adopt compiles the stored users and makes them the current ones. u.mu is held.
func (u *Users) adopt(stored *fsm.Users, by uint64) {
	cluster, err := u.cfg.Table.Users(stored, u.cluster, u.initial)
	if err != nil {
		u.cfg.Logger.Error("a user has no permissions because its stored rules can't be decoded", zap.Error(err))
	}
	u.cluster = cluster
	now := u.withLock(cluster)
	if old := u.current.Swap(now); old != nil {
		u.cfg.Changed(old, now, by)
	}
}

// Authenticate returns the version of the users that it consulted, and the user matching name and password, or nil.
// Before rejecting a login, it checks with the leader for newer users. unsure reports that a rejection may still be due
// to outdated users.
func (u *Users) Authenticate(name string, password acl.PasswordHash) (now *acl.Users, user *acl.User, unsure bool) {
	unsure = u.mayBeIncomplete()
	now, user = u.findCurrent(func(users *acl.Users) *acl.User {
		if user := users.Find(name); user != nil && user.Accepts(password) {
			return user
		}
		return nil
	})
	return now, user, unsure && (u.mayBeIncomplete() || u.Current() != now)
}

// findCurrent generalizes Authenticate to any kind of credentials.
func (u *Users) findCurrent(find func(*acl.Users) *acl.User) (now *acl.Users, user *acl.User) {
	loading := u.cfg.Loading()
	if !loading {
		u.CatchUp(LoginTimeout)
	}
	for {
		now = u.Current()
		user = find(now)
		if user != nil {
			return now, user
		}
		if loading || !u.askLeader(now) {
			return now, nil
		}
	}
}

// askLeader brings the users up to date if there is a leader, and reports whether they differ from before.
func (u *Users) askLeader(before *acl.Users) (changed bool) {
	if u.engine.View().Leader == 0 {
		return false
	}
	_ = u.read(false) // on failure, fall back to the local copy
	return u.Current() != before
}

// read passes this node's read barrier and then refreshes the users. For latest, see fsm.Request.
func (u *Users) read(latest bool) error {
	err := u.engine.Barrier(latest)
	if err == nil {
		u.Refresh()
		u.confirmed.Store(true)
	}
	return err
}

// mayBeIncomplete reports whether this node may still be missing users that were created before it started. Checking
// Config.Loading is not enough: a leaderless node is not loading, yet has not even applied the tail of its own log.
func (u *Users) mayBeIncomplete() bool {
	return await.IsClosed(u.engine.Opened()) && !u.confirmed.Load() && u.engine.Staleness() < 0 &&
		len(u.engine.Members()) > 1
}

// ReadLatest waits until this node has all acknowledged writes, and their users.
func (u *Users) ReadLatest() error { return u.read(true) }

// CatchUp brings the users up to date for a command that bypasses the engine, and with it the engine's check of
// their version. While the cluster has no users, CatchUp does so only if this node may be stale. A timeout of 0
// means no timeout. A wait with a timeout also ends when the server shuts down.
func (u *Users) CatchUp(timeout time.Duration) {
	age := u.engine.Staleness()
	switch {
	case u.Current().Version == 0 && age >= 0 && age <= maxStaleness:
	case timeout == 0:
		u.askLeader(nil)
	default:
		done := make(chan struct{})
		go func() {
			defer close(done)
			u.askLeader(nil)
		}()
		select {
		case <-done:
		case <-time.After(timeout):
		case <-u.cfg.Done:
		}
	}
}

// fileError reports an unreadable ACL file, using Redis's wording.
type fileError struct {
	name string
	err  error
}

func (e fileError) Error() string {
	return "Error loading ACLs, opening file '" + e.name + "': " + strerror(e.err)
}

func (e fileError) Unwrap() error { return e.err }

// strerror returns the text of a file error as Redis prints it, by C's strerror.
func strerror(err error) string {
	var number syscall.Errno
	if !errors.As(err, &number) {
		return err.Error()
	}
	text := number.Error()
	return strings.ToUpper(text[:1]) + text[1:]
}

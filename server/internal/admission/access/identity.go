package access

import (
	"sync"

	"redoubt/fsm"
	"redoubt/internal/redis/acl"
)

// Identity records which user a client acts as. It belongs to the client's goroutine; other goroutines may only call
// Name and Survives.
type Identity struct {
	users    *acl.Users        // the version of the users that user belongs to
	user     *acl.User         // nil after the user was deleted
	password *acl.PasswordHash // the password that the client gave, or nil
	// authenticated is set if the client has logged in, or did not have to when it connected. As in Redis, it
	// stays set when passwords change.
	authenticated bool
	// confirmed is set once the engine has accepted a request signed with these users. Until then, the login may rest
	// on an outdated password.
	confirmed     bool
	trusted       bool // another node has authorized the call
	lockedOut     bool // no password gives the client any rights
	administrator bool // see BeAdministrator

	byCertificate bool     // the client's certificate names the user
	candidates    []string // the names in that certificate, while the login is provisional

	// These two are derived from the fields above by update.
	mustLogIn bool
	limited   bool

	checker   acl.Checker
	denial    acl.Denial // why Users.Permits refused the last call
	premature bool       // see Users.IsPremature

	mu         sync.Mutex
	name       string // of the user, also after its deletion
	generation uint64 // see acl.User
}

// Name returns the name of the user.
func (w *Identity) Name() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.name
}

// Generation distinguishes the user from a deleted one of the same name: see acl.User.Born.
func (w *Identity) Generation() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.generation
}

// Users returns the version of the users against which calls are checked.
func (w *Identity) Users() *acl.Users { return w.users }

// User returns the user, or nil if it was deleted.
func (w *Identity) User() *acl.User { return w.user }

// Checker returns the checker whose memory the client's goroutine reuses from call to call.
func (w *Identity) Checker() *acl.Checker { return &w.checker }

// Authenticated reports whether the client has logged in, or did not have to.
func (w *Identity) Authenticated() bool { return w.authenticated }

// MustLogIn reports whether the client has to log in before anything else.
func (w *Identity) MustLogIn() bool { return w.mustLogIn }

// Limited reports whether the client is restricted, so that its calls must be checked with Users.Permits.
func (w *Identity) Limited() bool { return w.limited }

// Trusted reports whether Trust was called.
func (w *Identity) Trusted() bool { return w.trusted }

// GavePassword reports whether the user needs a password, and the client has given it.
func (w *Identity) GavePassword() bool { return w.password != nil && w.user != nil && !w.user.NoPass() }

// Denial returns the reason why the user's ACL rules denied the last call.
func (w *Identity) Denial() acl.Denial { return w.denial }

// Premature reports whether Users.IsPremature was true for the last call.
func (w *Identity) Premature() bool { return w.premature }

// ForgetDenial keeps the last call out of ACL LOG.
func (w *Identity) ForgetDenial() { w.denial = acl.Denial{} }

// BeginCall forgets why the previous call was rejected.
func (w *Identity) BeginCall() {
	w.denial = acl.Denial{}
	w.premature = false
}

// BeDefault switches the client to the default user. The client is authenticated if that user needs no password.
func (w *Identity) BeDefault(users *acl.Users) {
	w.LogIn(users, users.Default(), nil, false)
	w.authenticated = users.Default().NeedsNoAuth()
	w.update()
}

// LogIn authenticates the client as user. confirmed is set if the password was verified through the log.
func (w *Identity) LogIn(users *acl.Users, user *acl.User, password *acl.PasswordHash, confirmed bool) {
	w.password = password
	w.authenticated = true
	w.confirmed = confirmed
	w.administrator = false
	w.byCertificate = false
	w.candidates = nil
	w.setUser(users, user)
}

// BeAdministrator gives all rights to a client that has proven the cluster secret, until its next login. The client has
// the name of the default user, which always exists.
func (w *Identity) BeAdministrator(users *acl.Users) {
	w.LogIn(users, users.Default(), nil, true)
	w.administrator = true
	w.update()
}

// IsAdministrator reports whether BeAdministrator is in effect.
func (w *Identity) IsAdministrator() bool { return w.administrator }

// Trust exempts the client from all checks, because another node has made them.
func (w *Identity) Trust() {
	w.trusted = true
	w.update()
}

// LockOut treats the client as unauthenticated unless it becomes an administrator.
func (w *Identity) LockOut() {
	w.lockedOut = true
	w.update()
}

func (w *Identity) setUser(users *acl.Users, user *acl.User) {
	w.users = users
	w.user = user
	if user != nil {
		w.mu.Lock()
		w.name = user.Name
		w.generation = user.Born
		w.mu.Unlock()
	}
	w.update()
}

func (w *Identity) update() {
	loggedIn := w.user != nil && (w.authenticated || w.users.Default().NeedsNoAuth())
	w.mustLogIn = w.lockedOut && !w.administrator || !loggedIn && !w.trusted
	w.limited = w.mustLogIn || !w.trusted && !w.administrator && !w.user.Unlimited()
}

// Renew looks up the user of a connection in a new version of the users. It returns false if the user was deleted.
// A login that the log has not confirmed yet is checked again.
func (w *Identity) Renew(now *acl.Users) bool {
	if w.IsProvisional() {
		w.PresentCertificate(now, w.candidates)
		return true
	}
	user := now.Find(w.name)
	switch {
	case !IsSameUser(w.user, user, w.Generation()):
		user = nil
	case w.confirmed:
	case w.byCertificate:
		w.authenticated = w.authenticated && user.On()
	case w.password != nil:
		w.authenticated = w.authenticated && user.Accepts(*w.password)
	default:
		w.authenticated = now.Default().NeedsNoAuth()
	}
	w.setUser(now, user)
	return user != nil
}

// Reauthenticate is like Renew for a connectionless client, whose credentials cover a single request. It clears the
// client's user if those credentials are no longer valid.
func (w *Identity) Reauthenticate(now *acl.Users) {
	user := now.Find(w.name)
	if user != nil && (w.user == nil || user.Born != w.user.Born ||
		w.password != nil && !user.Accepts(*w.password) || w.password == nil && !user.NeedsNoAuth()) {
		user = nil
	}
	w.setUser(now, user)
}

// Survives reports whether the user of the client still exists after a change of users, and returns both versions
// of that user. before may be nil.
func (w *Identity) Survives(old, now *acl.Users) (before, after *acl.User, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before, after = old.Find(w.name), now.Find(w.name)
	ok = IsSameUser(before, after, w.generation)
	if ok {
		w.generation = after.Born
	}
	return before, after, ok
}

// IsSameUser reports whether now is the user of the given generation, rather than a recreated one with the same name.
// Initial users have no generation until they are logged, so they are compared by their rules.
func IsSameUser(before, now *acl.User, generation uint64) bool {
	return now != nil &&
		(now.Born == generation || generation == 0 && before != nil && before.String() == now.String())
}

// Sign stamps a request with its caller and with the version of the users that authorized its calls.
func (w *Identity) Sign(req *fsm.Request) {
	req.Users = w.users.Version
	if w.trusted {
		req.Users = fsm.Unchecked
	}
	if w.limited {
		req.Caller = w.name
	}
}

// Executed notes that the engine has executed a signed request. Unless the request was a local read, that
// confirms the login.
func (w *Identity) Executed(req *fsm.Request) {
	w.confirmed = w.confirmed || !req.Local && req.Users == w.users.Version
}

// Login is the wire form of an Identity, used in a handback.
type Login struct {
	User                     []byte
	Generation               uint64 `json:"Born"`
	Password                 *acl.PasswordHash
	Authenticated, Confirmed bool
	Administrator            bool     `json:",omitempty"`
	ByCertificate            bool     `json:",omitempty"`
	Candidates               []string `json:",omitempty"`
}

// Login exports the identity for Resume on another node.
func (w *Identity) Login() Login {
	return Login{
		User:          []byte(w.Name()),
		Generation:    w.Generation(),
		Password:      w.password,
		Authenticated: w.authenticated,
		Confirmed:     w.confirmed,
		Administrator: w.administrator,
		ByCertificate: w.byCertificate,
		Candidates:    w.candidates,
	}
}

// Resume continues a login that another node has accepted. It returns false if the user does not exist any more.
func (w *Identity) Resume(users *acl.Users, l Login) bool {
	user := users.Find(string(l.User))
	if user == nil || user.Born != l.Generation && user.Name != acl.DefaultName {
		return false
	}
	w.LogIn(users, user, l.Password, l.Confirmed)
	w.authenticated = l.Authenticated
	w.administrator = l.Administrator
	w.byCertificate = l.ByCertificate
	w.candidates = l.Candidates
	return w.Renew(users)
}

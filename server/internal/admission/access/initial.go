package access

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
	"redoubt/internal/system/await"
)

// A node's configuration may include a password and an ACL file, which have three effects:
//
//   - They supply the initial users of a cluster that has none.
//   - If they protect the default user, they lock the node: it requires a password regardless of the cluster's users,
//     until a command removes the password while the node is running.
//   - Once all nodes have the same edit of them, it is applied: see internal/node/settings.
//
// An initial member writes the first two to the log. A node that joined later only locks itself.

// configured holds the users defined by the node's configuration. It is immutable after New.
type configured struct {
	password *acl.PasswordHash // of the default user, or nil
	file     []*acl.User       // the users of the ACL file
	lock     *acl.User         // the default user if it needs a password or is off, or nil
	hasFile  bool              // the ACL file was read
	unusable bool              // the ACL file is invalid or missing
	missing  bool              // the ACL file is mandatory, and does not exist
}

// readConfigured loads the password and the ACL file. An invalid file does not prevent startup, since the cluster may
// already have users. If it has none, nobody can log in.
func (u *Users) readConfigured() (c configured) {
	table, log := u.cfg.Table, u.cfg.Logger
	if u.cfg.Password != "" {
		hash := acl.HashPassword([]byte(u.cfg.Password))
		c.password = &hash
		c.lock = table.DefaultUser(hash)
	}
	var err error
	if u.cfg.Reload != nil {
		c.file, err = table.LoadUsers(u.cfg.File, []byte(u.cfg.Text))
	} else if u.cfg.File != "" {
		c.file, err = u.ReadFile()
	}
	c.hasFile = err == nil && u.cfg.File != ""
	switch at := slices.IndexFunc(c.file, isDefault); {
	case errors.Is(err, fs.ErrNotExist) && u.cfg.FileMissing != nil:
		log.Warn("the ACL file does not exist: this node serves only if the cluster has users",
			zap.String("file", u.cfg.File))
		c.unusable = true
		c.missing = true
	case errors.Is(err, fs.ErrNotExist):
		log.Warn("there is no ACL file yet: ACL SAVE writes it", zap.String("file", u.cfg.File))
	case err != nil:
		log.Error("the ACL file can't be used: unless the cluster has users, "+
			"nobody can log in until it is corrected and this node starts again",
			zap.Error(err))
		c.unusable = true
	case at < 0:
	case !c.file[at].NeedsNoAuth():
		c.lock = c.file[at]
	case c.lock != nil:
		c.file[at] = table.WithLogin(c.file[at], c.lock)
	}
	return c
}

// StartupValues returns the configured password and users.
func (u *Users) StartupValues() startup.Values {
	c := &u.configured
	values := startup.Values{}
	if c.password != nil {
		values[startup.Password] = c.password.Hex()
	}
	if c.hasFile {
		values[startup.ACLFile] = ""
	}
	for _, user := range c.file {
		values[startup.User(user.Name)] = string(user.Encode())
	}
	return values
}

func isDefault(user *acl.User) bool { return user.Name == acl.DefaultName }

// fileLocks reports whether the lock comes from the ACL file.
func (c *configured) fileLocks() bool { return slices.Contains(c.file, c.lock) }

// first returns the users for a cluster that has none.
func (c *configured) first(table *command.Table) []*acl.User {
	switch {
	case c.unusable:
		return []*acl.User{table.NobodyLogsIn()}
	case c.lock == nil || slices.ContainsFunc(c.file, isDefault):
		return c.file
	}
	return append(slices.Clone(c.file), c.lock)
}

// IsLocked reports whether this node demands a password even if the default user of the cluster has none.
func (u *Users) IsLocked() bool { return u.locked.Load() }

// releaseLock lifts the lock once the cluster itself protects the default user, because any later removal of that
// protection supersedes the configuration. The users must be up to date, and u.mu must be held.
func (u *Users) releaseLock() {
	if u.cluster.Version != 0 && !u.cluster.Default().NeedsNoAuth() {
		u.locked.Store(false)
	}
}

// Matches reports whether this node and another one, which is locked or not, agree on whether clients have to log in.
func (u *Users) Matches(locked bool) bool {
	return locked == u.IsLocked() || !u.ofCluster().Default().NeedsNoAuth()
}

// withLock returns the users against which this node checks its clients. A lock from the ACL file may disable the
// default user, so in that case the file's users are added if the cluster lacks them. u.mu must be held.
func (u *Users) withLock(cluster *acl.Users) *acl.Users {
	if !u.IsLocked() || !cluster.Default().NeedsNoAuth() {
		return cluster
	}
	changed := []*acl.User{u.cfg.Table.WithLogin(cluster.Default(), u.configured.lock)}
	for _, user := range u.configured.file {
		if u.configured.fileLocks() && cluster.Find(user.Name) == nil {
			changed = append(changed, user)
		}
	}
	return cluster.Next(cluster.Version, changed, nil)
}

// readLatest brings the users up to date even on a node with local reads, and then releases the lock if it can.
func (u *Users) readLatest() error {
	if err := u.read(true); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.releaseLock()
	return nil
}

// OfferInitial calls ProposeInitial until it succeeds or ctx is done, and then warns about configured users that had no
// effect.
func (u *Users) OfferInitial(ctx context.Context) {
	if u.configured.missing && u.lacksUsers(ctx) {
		u.cfg.FileMissing()
		return
	}
	if u.configured.lock == nil && len(u.configured.file) == 0 {
		return
	}
	for u.engine.View().Leader == 0 || u.readLatest() != nil || u.ProposeInitial() != nil {
		if !await.Sleep(ctx, retryInterval) {
			return
		}
	}
	u.warnOfDifferences()
}

// ApplyConfigured replaces the users of the cluster by the configured ones. It writes nothing if they are the same, so
// that a node with a full disk can still start.
func (u *Users) ApplyConfigured() error {
	if err := u.readLatest(); err != nil {
		return err
	}
	cluster := u.ofCluster()
	if cluster.Version == 0 {
		return u.ProposeInitial()
	}
	want := u.configured.first(u.cfg.Table)
	if len(want) == 0 {
		want = []*acl.User{u.cfg.Table.OpenDefaultUser()}
	}
	if len(want) == len(cluster.All()) && differingUsers(want, cluster) == nil {
		return nil
	}
	if err := u.propose(&fsm.Request{Calls: []fsm.Call{command.SetUsersCall(want)}, Users: fsm.Unchecked}); err != nil {
		return err
	}
	u.cfg.Logger.Warn("the configured users and passwords have replaced those of the last run")
	return u.readLatest()
}

// differingUsers returns the names of the users that are missing from the cluster or have different rules there.
func differingUsers(users []*acl.User, cluster *acl.Users) (names []string) {
	for _, user := range users {
		if theirs := cluster.Find(user.Name); theirs == nil || theirs.String() != user.String() {
			names = append(names, user.Name)
		}
	}
	return names
}

// lacksUsers reports whether the cluster has no users. It waits for a leader, because the state on the disk may lag
// behind the log. It returns false if the context ends first.
func (u *Users) lacksUsers(ctx context.Context) bool {
	for await.Sleep(ctx, retryInterval) {
		if u.cfg.Loading() || u.engine.View().Leader == 0 {
			continue
		}
		if err := u.readLatest(); err == nil {
			return u.ofCluster().Version == 0
		}
	}
	return false
}

// areInitial reports whether the current users come from the configuration, and are unknown to the log.
func (u *Users) areInitial() bool { return u.pending.Load() && u.Current().Version == 0 }

// ProposeInitial writes the initial users and the lock to the log if the cluster needs them. A call that may change
// users must wait for it, or the change could be overwritten. The error is reported for that unexecuted call, so it is
// never nodeinfo.ErrUncertain.
func (u *Users) ProposeInitial() error {
	if err := u.proposeFirst(); err != nil {
		return err
	}
	for u.IsLocked() && u.ofCluster().Default().NeedsNoAuth() && !u.cfg.HasJoined() {
		if err := u.proposeLock(); !errors.Is(err, nodeinfo.ErrUsersChanged) {
			return err
		}
	}
	return nil
}

// proposeFirst writes the initial users to the log, unless the cluster has users.
func (u *Users) proposeFirst() error {
	if !u.areInitial() {
		return nil
	}
	if u.cfg.HasJoined() {
		return u.withdrawInitial()
	}
	req := &fsm.Request{Calls: []fsm.Call{command.SetPasswordCall(true, u.configured.password)}, Users: fsm.Unchecked}
	if len(u.configured.file) > 0 {
		// This request is signed with version 0, so the engine rejects it if the users were ever changed.
		req = &fsm.Request{Calls: []fsm.Call{command.SetUsersCall(u.configured.first(u.cfg.Table))}}
	}
	if err := u.propose(req); err != nil && !errors.Is(err, nodeinfo.ErrUsersChanged) {
		return err
	}
	u.Refresh()
	if u.pending.Swap(false) {
		u.cfg.Logger.Info("the users of the cluster are initialised, from a node's settings or by earlier commands")
	}
	return nil
}

// withdrawInitial replaces the initial users with the cluster's users, even if there are none.
func (u *Users) withdrawInitial() error {
	if err := u.readLatest(); err != nil {
		return err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.initial = nil
	if u.cluster.Version == 0 {
		u.adopt(fsm.NewUsers(0), 0)
	}
	u.pending.Store(false)
	return nil
}

// proposeLock brings the users up to date, and writes the lock to the log if the default user of the cluster needs no
// password.
func (u *Users) proposeLock() error {
	if err := u.readLatest(); err != nil {
		return err
	}
	cluster := u.ofCluster()
	if !cluster.Default().NeedsNoAuth() || !u.IsLocked() {
		return nil
	}
	req := &fsm.Request{
		Calls: []fsm.Call{command.SetPasswordCall(false, u.configured.password)},
		Users: cluster.Version,
	}
	if u.configured.fileLocks() {
		req.Calls[0] = command.SetUsersCall(u.Current().All()) // the request is rejected if they are newer than cluster
	}
	if err := u.propose(req); err != nil {
		return err
	}
	u.Refresh()
	u.cfg.Logger.Warn("the cluster admitted clients without a password: " +
		"all nodes now demand the login that this node was started with")
	return nil
}

// propose executes a request with one call that changes users.
func (u *Users) propose(req *fsm.Request) error {
	switch err := u.engine.ForNode(req); {
	case errors.Is(err, nodeinfo.ErrUncertain):
		return nodeinfo.ErrNoLeader
	case err != nil:
		return err
	case req.Replies[0].IsError():
		return nodeinfo.Refusal{Reply: req.Replies[0]}
	}
	return nil
}

func (u *Users) ofCluster() *acl.Users {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.cluster
}

// warnOfDifferences logs a warning if the configured users differ from the cluster's although they were not
// edited. Edits are reported where they are applied.
func (u *Users) warnOfDifferences() {
	own := u.StartupValues()
	own[startup.Server] = ""
	edited := u.engine.Settings().Startup.Record().Unsettled(own.Digests())
	isEdited := func(name string) bool { return slices.Contains(edited, startup.User(name)) }
	u.Refresh() // an edit may just have been applied
	cluster := u.ofCluster()
	log := u.cfg.Logger
	c := &u.configured
	switch user := cluster.Default(); {
	case user.NeedsNoAuth() && u.IsLocked():
		log.Warn("this node demands a login, but the cluster that it has joined has no password; " +
			"CONFIG SET requirepass protects all nodes")
	case c.password == nil || user.NeedsNoAuth() || cluster.Version == 0:
	case c.fileLocks() && c.lock.On() && !c.lock.Accepts(*c.password):
		log.Warn("requirepass has no effect: the ACL file gives the default user another password; edit it there")
	case slices.Contains(edited, startup.Password) || isEdited(acl.DefaultName):
	case !user.On():
		log.Warn("requirepass has no effect: the default user of the cluster is off")
	case !user.Accepts(*c.password):
		log.Warn("requirepass has no effect: the default user of the cluster has another password; " +
			"CONFIG SET requirepass changes it")
	}
	if differing := slices.DeleteFunc(differingUsers(c.file, cluster), isEdited); len(differing) > 0 {
		log.Warn("users in the ACL file have no effect: the cluster lacks them or has other rules for them; "+
			"ACL LOAD replaces its users",
			zap.Strings("users", differing))
	}
}

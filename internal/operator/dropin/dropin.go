// Package dropin implements the extra steps for running as redis-server: dropping root privileges, loading and saving
// Redis's data files, and applying the configuration before the first client is served.
package dropin

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/interop/redisconf"
	"redoubt/internal/interop/redisdata"
	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/advice"
	"redoubt/internal/redis/saving"
	"redoubt/internal/settings"
	"redoubt/internal/system/privilege"
	"redoubt/server"
)

// userVariable names the user as whom the node runs if root starts it. The image sets it. The program drops root
// itself, because an entry point sees neither a server below sh -c nor the directory in a redis.conf.
const userVariable = "REDIS_SERVER_USER"

// Instance is a node that runs as redis-server.
type Instance struct {
	*saving.Saver
	settings *settings.Node
	dir      *redisdata.Dir
	log      *zap.Logger
	store    *store // set by Start
}

// Prepare runs before the node opens any file or port, and completes its settings.
func Prepare(s *settings.Node, log *zap.Logger) (*Instance, error) {
	logFindings(s.Redis.Findings, log)
	files := s.Redis.Persistence
	if datadir.HasData(files.Dir) {
		return nil, fmt.Errorf("%s is the data directory of a node, not that of Redis: start the program as redoubt",
			files.Dir)
	}
	if err := dropRoot(s, log); err != nil {
		return nil, advice.ToolError(err)
	}
	dir, err := redisdata.Claim(files, log)
	if err != nil {
		return nil, advice.ToolError(err)
	}
	if datadir.IdentityIn(dir.DataDir()).Others {
		return nil, fmt.Errorf("%s belongs to a cluster of several nodes, and redis-server runs a single one: "+
			"start the program as redoubt", dir.DataDir())
	}
	in := &Instance{Saver: saving.New(files.Config, log), settings: s, dir: dir, log: log}
	s.Config.DataDir = dir.DataDir()
	s.Config.LoadRedis = in.loader().load
	s.Server.Saver = in.Saver
	s.Server.Users = s.Redis.Users
	s.Server.ReloadUsers = s.Redis.ReloadUsers
	return in, nil
}

func (in *Instance) loader() loader { return loader{settings: in.settings, dir: in.dir, log: in.log} }

// Start loads a prepared node, applies its users and settings, and starts the Saver. The server must not serve before
// Start returns.
func (in *Instance) Start(node *redoubt.Node, srv *server.Server) error {
	if err := node.Load(); err != nil {
		return err
	}
	lastWrite := node.Engine().LastWrite(0)
	if err := srv.ApplyConfig(); err != nil {
		return err
	}
	in.store = &store{
		env:         in.settings.Env,
		engine:      node.Engine(),
		dir:         in.dir,
		incarnation: datadir.IdentityIn(in.dir.DataDir()).Incarnation,
		log:         in.log,
	}
	at := in.store.counts()
	if node.Engine().Settings().Following.Active { // such a node writes without any client
		lastWrite = at.index
	}
	saved, err := in.dir.Confirm(in.store.position(at), lastWrite)
	if err != nil {
		return advice.ToolError(err)
	}
	if !saved {
		at = counts{}
	}
	in.store.saved.Store(&baseline{counts: at})
	if err := in.store.checkRoom(in.dir.SaveBytes(), in.store.reserve()); err != nil {
		in.log.Warn("saves, and so a rollback, will probably fail", zap.Error(err))
	}
	in.Saver.Start(in.store)
	return nil
}

// Stop ends the saves. It must be called after the last client has gone, and before the node is closed.
func (in *Instance) Stop() error {
	defer in.Close()
	if !in.SavesAtShutdown() && in.Changes() > 0 {
		in.log.Warn("stopping without a save: the node keeps the latest writes, but Redis's files lack them")
	}
	if err := in.SaveAtShutdown(); err != nil {
		return advice.ToolError(fmt.Errorf("the node has all its data, but Redis's files are not current: %w", err))
	}
	return nil
}

// Progress returns when a save last wrote something.
func (in *Instance) Progress() time.Time { return time.Unix(0, in.store.progress.Load()) }

func logFindings(findings []redisconf.Finding, log *zap.Logger) {
	var ignored []string
	for _, f := range findings {
		switch {
		case f.Verdict == redisconf.NoEquivalent:
			log.Warn("a setting does not have its full effect",
				zap.String("setting", f.Setting), zap.String("reason", f.Remark))
		case f.Verdict == redisconf.NotNeeded && !f.Overridden && !slices.Contains(ignored, f.Setting):
			ignored = append(ignored, f.Setting)
		}
	}
	if ignored != nil {
		log.Warn("settings of Redis have no effect on the running node", zap.Strings("settings", ignored))
	}
	log.Warn("this is Redoubt: every write is synced and outlives restarts, whatever save, appendonly and " +
		"appendfsync say. " + redisdata.Warning)
}

// dropRoot drops root privileges, honouring the same environment variables as Redis's entry point. Like that script, it
// stays root if it lacks a required capability.
func dropRoot(s *settings.Node, log *zap.Logger) error {
	variable := func(name string) string {
		value, _ := s.Env.LookupEnv(name)
		return value
	}
	if os.Geteuid() != 0 || variable(userVariable) == "" || variable("SKIP_DROP_PRIVS") != "" {
		return nil
	}
	user, err := privilege.ParseUser(variable(userVariable))
	if err != nil {
		return fmt.Errorf("%s: %w", userVariable, err)
	}
	err = user.Probe()
	if err == nil && variable("SKIP_FIX_PERMS") == "" {
		err = takeOver(s, user)
	}
	if err != nil {
		log.Warn("the node runs as root, because it cannot change its user or the owner of its files", zap.Error(err))
		return nil
	}
	log.Info("dropping root; SKIP_DROP_PRIVS=1 prevents that", zap.Int("uid", user.UID))
	return user.Become()
}

// takeOver gives the user the files of Redis, and any new volume for the archive or the Unix socket.
func takeOver(s *settings.Node, user privilege.User) error {
	for _, volume := range []string{s.Config.Archive, filepath.Dir(s.Server.UnixSocket)} {
		if entries, err := os.ReadDir(volume); err == nil && len(entries) == 0 && filepath.IsAbs(volume) {
			_ = user.TakeOver(volume, nil) // its first use reports a missing permission
		}
	}
	dir := s.Redis.Persistence
	files := redisdata.Paths(dir)
	if filepath.Dir(s.Redis.ACLFile) == filepath.Clean(dir.Dir) {
		files = append(files, s.Redis.ACLFile)
	}
	if info, err := os.Lstat(s.Redis.Host.LogFile); err == nil && info.Mode().IsRegular() {
		files = append(files, s.Redis.Host.LogFile) // a restart opens it again
	}
	return user.TakeOver(dir.Dir, files)
}

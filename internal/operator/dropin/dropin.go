// Package dropin implements the extra startup steps for running as redis-server: dropping root privileges, importing
// the Redis data files once, and applying the configuration before the first client is served.
package dropin

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"go.uber.org/zap"

	"redoubt"
	"redoubt/internal/interop/redisconf"
	"redoubt/internal/interop/redisdata"
	"redoubt/internal/node/datadir"
	"redoubt/internal/operator/advice"
	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/privilege"
	"redoubt/server"
)

// userVariable names the user as whom the node runs if root starts it. The image sets it. The program drops root
// itself, because an entry point sees neither a server below sh -c nor the directory in a redis.conf.
const userVariable = "REDIS_SERVER_USER"

func dirOf(s *settings.Node, log *zap.Logger) redisdata.Dir {
	return redisdata.Dir{Persistence: s.Redis.Persistence, DataDir: s.Config.DataDir, Log: log}
}

// Prepare runs before the node opens any file or port, and completes its settings.
func Prepare(s *settings.Node, log *zap.Logger) error {
	logFindings(s.Redis.Findings, log)
	dir := dirOf(s, log)
	if redoubt.HasData(dir.Dir) {
		return fmt.Errorf("%s is the data directory of a node, not that of Redis: start the program as redoubt",
			dir.Dir)
	}
	if err := dropRoot(s, dir, log); err != nil {
		return advice.ToolError(err)
	}
	if datadir.IdentityIn(dir.DataDir).Others {
		return fmt.Errorf("%s belongs to a cluster of several nodes, and redis-server runs a single one: "+
			"start the program as redoubt", dir.DataDir)
	}
	l := loader{settings: s, dir: dir, log: log}
	env := *s.Env
	env.DropIn = &osenv.DropIn{Found: l.found, Users: s.Redis.Users, ReloadUsers: s.Redis.ReloadUsers}
	s.Config.Internal = &env
	s.Server.Internal = &env
	return nil
}

// Start loads a prepared node, and applies its users and settings. The server must not serve before Start returns.
func Start(s *settings.Node, node *redoubt.Node, srv *server.Server, log *zap.Logger) error {
	if err := dirOf(s, log).Confirm(); err != nil {
		return advice.ToolError(err)
	}
	if err := node.Load(); err != nil {
		return err
	}
	return srv.Internal().ApplyConfig()
}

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
func dropRoot(s *settings.Node, dir redisdata.Dir, log *zap.Logger) error {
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
		err = takeOver(s, dir, user)
	}
	if err != nil {
		log.Warn("the node runs as root, because it cannot change its user or the owner of its files", zap.Error(err))
		return nil
	}
	log.Info("dropping root; SKIP_DROP_PRIVS=1 prevents that", zap.Int("uid", user.UID))
	return user.Become()
}

// takeOver gives the user the files of Redis, and any new volume for the archive or the Unix socket.
func takeOver(s *settings.Node, dir redisdata.Dir, user privilege.User) error {
	for _, volume := range []string{s.Config.Archive, filepath.Dir(s.Server.UnixSocket)} {
		if entries, err := os.ReadDir(volume); err == nil && len(entries) == 0 && filepath.IsAbs(volume) {
			_ = user.TakeOver(volume, nil) // its first use reports a missing permission
		}
	}
	files := dir.Paths()
	if filepath.Dir(s.Redis.ACLFile) == filepath.Clean(dir.Dir) {
		files = append(files, s.Redis.ACLFile)
	}
	if info, err := os.Lstat(s.Redis.Host.LogFile); err == nil && info.Mode().IsRegular() {
		files = append(files, s.Redis.Host.LogFile) // a restart opens it again
	}
	return user.TakeOver(dir.Dir, files)
}

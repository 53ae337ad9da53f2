package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/alecthomas/kong"

	"redoubt"
	"redoubt/server"
)

// parameters returns the parameters of the settings file, together with the flags for cluster-wide settings that were given.
// A flag that names its default counts as given, so that the node can warn if the cluster has another value.
func (s *nodeFlags) parameters(parsed *kong.Context, file *settingsFile) (map[string]string, error) {
	number := func(n int64) string { return strconv.FormatInt(n, 10) }
	values := map[string]string{"appendfsync": s.Appendfsync, "maxmemory": number(int64(s.Maxmemory)), "maxmemory-policy": s.MaxmemoryPolicy,
		"maxmemory-samples": number(s.MaxmemorySamples), "lfu-log-factor": number(s.LFULogFactor), "lfu-decay-time": number(s.LFUDecayTime)}
	all := make(map[string]string)
	maps.Copy(all, file.Parameters)
	for _, flag := range parsed.Flags() {
		value := values[flag.Name]
		// The path has the flags of the command line and of the file.
		if value == "" || !inEnvironment(flag) && !slices.ContainsFunc(parsed.Path, func(p *kong.Path) bool { return p.Flag == flag }) {
			continue
		}
		if _, err := server.CheckParameter(flag.Name, value); err != nil {
			return nil, fmt.Errorf("--%s: %w", flag.Name, err)
		}
		all[flag.Name] = value
	}
	return all, nil
}

// defaultPassword returns the password for the default user. Nobody knows the random one that convert-config has written, so it
// counts only at a first start whose settings name no ACL file. A file that is named but missing keeps clients out by itself.
func (s *nodeFlags) defaultPassword(file *settingsFile) string {
	if !s.ResetPassword && s.Requirepass == file.fallback && (s.Aclfile != "" || redoubt.NodeIn(s.DataDir) != 0) {
		return ""
	}
	return s.Requirepass
}

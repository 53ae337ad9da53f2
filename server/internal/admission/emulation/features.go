package emulation

import (
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/link"
)

// Features reports the cluster's capabilities as a Redis version and module list.
type Features struct {
	Version func() uint32 // of the cluster, as far as this node has applied it
	Shards  link.Cluster
}

// redisVersion1 replaces resp.RedisVersion in a cluster of version 1, which lacks the commands of Redis 8.
const redisVersion1 = "7.2.6"

// RedisVersion returns the version of Redis that the server reports.
func (f *Features) RedisVersion() string {
	if f.Version() < gate.Redis8 {
		return redisVersion1
	}
	return resp.RedisVersion
}

// ModuleVersion is how Redis 8.0.0 numbers its modules.
const ModuleVersion = 80000

// Modules returns the names of the Redis modules whose commands work in this cluster. Clients use the list for feature
// detection.
func (f *Features) Modules() (names []string) {
	if f.Version() < gate.Documents {
		return nil
	}
	v := f.Shards.View()
	names = make([]string, 0, len(command.Modules))
	for _, m := range command.Modules {
		if m.Category != command.CategorySearch || v == nil || v.Map.Placement != nil {
			names = append(names, m.Name)
		}
	}
	return names
}

// ModuleList returns the MODULE LIST reply, which HELLO also includes.
func (f *Features) ModuleList() resp.Reply {
	return resp.ArrayFrom(f.Modules(), func(name string) resp.Reply { return moduleReplies[name] })
}

// moduleReplies holds the elements of ModuleList by name. All clients share them.
var moduleReplies = func() map[string]resp.Reply {
	replies, text := map[string]resp.Reply{}, resp.NewBulkString
	for _, m := range command.Modules {
		replies[m.Name] = resp.NewMap([]resp.Reply{
			text("name"), text(m.Name), text("ver"), resp.NewInt(ModuleVersion), text("path"), text(""), text("args"),
			resp.NewArray(nil),
		})
	}
	return replies
}()

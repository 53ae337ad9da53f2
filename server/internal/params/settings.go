package params

import (
	"math"
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/redis/replication"
)

// EvictionPolicies are the values of maxmemory-policy, in the order in which the errors of Redis list them.
var EvictionPolicies = []string{
	"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl",
	"allkeys-lru", "allkeys-lfu", "allkeys-random", "noeviction",
}

// Settings returns the parameters that are stored in the replicated state, which current reads.
func Settings(current func() fsm.Settings) []Parameter {
	setting := func(name, alias string, check func(string) (string, error)) Parameter {
		return Parameter{
			Name:    name,
			Alias:   alias,
			Check:   check,
			setting: true,
			Get:     func() string { return settingValue(current(), name) },
		}
	}
	count := Int(0, math.MaxInt64)
	size := Bytes(0, math.MaxInt64)
	all := []Parameter{
		setting("appendfsync", "", fsyncMode),
		setting("hash-max-listpack-entries", "hash-max-ziplist-entries", count),
		setting("hash-max-listpack-value", "hash-max-ziplist-value", size),
		setting("hll-sparse-max-bytes", "", size),
		setting("lfu-decay-time", "", Int(0, math.MaxInt32)),
		setting("lfu-log-factor", "", Int(0, math.MaxInt32)),
		setting("list-max-listpack-size", "list-max-ziplist-size", Int(math.MinInt32, math.MaxInt32)),
		setting("lua-instruction-limit", "", Int(1000, instructionsMax)),
		setting("maxmemory", "", Bytes(0, math.MaxInt64)),
		setting("maxmemory-policy", "", OneOf(EvictionPolicies...)),
		setting("maxmemory-samples", "", Int(1, math.MaxInt32)),
		setting("notify-keyspace-events", "", eventClasses),
		setting(command.TargetName, "", OneOf(replication.TargetNames()...)),
		setting(command.ApproximationName, "", Bool),
		setting("set-max-intset-entries", "", count),
		setting("set-max-listpack-entries", "", count),
		setting("set-max-listpack-value", "", count),
		setting("stream-node-max-bytes", "", size),
		setting("stream-node-max-entries", "", count),
		setting("zset-max-listpack-entries", "zset-max-ziplist-entries", count),
		setting("zset-max-listpack-value", "zset-max-ziplist-value", size),
	}
	policies := OneOf(append([]string{command.InheritedPolicy}, EvictionPolicies...)...)
	for db := range fsm.Databases {
		maxMemory, policy := command.DatabaseLimitNames(db)
		all = append(all, setting(maxMemory, "", size), setting(policy, "", policies))
	}
	return all
}

// Fence returns the setting min-replicas-to-write. members is nil if there is no node yet.
func Fence(current func() fsm.Settings, members func() []nodeinfo.Member) Parameter {
	own := "0" // each node remembers its value until the cluster version allows storing one
	return Parameter{
		Name:    command.FenceName,
		Alias:   "min-slaves-to-write",
		Check:   func(value string) (string, error) { return checkReplicasToWrite(value, members) },
		Apply:   func(value string) { own = value },
		setting: true,
		Get: func() string {
			if s := current(); command.WasSet(s, command.FenceName) {
				return settingValue(s, command.FenceName)
			}
			return own
		},
	}
}

// instructionsMax is the highest lua-instruction-limit. A script takes several minutes for that many instructions,
// during which no node applies anything else.
const instructionsMax = 10_000_000_000

func settingValue(settings fsm.Settings, name string) string {
	value, _ := command.SettingValue(settings, name)
	return value
}

// isDefault reports whether a setting of the cluster has its default value.
func isDefault(settings fsm.Settings, name string) bool {
	if name == command.ApproximationName { // its default depends on the history of the cluster
		return !command.WasSet(settings, name)
	}
	return settingValue(settings, name) == defaultValue(settings, name)
}

func defaultValue(settings fsm.Settings, name string) string {
	return settingValue(fsm.Settings{Version: settings.Version, Packing: fsm.DefaultPacking}, name)
}

// SettingChanges returns the names and values that give the cluster the settings among the parameters of a
// configuration, and the defaults of all others.
func (t *Table) SettingChanges(parameters map[string]string, current fsm.Settings, log *zap.Logger) (pairs []string) {
	configured := t.SettingsIn(parameters, log)
	for _, name := range slices.Concat(command.SettingGroups()...) {
		want, given := configured[name]
		switch {
		case name == "notify-keyspace-events": // CONFIG GET may show fewer letters
			if events, _ := command.ParseEvents(parameters[name]); events != current.Events {
				pairs = append(pairs, name, parameters[name])
			}
			continue
		case given:
		case command.IsForReplicas(name): // a restart must neither cut off replicas nor lift the fence
			continue
		case name == command.ApproximationName: // its default depends on the history of the cluster
			continue
		default:
			want = defaultValue(current, name)
		}
		if want != settingValue(current, name) {
			pairs = append(pairs, name, want)
		}
	}
	return pairs
}

// SettingsIn returns the settings of the cluster among the parameters of a configuration, by their current names and
// with their values as CONFIG GET shows them.
func (t *Table) SettingsIn(parameters map[string]string, log *zap.Logger) map[string]string {
	settings := make(map[string]string)
	for name, value := range parameters {
		p := t.byName[name]
		if p == nil || !p.setting {
			continue
		}
		if checked, err := p.Check(value); err != nil {
			log.Warn("a setting is ignored", zap.String("name", name), zap.Error(err))
		} else {
			settings[p.Name] = asShown(p.Name, checked)
		}
	}
	return settings
}

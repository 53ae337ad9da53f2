package command

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/replication"
	"redoubt/internal/redis/resp"
)

// settings are the numeric cluster-wide CONFIG parameters.
var settings = map[string]func(s *fsm.Settings) *int64{
	"maxmemory":                 func(s *fsm.Settings) *int64 { return &limitOf(s).MaxMemory },
	"maxmemory-samples":         func(s *fsm.Settings) *int64 { return &limitOf(s).Samples },
	"lua-instruction-limit":     func(s *fsm.Settings) *int64 { return &s.Instructions },
	"lfu-log-factor":            func(s *fsm.Settings) *int64 { return &limitOf(s).LogFactor },
	"lfu-decay-time":            func(s *fsm.Settings) *int64 { return &limitOf(s).DecayTime },
	"hash-max-listpack-entries": func(s *fsm.Settings) *int64 { return &s.Packing.HashEntries },
	"hash-max-listpack-value":   func(s *fsm.Settings) *int64 { return &s.Packing.HashValue },
	"set-max-intset-entries":    func(s *fsm.Settings) *int64 { return &s.Packing.IntsetEntries },
	"set-max-listpack-entries":  func(s *fsm.Settings) *int64 { return &s.Packing.SetEntries },
	"set-max-listpack-value":    func(s *fsm.Settings) *int64 { return &s.Packing.SetValue },
	"zset-max-listpack-entries": func(s *fsm.Settings) *int64 { return &s.Packing.ZSetEntries },
	"zset-max-listpack-value":   func(s *fsm.Settings) *int64 { return &s.Packing.ZSetValue },
	"list-max-listpack-size":    func(s *fsm.Settings) *int64 { return &s.Packing.ListSize },
	"stream-node-max-bytes":     func(s *fsm.Settings) *int64 { return &s.Packing.StreamBytes },
	"stream-node-max-entries":   func(s *fsm.Settings) *int64 { return &s.Packing.StreamEntries },
	"hll-sparse-max-bytes":      func(s *fsm.Settings) *int64 { return &s.Packing.SparseBytes },
}

const (
	policyName = "maxmemory-policy"
	eventsName = "notify-keyspace-events"
	fsyncName  = "appendfsync"
)

// ApproximationName is the setting that allows approximate searches for vectors.
const ApproximationName = "search-approximate-vectors"

// The settings for Redis replicas.
const (
	TargetName = "replicate-for"
	FenceName  = "min-replicas-to-write"
)

// IsForReplicas reports whether name is one of the settings for Redis replicas.
func IsForReplicas(name string) bool { return name == TargetName || name == FenceName }

// limitNames are the data set's memory limit and eviction settings. They are stored together, so setting one marks all
// of them as set.
var limitNames = []string{"maxmemory", policyName, "maxmemory-samples", "lfu-log-factor", "lfu-decay-time"}

// unsetChecks report whether a setting was never set. Node configurations only supply such settings, so the state must
// tell them from ones that were set to their defaults. A new setting reserves the zero value of its field for "never
// set", which also leaves the state hash unchanged, and adds an entry here.
var unsetChecks = map[string]func(s fsm.Settings) bool{
	fsyncName: func(s fsm.Settings) bool { return s.Fsync == fsm.FsyncDefault },
}

// chosenNames are the settings whose zero value is valid, and which have a bit in fsm.Settings.Chosen instead, in the
// order of the bits. The databases take the remaining, highest bits, so the array cannot grow.
var chosenNames = [32 - fsm.Databases]string{
	eventsName, "lua-instruction-limit", "hash-max-listpack-entries", "hash-max-listpack-value",
	"set-max-intset-entries", "set-max-listpack-entries", "set-max-listpack-value", "zset-max-listpack-entries",
	"zset-max-listpack-value", "list-max-listpack-size", "stream-node-max-bytes", "stream-node-max-entries",
	"hll-sparse-max-bytes", ApproximationName, TargetName, FenceName,
}

// chosenBit returns the bit of a setting in fsm.Settings.Chosen, or 0.
func chosenBit(name string) uint32 {
	if i := slices.Index(chosenNames[:], name); i >= 0 {
		return 1 << i
	}
	if d, found := findDatabaseSetting(name); found {
		return 1 << (31 - d.db)
	}
	return 0
}

// SettingGroups returns the names of all cluster-wide settings. WasSet is the same for all names in a group.
func SettingGroups() [][]string {
	// The databases come first, so that the policy of the data set never applies to one that has its own.
	groups := append(slices.Collect(slices.Chunk(databaseNames, 2)), limitNames)
	singles := append(slices.Sorted(maps.Keys(unsetChecks)), chosenNames[:]...)
	return slices.AppendSeq(groups, slices.Chunk(singles, 1))
}

// IsOfOneShard reports whether a cluster-wide setting has a separate value on each shard.
func IsOfOneShard(name string) bool { return slices.Contains(limitNames, name) || IsForReplicas(name) }

// HasSetting reports whether the cluster version allows changes of a cluster-wide setting.
func HasSetting(s fsm.Settings, name string) bool {
	if IsDatabaseLimit(name) {
		return s.Version >= gate.DatabaseLimits
	}
	if name == ApproximationName {
		return s.Version >= gate.IndexStructures
	}
	if IsForReplicas(name) {
		return s.Version >= gate.Replicas
	}
	return name != fsyncName || s.Version >= gate.AppendFsync
}

// ValueVersion returns the cluster version that added a value to a setting that existed before, or 0.
func ValueVersion(name, value string) uint32 {
	if name == TargetName && strings.HasPrefix(value, "redis-7.4") {
		return gate.Redis74Replicas
	}
	return 0
}

// AwaitsDefault reports whether a setting may still change automatically when a new cluster advances past version 1.
func AwaitsDefault(s fsm.Settings, name string) bool {
	return name == ApproximationName && s.Version <= gate.First
}

// WasSet reports whether a cluster-wide setting was ever set. Before gate.ChosenSettings, most settings left no trace
// of being set to their defaults.
func WasSet(s fsm.Settings, name string) bool {
	switch {
	case unsetChecks[name] != nil:
		return !unsetChecks[name](s)
	case name == ApproximationName:
		return s.Chosen&chosenBit(name) != 0
	case slices.Contains(limitNames, name):
		return s.Limit != fsm.Limit{}
	}
	current, _ := SettingValue(s, name)
	standard, _ := SettingValue(fsm.Settings{Version: s.Version, Packing: fsm.DefaultPacking}, name)
	return s.Chosen&chosenBit(name) != 0 || current != standard
}

// fsyncValues are the values of appendfsync that clients can set.
var fsyncValues = map[string]fsm.Fsync{"always": fsm.FsyncAlways, "everysec": fsm.FsyncEverySec}

// limitOf returns the data set limit for modification. Modifying one field also persists the defaults of the others.
func limitOf(s *fsm.Settings) *fsm.Limit {
	s.Limit = s.Limit.OrDefault()
	return &s.Limit
}

// SettingValue returns the value of a cluster-wide CONFIG parameter. ok is false for any other name.
func SettingValue(s fsm.Settings, name string) (value string, ok bool) {
	if d, found := findDatabaseSetting(name); found {
		return d.value(&s), true
	}
	switch {
	case name == policyName:
		return limitOf(&s).Policy.String(), true
	case name == eventsName:
		return FormatEvents(s.Events), true
	case name == fsyncName && s.Fsync == fsm.FsyncEverySec:
		return "everysec", true
	case name == fsyncName:
		return "always", true
	case name == ApproximationName && s.Approximates:
		return "yes", true
	case name == ApproximationName:
		return "no", true
	case name == TargetName:
		return s.Replication.Target.String(), true
	case name == FenceName:
		return strconv.Itoa(int(s.Replication.MinReplicas)), true
	case name == "lua-instruction-limit":
		return strconv.FormatInt(instructionLimit(s), 10), true
	}
	number := settings[name]
	if number == nil {
		return "", false
	}
	return strconv.FormatInt(*number(&s), 10), true
}

// AsShown returns a value from SettingValue as CONFIG GET shows it. Redis omits the event class n after A, although A
// does not include it.
func AsShown(name, value string) string {
	if name == eventsName && strings.HasPrefix(value, "An") {
		return "A" + value[2:]
	}
	return value
}

// setSetting sets a parameter. It returns false if the parameter is unknown or the value is invalid.
func setSetting(s *fsm.Settings, name, value string) bool {
	if s.Version >= gate.ChosenSettings {
		s.Chosen |= chosenBit(name)
	}
	if d, found := findDatabaseSetting(name); found {
		return HasSetting(*s, name) && d.set(s, value)
	}
	if name == policyName {
		policy, ok := fsm.ParsePolicy(value)
		limitOf(s).Policy = policy
		return ok
	}
	if name == eventsName {
		events, ok := ParseEvents(value)
		s.Events = events
		return ok
	}
	if name == ApproximationName && HasSetting(*s, name) {
		s.Approximates = value == "yes"
		return value == "yes" || value == "no"
	}
	if name == TargetName && HasSetting(*s, name) {
		target, ok := replication.ParseTarget(value)
		s.Replication.Target = target
		return ok && s.Version >= ValueVersion(name, value)
	}
	if name == FenceName && HasSetting(*s, name) {
		n, err := strconv.ParseUint(value, 10, 31)
		s.Replication.SetMinReplicas(int32(n))
		return err == nil
	}
	if name == fsyncName && HasSetting(*s, name) {
		s.Fsync = fsyncValues[value]
		return s.Fsync != fsm.FsyncDefault
	}
	number := settings[name]
	n, ok := parseInt([]byte(value))
	if number == nil || !ok {
		return false
	}
	*number(s) = n
	return s.Valid()
}

// SetConfigCall returns the call that sets cluster-wide parameters, given as names and values. With once, the call only
// sets a default: it has no effect if the first parameter was ever set. Before gate.ChosenSettings, that is checked
// only for appendfsync, and the limit of the data set stands for all other parameters.
func SetConfigCall(once bool, pairs ...string) fsm.Call {
	args := [][]byte{[]byte("SETCONFIG"), []byte("ALWAYS")}
	if once {
		args[1] = []byte("ONCE")
	}
	for _, word := range pairs {
		args = append(args, []byte(word))
	}
	return fsm.Call{Args: args}
}

// SetConfigFromFileCall is like CONFIG SET, except that it does not confirm replicate-for: see replication.State.
func SetConfigFromFileCall(pairs ...string) fsm.Call {
	call := SetConfigCall(false, pairs...)
	call.Args[1] = []byte("FILE")
	return call
}

func cmdSetConfig(tx *fsm.Txn, args [][]byte) resp.Reply {
	s := tx.Settings()
	wasSet := s.Limit != (fsm.Limit{})
	if len(args) > 2 &&
		(s.Version >= gate.ChosenSettings || s.Version >= gate.AppendFsync && string(args[2]) == fsyncName) {
		wasSet = WasSet(s, string(args[2]))
	}
	if wasSet && isOption(args[1], "ONCE") {
		return resp.NewInt(0)
	}
	r := &s.Replication
	for i := 2; i+1 < len(args); i += 2 {
		if !setSetting(&s, string(args[i]), string(args[i+1])) {
			return errSyntax
		}
		if string(args[i]) == TargetName {
			r.Confirmed = isOption(args[1], "ALWAYS")
		}
	}
	if r.IsInUse() && tx.Ownership() != nil {
		return errorf("a sharded cluster can have neither Redis replicas nor a write fence")
	}
	if r.Target != tx.Replication().Target {
		r.Break(tx.Rand())
		r.EnsureLineage(tx.Rand())
		r.Heartbeat = tx.ToClock(tx.Now())
	}
	tx.SetSettings(s)
	return resp.OK
}

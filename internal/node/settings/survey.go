package settings

import (
	"slices"

	"redoubt/fsm"
	"redoubt/internal/cluster/startup"
	"redoubt/internal/command"
	"redoubt/internal/redis/acl"
)

// survey compares a node's values with one state of its cluster.
type survey struct {
	own, digests Values
	cluster      fsm.Settings
	record       startup.Record
	others       []uint64 // the nodes that have to agree
}

func newSurvey(own Values, cluster fsm.Settings, others []uint64) *survey {
	return &survey{
		own:     own,
		digests: own.Digests(),
		cluster: cluster,
		record:  cluster.Startup.Record(),
		others:  others,
	}
}

func (s *survey) current(setting string) string {
	value, _ := command.SettingValue(s.cluster, setting)
	return value
}

// resultOf returns the value that a setting would have if v were applied.
func (s *survey) resultOf(v Values, setting string) string {
	if v.Has(setting) {
		return v[setting]
	}
	return s.current(setting)
}

// differs reports whether this node has a value for a setting that is not in effect.
func (s *survey) differs(setting string) bool {
	return s.own.Has(setting) && (s.own[setting] != s.current(setting) || command.AwaitsDefault(s.cluster, setting))
}

// unsetGroups returns the groups of settings that have never been set, and that this node's values would change.
func (s *survey) unsetGroups() [][]string {
	return slices.DeleteFunc(command.SettingGroups(), func(group []string) bool {
		return command.WasSet(s.cluster, group[0]) || !slices.ContainsFunc(group, s.differs)
	})
}

// isSupported reports whether the cluster version permits this node's values for a group of settings.
func (s *survey) isSupported(group []string) bool {
	name := group[0]
	return command.HasSetting(s.cluster, name) && s.cluster.Version >= command.ValueVersion(name, s.own[name])
}

// change returns the name and value with which command.StartupCall applies an entry, or nil if there is nothing to do.
func (s *survey) change(entry string) []string {
	defaultUser := startup.User(acl.DefaultName)
	if entry == defaultUser && !s.own.Has(entry) { // it cannot be deleted, and must not lose its protection
		entry = startup.Password
	}
	switch {
	case startup.IsSetting(entry) && !s.differs(entry):
		return nil
	case entry == startup.Password && (!s.own.Has(entry) || s.own.Has(defaultUser)): // the file has precedence
		return nil
	}
	return []string{entry, s.own[entry]}
}

// groupOf returns the group of a setting, or nil for any other entry.
func groupOf(entry string) []string {
	for _, group := range command.SettingGroups() {
		if slices.Contains(group, entry) {
			return group
		}
	}
	return nil
}

package params

import (
	"slices"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/cluster/nodeinfo"
	"redoubt/internal/command"
	"redoubt/internal/settings/dynamic"
)

// Declared returns a parameter for each setting in package dynamic. Local settings are stored in values, and replicated
// ones are read from current. custom supplies the accessors of External settings, and any Check that is stricter than
// the declared type.
func Declared(values dynamic.Values, current func() fsm.Settings, custom map[*dynamic.Setting]Parameter) []Parameter {
	var all []Parameter
	for _, s := range dynamic.All {
		p := custom[s]
		p.Name, p.Alias = s.Name, s.Alias
		p.setting = s.Scope == dynamic.Replicated
		if p.Check == nil {
			p.Check = checkOf(s)
		}
		switch {
		case s.Scope == dynamic.Local:
			p.Get = func() string { return values.Text(s) }
			p.Apply = func(value string) { values.SetText(s, value) }
		case p.setting && p.Get == nil:
			p.Get = func() string { return command.AsShown(s.Name, settingValue(current(), s.Name)) }
		}
		all = append(all, p)
	}
	return all
}

func checkOf(s *dynamic.Setting) func(string) (string, error) {
	switch {
	case s == dynamic.AppendFsync:
		return fsyncMode
	case s == dynamic.KeyspaceEvents:
		return eventClasses
	case s.Kind == dynamic.Enum:
		return OneOf(s.Choices...)
	case s.Kind == dynamic.Switch:
		return Bool
	case s.Kind == dynamic.Integer:
		return Int(s.Min, s.Max)
	case s.Kind == dynamic.Size:
		return Bytes(s.Min, s.Max)
	case s.Kind == dynamic.Duration:
		return Duration
	}
	return AnyText
}

// Fence returns the accessors for min-replicas-to-write. members is nil if there is no node yet.
func Fence(current func() fsm.Settings, members func() []nodeinfo.Member) Parameter {
	own := "0" // each node remembers its value until the cluster version allows storing one
	return Parameter{
		Check: func(value string) (string, error) { return checkReplicasToWrite(value, members) },
		Apply: func(value string) { own = value },
		Get: func() string {
			if s := current(); command.WasSet(s, command.FenceName) {
				return settingValue(s, command.FenceName)
			}
			return own
		},
	}
}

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

// SettingChanges returns the name-value pairs that make the cluster-wide settings match a configuration. Settings that
// it omits revert to their defaults.
func (t *Table) SettingChanges(parameters map[string]string, current fsm.Settings, log *zap.Logger) (pairs []string) {
	configured := t.SettingsIn(parameters, log)
	for _, name := range slices.Concat(command.SettingGroups()...) {
		want, given := configured[name]
		switch {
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

// SettingsIn extracts the cluster-wide settings from a configuration, with canonical names and normalised values.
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
			settings[p.Name] = checked
		}
	}
	return settings
}

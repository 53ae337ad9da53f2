package settings

import (
	"fmt"
	"strconv"
	"strings"

	"redoubt/internal/settings/dynamic"
)

// Setting is the declaration of a setting.
type Setting struct {
	Name  string // as a flag and in the settings file
	Value Value  // its type, its range, and the field that receives it

	Default     string   // as a user would write it; without one, the field stays zero
	Otherwise   string   // describes the default in words, if there is no Default
	Placeholder string   // stands for the value in the help, if there is no Default
	AlsoEnv     []string // fallback variables, such as the AWS SDK's

	InConfig ConfigRole
	// PerNode is set if docker-compose.yml must not pass the variable on to all nodes, because the value differs
	// between them or follows from the layout of that file.
	PerNode bool
	// Unlisted hides the setting from the help and the reference, because it was removed or a similar one covers it.
	Unlisted bool

	Help string // plain sentences, for the help and the manual
	More string // further sentences in Markdown, for the manual only
}

// ConfigRole says how a flag relates to CONFIG. With any non-zero role, an explicit value is also passed in
// server.Config.Parameters. The roles live and clusterWide are assigned by dynamicFlags.
type ConfigRole int

const (
	// fixed adds a row for which CONFIG SET accepts only the current value.
	fixed ConfigRole = iota + 1
	// immutable adds a row that CONFIG SET refuses.
	immutable
	// live sets the initial value of a per-node dynamic setting.
	live
	// clusterWide offers the value to the cluster. An explicit value is offered even if it equals the default, so that
	// the node can warn when the cluster's value differs.
	clusterWide
)

// Envs returns the setting's environment variables, in order of precedence.
func (s Setting) Envs() []string {
	return append([]string{"REDOUBT_" + strings.ToUpper(strings.ReplaceAll(s.Name, "-", "_"))}, s.AlsoEnv...)
}

// Usage returns the help text.
func (s Setting) Usage() string {
	usage := s.Help
	if s.InConfig == clusterWide {
		usage += " Cluster-wide: a new value applies once all nodes have restarted with it."
	}
	otherwise := s.Otherwise
	if s.Value.Kind == Switch { // the help shows no value beside a switch
		otherwise = s.Default
	}
	if otherwise != "" {
		usage += " Default: " + otherwise + "."
	}
	return usage
}

// Group is a section of the help and the reference.
type Group struct {
	Title    string
	Settings []Setting
}

// Groups returns all flags. The first group contains the ones that a new user needs.
func Groups() []Group { return new(Node).groups() }

// groups returns all declarations, with values that point into n.
func (n *Node) groups() []Group {
	groups := []Group{
		{Title: "Getting started", Settings: n.startSettings()},
		{Title: "Network", Settings: n.networkSettings()},
		{Title: "Users", Settings: n.usersSettings()},
		{Title: "TLS and secrets", Settings: n.tlsSettings()},
		{Title: "Clients", Settings: n.clientsSettings()},
		{Title: "Storage", Settings: n.storageSettings()},
		{Title: "Archive", Settings: n.archiveSettings()},
		{Title: "Memory", Settings: n.memorySettings()},
		{Title: "CPU", Settings: n.cpuSettings()},
		{Title: "Cluster", Settings: n.clusterSettings()},
		{Title: "Logging", Settings: n.loggingSettings()},
	}
	for i, group := range groups {
		groups[i].Settings = append(group.Settings, dynamicFlags(group.Title)...)
	}
	return groups
}

// dynamicFlags returns the flags that dynamic settings have requested in a group.
func dynamicFlags(group string) (flags []Setting) {
	for _, d := range dynamic.All {
		if d.FlagGroup != group {
			continue
		}
		s := flagFor(d, valueOf(d))
		s.InConfig = live
		if d.Scope == dynamic.Replicated {
			s.InConfig = clusterWide
		}
		if d.Lenient {
			s.Value = s.Value.lenient()
		}
		flags = append(flags, s)
	}
	return flags
}

// flagFor derives a flag from a dynamic setting. The declare_*.go files call it for the settings that also have a field
// in a public Config struct.
func flagFor(d *dynamic.Setting, value Value) Setting {
	s := Setting{Name: d.Name, Value: value, PerNode: d.PerNode, Unlisted: d.Unlisted, Help: d.Help, More: d.More}
	switch n, _ := strconv.ParseInt(d.DefaultText, 10, 64); {
	case d.Kind == dynamic.Size && n > 0 && n%(1<<20) == 0:
		s.Default = strconv.FormatInt(n>>20, 10) + "mb"
	case d.Kind != dynamic.Switch || d.DefaultText == "yes": // the help does not mention that a switch is off
		s.Default = d.DefaultText
	}
	return s
}

// removed declares a setting that no longer exists. Templates may still pass it as empty or false; any other value is
// an error that names the replacement.
func removed(name string, kind Kind, replacement string) Setting {
	refuse := func(text string) (string, error) {
		if text != "" && switchWords[strings.ToLower(text)] != "no" {
			return "", fmt.Errorf("this setting was removed (%s), so it must be empty or false", replacement)
		}
		return text, nil
	}
	return Setting{Name: name, Value: Value{Kind: kind, set: refuse}, Unlisted: true, Help: "Removed."}
}

func (s Setting) shownAs(placeholder, otherwise string) Setting {
	s.Placeholder, s.Otherwise = placeholder, otherwise
	return s
}

func (n *Node) all() (all []Setting) {
	for _, group := range n.groups() {
		all = append(all, group.Settings...)
	}
	return all
}

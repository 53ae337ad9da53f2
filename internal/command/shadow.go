package command

import (
	"slices"

	"redoubt/internal/cluster/gate"
)

// An embedding application cannot know which commands future releases will add, yet its log, scripts and ACL rules
// refer to its custom commands by name. A custom command therefore shadows any built-in command of the same name that
// was added after the first release. All builds then resolve the name to the same command, and their fingerprints
// match.
//
// Node-internal commands cannot be shadowed. New ones use the prefix "NODE|", which is not valid in custom command
// names.

// shadows reports whether a custom command replaces builtin at these versions. Until the cluster enables the custom
// command, some nodes may lack it, so all of them execute the built-in one.
func (v versions) shadows(custom []Spec, builtin *Spec) bool {
	if builtin.custom || builtin.Flags&Internal != 0 || builtin.Version <= gate.First {
		return false
	}
	return slices.ContainsFunc(custom, func(own Spec) bool { return own.Name == builtin.Name && v.has(&own) })
}

// IsCustom reports whether the command was registered by the embedding application. A custom command may shadow a
// built-in one, so callers must not infer its behaviour from its name.
func (s *Spec) OfProgram() bool { return s.custom }

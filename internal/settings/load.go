package settings

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"redoubt/internal/storage/quota"
	"redoubt/internal/system/osenv"
	"redoubt/internal/system/sizes"
)

// Input is what the command line and the environment contribute to the settings.
type Input struct {
	Env       *osenv.Env
	Flags     map[string][]string // command-line values by setting name, in the order given
	ToolFlags []ToolFlag
	Sizes     sizes.Overrides // zero except in tests
}

// ToolFlag is a subcommand flag. It is not a node setting, but may appear in the same file.
type ToolFlag struct {
	Name    string
	Envs    []string
	Kind    Kind
	Choices []string
	Check   func(value string) error // its error must not repeat the value
}

// lookup returns a setting's values from the command line or, failing that, from the environment variable that it
// names.
func (in Input) lookup(s Setting) (values []string, variable string) {
	if given := in.Flags[s.Name]; len(given) > 0 {
		if s.Value.Kind == List {
			return given, ""
		}
		return given[len(given)-1:], ""
	}
	for _, env := range s.Envs() {
		if value, isSet := in.Env.LookupEnv(env); isSet && !s.ignores(value) {
			return []string{value}, env
		}
	}
	return nil, ""
}

// credentials are the settings that keep strangers out.
var credentials = []string{"requirepass", "aclfile", "cluster-secret-file"}

// ignores reports whether the value of a variable counts as unset. Templates leave variables empty, which must not
// erase a credential of the settings file.
func (s Setting) ignores(value string) bool {
	return value == "" && slices.Contains(credentials, s.Name)
}

// Load returns the settings of the command line, the environment and the file that either of them names.
func Load(in Input) (*Node, error) {
	names, _ := in.lookup(Setting{Name: "config"})
	if names == nil {
		return loadWith(file{}, in)
	}
	f, err := readFile(names[0], in)
	if err != nil {
		return nil, err
	}
	return loadWith(f, in)
}

func loadWith(f file, in Input) (*Node, error) {
	n := &Node{file: f, toolFlags: in.ToolFlags}
	n.Config.Sizes = in.Sizes
	n.Server.Sizes = in.Sizes
	n.Server.File = n.file.name
	n.Server.Parameters = make(map[string]string)
	maps.Copy(n.Server.Parameters, n.file.parameters)
	for _, s := range n.all() {
		err := n.load(s, in)
		if errors.As(err, new(rangeError)) {
			n.outOfRange = errors.Join(n.outOfRange, err)
		} else if err != nil {
			return nil, err
		}
	}
	n.resolveAddresses()
	n.setEnv(in.Env, n.Config.DataDir)
	return n, nil
}

// setEnv gives the node and its server an environment in which --volume-size applies to dir.
func (n *Node) setEnv(env *osenv.Env, dir string) {
	n.Env = env
	if n.volumeSize > 0 {
		n.Env = new(*env)
		n.Env.FS = quota.Wrap(env.FS, dir, n.volumeSize)
	}
	n.Config.Env = n.Env
	n.Server.Env = n.Env
}

func (n *Node) load(s Setting, in Input) error {
	values, variable := in.lookup(s)
	if value, inFile := n.file.values[s.Name]; values == nil && inFile {
		values = []string{value}
	}
	if values == nil && s.Default != "" {
		_, err := s.Value.set(s.Default)
		return err
	}
	for _, value := range values {
		spelled, err := s.Value.set(value)
		switch {
		case err != nil && variable != "":
			return fmt.Errorf("--%s: %w, not %q (from %s)", s.Name, err, value, variable)
		case err != nil:
			return fmt.Errorf("--%s: %w, not %q", s.Name, err, value)
		case s.InConfig != 0 && spelled != "":
			n.Server.Parameters[s.Name] = spelled
		}
	}
	return nil
}

// ToolValue returns the settings file's value for a subcommand flag.
func (n *Node) ToolValue(name string) (value string, ok bool) {
	value, ok = n.file.toolValues[name]
	return value, ok
}

package cli

import (
	"cmp"
	"errors"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"redoubt/internal/settings"
	"redoubt/internal/system/osenv"
)

// settingsUser is a command that accepts node settings as flags.
type settingsUser interface {
	// uses returns the names of those settings.
	uses() []string
}

func namesIn(groups []settings.Group) (names []string) {
	for _, group := range groups {
		for _, s := range group.Settings {
			names = append(names, s.Name)
		}
	}
	return names
}

// addSettings gives each command the settings that it uses as flags, whose values are collected in given. A command
// accepts the other settings as hidden flags, so that the arguments of a node serve all commands. A flag that the
// command declares itself keeps its name. Only the commands that args name get hidden flags: those of all commands
// would take most of the time to parse a command line.
func addSettings(app *kong.Application, given map[string][]string, args []string) {
	groups := settings.Groups()
	for _, command := range app.Leaves(false) {
		var used []string
		if user, ok := command.Target.Addr().Interface().(settingsUser); ok {
			used = user.uses()
		}
		verb, _, _ := strings.Cut(nameOf(command), " ")
		mayRun := slices.Contains(args, verb)
		declared := command.Flags
		for _, group := range groups {
			heading := &kong.Group{Key: group.Title, Title: group.Title + ":"}
			for _, s := range group.Settings {
				isUsed := slices.Contains(used, s.Name)
				if findFlag(declared, s.Name) != nil || !isUsed && !mayRun {
					continue
				}
				flag := settingMapper{setting: s, given: given}.flag()
				flag.Group = heading
				flag.Hidden = s.Unlisted || !isUsed
				command.Flags = append(command.Flags, flag)
			}
		}
	}
}

func findFlag(flags []*kong.Flag, name string) *kong.Flag {
	for _, flag := range flags {
		if flag.Name == name {
			return flag
		}
	}
	return nil
}

// settingMapper collects the values of a setting as texts, which settings.Load parses.
type settingMapper struct {
	setting settings.Setting
	given   map[string][]string
}

func (m settingMapper) flag() *kong.Flag {
	s := m.setting
	flag := &kong.Flag{PlaceHolder: cmp.Or(s.Default, s.Placeholder, "VALUE")}
	if s.Value.Kind == settings.List {
		flag.PlaceHolder += ",..."
	}
	flag.Value = &kong.Value{
		Flag:   flag,
		Name:   s.Name,
		Help:   s.Usage(),
		Mapper: m,
		Tag:    &kong.Tag{},
		Target: reflect.ValueOf(new(string)).Elem(), // kong needs one
	}
	return flag
}

// IsBool implements kong.BoolMapper.
func (m settingMapper) IsBool() bool { return m.setting.Value.Kind == settings.Switch }

// Decode implements kong.Mapper.
func (m settingMapper) Decode(ctx *kong.DecodeContext, _ reflect.Value) error {
	var text string
	if m.IsBool() {
		text = popSwitch(ctx.Scan)
	} else if err := ctx.Scan.PopValueInto("a", &text); err != nil {
		return err
	}
	m.given[m.setting.Name] = append(m.given[m.setting.Name], text)
	return nil
}

// BeforeResolve is called by kong after it parses the command line. It loads the settings, and lets the settings file
// supply command flags too.
func (c *cli) BeforeResolve(ctx *kong.Context, env *osenv.Env) error {
	if err := applyVariables(env, ctx.Flags()); err != nil {
		return err
	}
	checksFile := false
	for _, path := range ctx.Path {
		if path.Positional != nil && nameOf(path.Parent) == "check-config" {
			c.given["config"] = []string{ctx.Value(path).String()}
			checksFile = true
		}
	}
	in := settings.Input{Env: env, Flags: c.given, ToolFlags: toolFlags(ctx.Model), Sizes: c.sizes}
	node, err := settings.Load(in)
	ctx.Bind(node)
	if wrong, ok := errors.AsType[*settings.FileError](err); ok && wrong.OfRedis && checksFile {
		c.CheckConfig.redisConf = wrong.File
		return nil
	}
	if err != nil {
		return err
	}
	ctx.AddResolver(kong.ResolverFunc(func(_ *kong.Context, _ *kong.Path, flag *kong.Flag) (any, error) {
		value, ok := node.ToolValue(flag.Name)
		if name, _ := variableOf(env, flag); !ok || name != "" { // kong would let the file win over the environment
			return nil, nil
		}
		return value, nil
	}))
	return nil
}

// toolFlags describes the flags that the commands declare themselves.
func toolFlags(app *kong.Application) (all []settings.ToolFlag) {
	for _, command := range commandDocs(app) {
		for _, flag := range command.Flags {
			if flag.Group != nil {
				continue
			}
			all = append(all, settings.ToolFlag{
				Name:    flag.Name,
				Envs:    flag.Envs,
				Kind:    kindOf(flag),
				Choices: choices(flag),
				Check:   func(value string) error { return checkValue(flag, value) },
			})
		}
	}
	return all
}

func kindOf(flag *kong.Flag) settings.Kind {
	switch m, isSetting := flag.Mapper.(settingMapper); {
	case isSetting:
		return m.setting.Value.Kind
	case strings.HasSuffix(flag.Name, "-file"):
		return settings.Path
	case flag.IsSlice():
		return settings.List
	case flag.Target.Kind() == reflect.String:
		return settings.Text
	}
	return settings.Scalar
}

// checkValue says what is wrong with the value of a flag. Kong's own errors would repeat the value.
func checkValue(flag *kong.Flag, value string) error {
	if flag.IsBool() {
		_, err := settings.ParseSwitch(value)
		return err
	}
	trial := *flag.Value
	scan := kong.Scan().PushTyped(value, kong.FlagValueToken)
	switch {
	case trial.Parse(scan, reflect.New(flag.Target.Type()).Elem()) == nil:
		return nil
	case flag.Target.Type() == reflect.TypeFor[time.Duration]():
		return errors.New("expected a time such as 500ms, 10s or 2m")
	}
	return errors.New("expected a whole number")
}

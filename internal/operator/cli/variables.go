package cli

import (
	"fmt"
	"reflect"

	"github.com/alecthomas/kong"

	"redoubt/internal/system/osenv"
)

// hideVariables keeps kong from reading environment variables, which it can only take from package os. Their names
// remain in Flag.Envs.
func hideVariables(app *kong.Application) {
	_ = kong.Visit(app, func(visited kong.Visitable, next kong.Next) error {
		if flag, ok := visited.(*kong.Flag); ok {
			flag.Tag.Envs = nil
		}
		return next(nil)
	})
}

// applyVariables replaces the defaults of flags with the values of their environment variables.
func applyVariables(env *osenv.Env, flags []*kong.Flag) error {
	for _, flag := range flags {
		name, value := variableOf(env, flag)
		if name == "" {
			continue
		}
		flag.Target.Set(reflect.Zero(flag.Target.Type()))
		if err := flag.Parse(kong.Scan().PushTyped(value, kong.FlagValueToken), flag.Target); err != nil {
			return fmt.Errorf("%w (from envar %s=%q)", err, name, value)
		}
	}
	return nil
}

// variableOf returns the environment variable that sets a flag. The name is empty if there is none.
func variableOf(env *osenv.Env, flag *kong.Flag) (name, value string) {
	for _, name := range flag.Envs {
		if value, isSet := env.LookupEnv(name); isSet {
			return name, value
		}
	}
	return "", ""
}

package settings

import (
	"cmp"
	"fmt"
	"reflect"

	"redoubt/internal/settings/dynamic"
)

// This file describes the settings to internal/generate.

// WrittenDefault returns the default as a user would write it, or "".
func (s Setting) WrittenDefault() string {
	if s.Value.Kind == Switch {
		return cmp.Or(s.Default, "no")
	}
	return s.Default
}

// WithoutFlags returns the CONFIG parameters that have no flag.
func WithoutFlags() (parameters []Setting) {
	flags := fileFlags(nil)
	for _, d := range dynamic.All {
		if flags[d.Name] == nil {
			parameters = append(parameters, flagFor(d, valueOf(d)))
		}
	}
	return parameters
}

// ConfigRows returns Go code for the CONFIG rows of settings that cannot change. The code reads their values from cfg,
// a server.Config.
func ConfigRows() (code string) {
	var n Node
	for _, s := range n.all() {
		if s.InConfig != fixed && s.InConfig != immutable {
			continue
		}
		// A row reads the field of server.Config if there is one, since programs that embed a server set only that.
		// Setting a value shows which field it is.
		n = Node{}
		spelled, _ := s.Value.set(cmp.Or(s.WrittenDefault(), "1"))
		value := cmp.Or(filledText(reflect.ValueOf(n.Server), "cfg"), fmt.Sprintf("cfg.Parameters[%q]", s.Name))
		if s.WrittenDefault() != "" {
			value = fmt.Sprintf("cmp.Or(%s, %q)", value, spelled)
		}
		constructor := map[ConfigRole]string{fixed: "Fixed", immutable: "Immutable"}[s.InConfig]
		code += fmt.Sprintf("params.%s(%q, %s),\n", constructor, s.Name, value)
	}
	return code
}

// filledText returns the Go expression for the string in v that is not empty, or "". name is the expression for v.
func filledText(v reflect.Value, name string) (found string) {
	switch {
	case v.IsZero():
	case v.Type() == reflect.TypeFor[string]():
		return name
	case v.Kind() == reflect.String:
		return "string(" + name + ")"
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			found += filledText(value, name+"."+field.Name)
		}
	}
	return found
}

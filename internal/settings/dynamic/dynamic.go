// Package dynamic declares the settings that CONFIG SET can change at run time, and holds their per-node values.
//
// The declarations are in declare.go. The server builds CONFIG GET, SET and REWRITE from them, and package settings
// builds the flags and the reference. The documentation of package settings has the checklist for adding one.
//
// This package imports the command table and the state machine, so neither can import it. That is deliberate: a
// per-node value must never influence how a log entry is applied.
package dynamic

import (
	"fmt"
	"math"
	"strconv"
	"sync/atomic"
	"time"

	"redoubt/fsm"
	"redoubt/internal/command"
)

// Kind is the syntax of a value.
type Kind int

// The kinds of values.
const (
	Text     Kind = iota
	Enum          // one of Type.Choices
	Switch        // yes or no
	Integer       // from Type.Min to Type.Max
	Size          // like Integer, with an optional unit
	Duration      // such as 500ms; not negative
)

// Type describes the valid values of a setting.
type Type struct {
	Kind     Kind
	Min, Max int64
	Choices  []string
}

// typed is a Type whose values are represented by T.
type typed[T any] Type

func text() typed[string]                   { return typed[string]{Kind: Text} }
func oneOf(choices ...string) typed[string] { return typed[string]{Kind: Enum, Choices: choices} }
func yesNo() typed[bool]                    { return typed[bool]{Kind: Switch} }
func integer(low, high int64) typed[int64]  { return typed[int64]{Kind: Integer, Min: low, Max: high} }
func size(low, high int64) typed[int64]     { return typed[int64]{Kind: Size, Min: low, Max: high} }
func duration() typed[time.Duration]        { return typed[time.Duration]{Kind: Duration} }

// Scope says where the value of a setting is stored.
type Scope int

// The scopes.
const (
	Local      Scope = iota // in Values, until the node stops
	Replicated              // in fsm.Settings
	External                // in another component, which server/parameters.go connects to CONFIG
)

// Setting is the declaration of a dynamic setting.
type Setting struct {
	Type
	Name, Alias string
	Scope       Scope
	DefaultText string // as CONFIG GET prints it
	Help, More  string // see settings.Setting

	FlagGroup                  string // see flag
	PerNode, Unlisted, Lenient bool   // see the options of the same names

	index   int // in All and in Values
	initial any
}

// All lists the settings in declaration order, which is also the order of CONFIG GET. It must not be modified.
var All []*Setting

type option func(*Setting)

// flag gives the setting a command-line flag and an environment variable. group is a title from settings.Groups.
func flag(group string) option { return func(s *Setting) { s.FlagGroup = group } }

// alias adds the name that Valkey or an older Redis uses.
func alias(name string) option { return func(s *Setting) { s.Alias = name } }

// more adds Markdown that appears in the reference but not in --help.
func more(markdown string) option { return func(s *Setting) { s.More = markdown } }

// perNode marks a value that differs between nodes: see settings.Setting.PerNode.
func perNode(s *Setting) { s.PerNode = true }

// lenient lets the flag be empty. An invalid value then stops a node, but not the tools that share its environment.
func lenient(s *Setting) { s.Lenient = true }

func declare(scope Scope, name string, t Type, initial any, help string, options []option) *Setting {
	s := &Setting{
		Type: t, Name: name, Scope: scope, DefaultText: format(initial), Help: help, index: len(All), initial: initial,
	}
	for _, apply := range options {
		apply(s)
	}
	All = append(All, s)
	return s
}

// local declares a per-node setting, and returns the handle that reads it.
func local[T any](name string, t typed[T], initial T, help string, options ...option) Var[T] {
	return Var[T]{Setting: declare(Local, name, Type(t), initial, help, options), Default: initial}
}

// external declares a setting whose value belongs to another component.
func external[T any](name string, t typed[T], initial T, help string, options ...option) *Setting {
	return declare(External, name, Type(t), initial, help, options)
}

// replicated declares a cluster-wide setting. Its default is part of the state machine's behaviour, so it is looked up
// rather than declared.
func replicated[T any](name string, t typed[T], help string, options ...option) *Setting {
	initial, _ := command.SettingValue(fsm.Settings{Version: math.MaxUint32, Packing: fsm.DefaultPacking}, name)
	return declare(Replicated, name, Type(t), initial, help, options)
}

func format(value any) string {
	switch value {
	case true:
		return "yes"
	case false:
		return "no"
	}
	return fmt.Sprint(value)
}

// Values holds one server's Local settings. Reads are lock-free and safe from any goroutine. Writes must be serialised
// by the caller: they happen while the server is assembled, and afterwards under the CONFIG table's mutex.
type Values []struct {
	value    atomic.Value
	watchers []func()
}

// NewValues returns the defaults.
func NewValues() Values {
	v := make(Values, len(All))
	for _, s := range All {
		v.set(s, s.initial)
	}
	return v
}

func (v Values) set(s *Setting, value any) {
	v[s.index].value.Store(value)
	for _, notify := range v[s.index].watchers {
		notify()
	}
}

// Text returns a value as CONFIG GET prints it.
func (v Values) Text(s *Setting) string { return format(v[s.index].value.Load()) }

// SetText stores a value that CONFIG SET has already validated and normalised.
func (v Values) SetText(s *Setting, checked string) {
	var value any = checked
	switch s.Kind {
	case Switch:
		value = checked == "yes"
	case Integer, Size:
		value, _ = strconv.ParseInt(checked, 10, 64)
	case Duration:
		value, _ = time.ParseDuration(checked)
	}
	v.set(s, value)
}

// Var is a typed handle to a Local setting.
type Var[T any] struct {
	*Setting
	Default T
}

// Get returns the current value. It is an atomic load, and cheap enough to call for every command.
func (x Var[T]) Get(v Values) T { return v[x.index].value.Load().(T) }

// Set stores a value without validating it.
func (x Var[T]) Set(v Values, value T) { v.set(x.Setting, value) }

// Watch calls apply with the current value, and again after every change, before CONFIG SET replies. It must be called
// before the server starts.
func (x Var[T]) Watch(v Values, apply func(T)) {
	v[x.index].watchers = append(v[x.index].watchers, func() { apply(x.Get(v)) })
	apply(x.Get(v))
}

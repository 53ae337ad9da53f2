// Package params implements the table behind CONFIG GET, SET and REWRITE. Redoubt's own settings are declared in
// package dynamic, and Declared turns them into rows. This package adds the Redis parameters that are only accepted for
// compatibility.
package params

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/redis/glob"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/words"
	"redoubt/internal/system/await"
	"redoubt/server/internal/syntax"
)

// Parameter is a name and a value of CONFIG GET. There are four kinds:
//   - Live parameters have Apply, and change how this server works.
//   - Parameters of the cluster are stored in the replicated state. They come from Settings, or have Call or Store.
//   - Tuning parameters have only Check. Their values are remembered but have no effect, because Redoubt lacks
//     what they tune.
//   - Fixed parameters have no Check. They describe how the server works, and accept only their current value.
type Parameter struct {
	Name  string
	Alias string // the name before Redis 7, or that of Valkey
	Value string // as Redis spells it
	// Get returns the current value, if it is kept elsewhere than in Value.
	Get func() string
	// Check validates a new value and normalises it as Redis does.
	Check func(value string) (string, error)
	// Apply puts a checked value into effect.
	Apply func(value string)
	// Call returns the call that stores a checked value in the replicated state.
	Call func(value string) fsm.Call
	// Store replicates a checked value when a single Call is not enough.
	Store func(ctx context.Context, value string) resp.Reply
	// Immutable marks parameters that Redis's CONFIG SET also rejects.
	Immutable bool

	setting bool   // the parameter is one of fsm.Settings
	isSet   bool   // CONFIG SET has set it since the server started
	why     string // why a fixed parameter has no other value
}

func (p *Parameter) current() string {
	if p.Get != nil {
		return p.Get()
	}
	return p.Value
}

func (p *Parameter) ofCluster() bool { return p.setting || p.Call != nil || p.Store != nil }

var (
	errImmutable = errors.New("can't set immutable config")
	errFixed     = errors.New("only the current value is supported")
)

// validate checks a new value and normalises it as Redis does.
func (p *Parameter) validate(value string) (string, error) {
	switch {
	case p.Check != nil:
		return p.Check(value)
	case strings.EqualFold(value, p.current()):
		return p.Value, nil
	case p.why != "":
		return "", fmt.Errorf("%w: %s", errFixed, p.why)
	}
	return "", errFixed
}

// Fixed returns a parameter for which CONFIG SET accepts only the current value.
func Fixed(name, value string) Parameter { return Parameter{Name: name, Value: value} }

// Immutable returns a parameter that CONFIG SET always rejects.
func Immutable(name, value string) Parameter {
	return Parameter{Name: name, Value: value, Immutable: true}
}

// Table holds a server's parameters. It is safe for concurrent use.
type Table struct {
	mu     await.Mutex // guards the values, and serializes calls of Check and Apply
	all    []*Parameter
	byName map[string]*Parameter // also by alias
}

// New returns a table of the given parameters. CONFIG GET lists them in this order. A later parameter replaces an
// earlier one with the same name.
func New(lists ...[]Parameter) *Table {
	t := &Table{byName: map[string]*Parameter{}}
	for _, p := range slices.Concat(lists...) {
		if earlier := t.byName[p.Name]; earlier != nil {
			*earlier = p
			continue
		}
		t.all = append(t.all, &p)
		t.byName[p.Name] = &p
		if p.Alias != "" {
			t.byName[p.Alias] = &p
		}
	}
	return t
}

// Has reports whether a parameter has this name or alias, in any case.
func (t *Table) Has(name string) bool { return t.byName[strings.ToLower(name)] != nil }

// Describe returns the current name of a parameter, or "" if it is unknown, and whether the parameter changes how
// the server works. For a fixed parameter it may return the reason.
func (t *Table) Describe(name string) (current string, hasEffect bool, whyFixed string) {
	p := t.byName[name]
	if p == nil {
		return "", false, ""
	}
	return p.Name, p.Apply != nil || p.ofCluster(), p.why
}

// CheckLine validates a settings file's value for a known parameter.
func (t *Table) CheckLine(name, value string) error {
	p := t.byName[name]
	_, err := p.validate(value)
	if errors.Is(err, errFixed) {
		return fmt.Errorf("this server works with the value %s only: leave the line out", words.Quote(p.current()))
	}
	return err
}

// Load applies a settings file's per-node parameters. It must be called before the server starts.
func (t *Table) Load(file map[string]string, log *zap.Logger) {
	var unused []string
	for _, name := range slices.Sorted(maps.Keys(file)) {
		p := t.byName[name]
		if p == nil || p.ofCluster() {
			continue
		}
		value, err := p.validate(file[name])
		if err != nil {
			log.Warn("a setting is ignored", zap.String("name", name), zap.Error(err))
			continue
		}
		p.Value = value
		if p.Apply != nil {
			p.Apply(value)
		} else if p.Check != nil {
			unused = append(unused, name)
		}
	}
	if unused != nil {
		log.Info("settings in the file that tune Redis have no effect here", zap.Strings("settings", unused))
	}
}

// Get implements CONFIG GET.
func (t *Table) Get(patterns [][]byte) resp.Reply {
	t.mu.Lock()
	defer t.mu.Unlock()
	pairs := []resp.Reply{}
	seen := map[string]bool{}
	add := func(name string, p *Parameter) {
		if !seen[name] {
			seen[name] = true
			pairs = append(pairs, resp.NewBulkString(name), resp.NewBulkString(p.current()))
		}
	}
	for _, pattern := range patterns {
		if !bytes.ContainsAny(pattern, "[*?") {
			if p := t.byName[strings.ToLower(string(pattern))]; p != nil {
				add(string(pattern), p)
			}
			continue
		}
		for _, p := range t.all {
			for _, name := range []string{p.Name, p.Alias} {
				if name != "" && glob.Match(pattern, []byte(name), true) {
					add(name, p)
				}
			}
		}
	}
	return resp.NewMap(pairs)
}

// change is one pair of arguments of CONFIG SET.
type change struct {
	param *Parameter
	name  string // as the client spells it
	value string
}

// Set implements CONFIG SET. If any pair is invalid, it changes nothing. Cluster-wide changes go through the log:
// settings are passed to storeSettings as name-value pairs, and each Parameter.Call result is passed to execute.
func (t *Table) Set(ctx context.Context, pairs [][]byte, storeSettings func(pairs []string) resp.Reply,
	execute func(fsm.Call) resp.Reply) resp.Reply {
	t.mu.Lock()
	defer t.mu.Unlock()
	changes, refusal := t.parse(pairs)
	if refusal.IsError() {
		return refusal
	}
	var settings []string
	for i := range changes {
		c := &changes[i]
		var err error
		if c.value, err = c.param.validate(c.value); err != nil {
			return Failed(strings.ToLower(c.name), err)
		}
		if c.param.setting {
			settings = append(settings, c.param.Name, c.value)
		}
	}
	if refusal := storeSettings(settings); refusal.IsError() {
		return refusal
	}
	for _, c := range changes {
		switch {
		case c.param.Call != nil:
			refusal = execute(c.param.Call(c.value))
		case c.param.Store != nil:
			refusal = c.param.Store(ctx, c.value)
		default:
			c.param.Value = c.value
			c.param.isSet = true
			if c.param.Apply != nil {
				c.param.Apply(c.value)
			}
		}
		if refusal.IsError() {
			return refusal
		}
	}
	return resp.OK
}

// parse looks up the parameters that the arguments of CONFIG SET name.
func (t *Table) parse(pairs [][]byte) (changes []change, refusal resp.Reply) {
	if len(pairs)%2 != 0 {
		return nil, syntax.ErrSyntax
	}
	for pair := range slices.Chunk(pairs, 2) {
		c := change{name: string(pair[0]), value: string(pair[1])}
		c.param = t.byName[strings.ToLower(c.name)]
		switch {
		case c.param == nil:
			return nil, syntax.Errorf("Unknown option or number of arguments for CONFIG SET - '%s'", c.name)
		case c.param.Immutable:
			return nil, Failed(c.name, errImmutable)
		// A parameter may be given by both its name and its alias, and then the last value counts.
		case slices.ContainsFunc(changes, func(earlier change) bool { return strings.EqualFold(earlier.name, c.name) }):
			return nil, Failed(c.name, errors.New("duplicate parameter"))
		}
		changes = append(changes, c)
	}
	return changes, resp.Reply{}
}

// Failed returns the reply of a CONFIG SET that fails because of one parameter.
func Failed(name string, err error) resp.Reply {
	return syntax.Errorf("CONFIG SET failed (possibly related to argument '%s') - %s", name, err)
}

// Scope reports whether a CONFIG SET names any cluster-wide parameters, and any per-node ones.
func (t *Table) Scope(pairs [][]byte) (cluster, node bool) {
	for i := 0; i < len(pairs); i += 2 {
		p := t.byName[strings.ToLower(string(pairs[i]))]
		ofCluster := p != nil && p.ofCluster()
		cluster = cluster || ofCluster
		node = node || !ofCluster
	}
	return cluster, node
}

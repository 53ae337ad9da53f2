package command

import (
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
)

// Applications pass times to commands as Go values. The argument's name in Spec.Syntax determines how such a value is
// interpreted. Arguments with unrecognised names accept no duration, so a new command cannot misread one.

// TimeUnit is how an argument expresses a time. The zero value describes an argument that takes none.
type TimeUnit uint8

// The values of TimeUnit.
const (
	NoTime  TimeUnit = iota
	AnyData          // the meaning of the argument is up to the caller
	Seconds
	Milliseconds
	FractionalSeconds
	UnixSeconds
	UnixMilliseconds
)

// timeUnits holds the arguments whose names state their units.
var timeUnits = map[string]TimeUnit{
	"seconds": Seconds, "milliseconds": Milliseconds,
	"unix-time-seconds": UnixSeconds, "unix-time-milliseconds": UnixMilliseconds,
}

// builtinTimeUnits lists further argument names used by Redis. They imply nothing in custom commands.
var builtinTimeUnits = map[string]TimeUnit{
	"duration": Seconds, "maxage": Seconds,
	"min-idle-time": Milliseconds, "ms": Milliseconds, "timeout": Milliseconds, "ttl": Milliseconds,
}

var dataArguments = strings.Fields(
	"arg decrement element field ifeq-value ifne-value increment max member message min pivot score value")

// TimeUnits returns the unit of each word of a call. Table.Admit must have accepted the call.
func (s *Spec) TimeUnits(args [][]byte) []TimeUnit {
	spec, inner := s.Unwrap(args)
	found := spec.argumentsOf(inner)
	units := make([]TimeUnit, len(args)-len(inner), len(args))
	absolute := slices.ContainsFunc(found, func(a *Argument) bool { return a != nil && a.Token == "ABSTTL" })
	for _, a := range found {
		if absolute && a != nil && a.Name == "ttl" && !spec.custom {
			units = append(units, UnixMilliseconds)
		} else {
			units = append(units, spec.unitOf(a))
		}
	}
	return units
}

// TimeUnits is Spec.TimeUnits for a call of Tx.Call. It returns nil if all words count as data, as in older builds, and
// for a call that Tx.Call will reject.
func (tx *Tx) TimeUnits(args [][]byte) []TimeUnit {
	if !tx.acquire() {
		return nil
	}
	defer tx.mu.Unlock()
	spec := tx.table.Find(args)
	if tx.txn.Version() < gate.TimeArguments || spec == nil || spec.Wrapped != nil || !spec.arityFits(len(args)) {
		return nil
	}
	return spec.TimeUnits(args)
}

// unitOf returns the unit of an argument, which is nil for a word that the syntax does not explain.
func (s *Spec) unitOf(a *Argument) TimeUnit {
	name, kind := "", ""
	if a != nil && a.Kind != pureToken {
		name, kind = a.shown, a.Kind
	}
	switch {
	case timeUnits[name] != NoTime:
		return timeUnits[name]
	case s.custom, kind == keyType:
		return AnyData
	case s.Name == "ZRANGE" && (name == "start" || name == "stop"): // scores or members, with BYSCORE and BYLEX
		return AnyData
	case name == "timeout" && kind == "double":
		return FractionalSeconds
	case slices.Contains(dataArguments, name) && s.Category != CategoryServer: // the value of a parameter has a meaning
		return AnyData
	}
	return builtinTimeUnits[name]
}

// argumentsOf maps each word of a call to its Argument in the syntax. The command name and unmatched words map to nil.
func (s *Spec) argumentsOf(args [][]byte) []*Argument {
	all, _ := s.Arguments() // a custom command need not have a syntax
	m := matcher{words: args, found: make([]*Argument, len(args)), at: strings.Count(s.Name, " ") + 1}
	m.sequence(all, 0)
	return m.found
}

// matcher assigns the words of a call to the arguments of its syntax, from left to right.
type matcher struct {
	words [][]byte
	found []*Argument
	at    int // the next word
	count int // the value of the last numkeys or similar argument, until the repetition that it counts; otherwise 0
}

// sequence matches arguments, and leaves at least reserve words for what follows them.
func (m *matcher) sequence(all []Argument, reserve int) {
	for len(all) > 0 && m.at < len(m.words) {
		if options := leadingOptions(all); len(options) > 0 { // commands accept them in any order
			for a := m.optionAt(options); a != nil; a = m.optionAt(options) {
				m.repeat(a, all, reserve)
			}
			all = all[len(options):]
			continue
		}
		a, rest := &all[0], all[1:]
		needed := reserve + fewestWords(rest)
		if a.Multiple && len(rest) == 1 && rest[0].Multiple && !rest[0].Optional { // as many keys as IDs
			needed = (len(m.words) - m.at) / 2
		}
		if !a.Optional || m.count > 0 || m.hasMore(rest, needed) {
			m.repeat(a, rest, needed)
		}
		all = rest
	}
}

// repeat matches an argument with its token and its repetitions. These end at the token of one of the options.
func (m *matcher) repeat(a *Argument, options []Argument, reserve int) {
	if a.Token != "" && a.Kind != pureToken {
		m.at++
	}
	times := 0
	if a.Multiple {
		times = m.count
		m.count = 0
	}
	for n := 1; m.at < len(m.words); n++ {
		before := m.at
		m.value(a, reserve)
		if !a.Multiple || a.RepeatsToken || m.at == before || n == times || times == 0 && !m.hasMore(options, reserve) {
			return
		}
	}
}

func (m *matcher) value(a *Argument, reserve int) {
	switch a.Kind {
	case block:
		m.sequence(a.Members, reserve)
	case oneOf:
		if choice := m.optionAt(a.Members); choice != nil {
			m.repeat(choice, nil, reserve)
		} else if i := slices.IndexFunc(a.Members, func(o Argument) bool { return !o.isOption() }); i >= 0 {
			m.repeat(&a.Members[i], nil, reserve)
		}
	default:
		if n, ok := fsm.ParseInt(m.words[m.at]); ok && n > 0 && a.isCount() {
			m.count = int(n)
		}
		m.found[m.at] = a
		m.at++
	}
}

func (m *matcher) hasMore(options []Argument, reserve int) bool {
	return len(m.words)-m.at > reserve && m.optionAt(options) == nil
}

// optionAt returns the argument whose token is the next word, or nil.
func (m *matcher) optionAt(all []Argument) *Argument {
	for i := range all {
		if m.at < len(m.words) && all[i].isOption() && all[i].beginsWith(m.words[m.at]) {
			return &all[i]
		}
	}
	return nil
}

// leadingOptions returns the arguments up to the first one that is identified by its position.
func leadingOptions(all []Argument) []Argument {
	n := 0
	for n < len(all) && all[n].isOption() {
		n++
	}
	return all[:n]
}

// isOption reports whether the argument always begins with a token.
func (a *Argument) isOption() bool {
	switch {
	case a.Token != "" || a.Kind == pureToken:
		return true
	case a.Kind == oneOf:
		return len(leadingOptions(a.Members)) == len(a.Members)
	}
	return a.Kind == block && !a.Members[0].Optional && a.Members[0].isOption()
}

// beginsWith reports whether a word is the first token of an option.
func (a *Argument) beginsWith(word []byte) bool {
	switch {
	case a.Token != "" || a.Kind == pureToken:
		return strings.EqualFold(string(word), a.Token)
	case a.Kind == oneOf:
		return slices.ContainsFunc(a.Members, func(o Argument) bool { return o.beginsWith(word) })
	}
	return a.Members[0].beginsWith(word)
}

// isCount reports whether the argument counts the items that follow it, as numkeys does.
func (a *Argument) isCount() bool {
	return a.Name == "numkeys" || a.Name == "numfields" || a.Name == "numids"
}

// fewestWords returns a lower bound on the number of words of some arguments.
func fewestWords(all []Argument) (n int) {
	for i := range all {
		switch a := &all[i]; {
		case a.Optional:
		case a.Kind == block:
			n += fewestWords(a.Members)
		default:
			n++
		}
	}
	return n
}

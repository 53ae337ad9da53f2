package settings

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"redoubt/internal/redis/conffile"
	"redoubt/internal/redis/words"
	"redoubt/internal/system/osenv"
	"redoubt/server"
)

// fileReader reads the lines of a settings file.
type fileReader struct {
	file
	env   *osenv.Env
	flags map[string]*fileFlag
	first map[string]int // the line number of each setting, by conffile.Key
}

// take reads a line.
func (r *fileReader) take(l *conffile.Line) error {
	flag := r.flags[l.Name]
	value := l.Value()
	isParameter, err := server.CheckParameter(l.Name, value)
	if err != nil {
		value = sizesInBytes(value)
		_, err = server.CheckParameter(l.Name, value)
	}
	switch {
	case flag != nil && (!flag.ofTool || !isParameter || err != nil):
		// "timeout 5s" is a flag, "timeout 300" a parameter
		if err := r.once(l); err != nil {
			return err
		}
		return r.takeFlag(flag, l)
	case !isParameter:
		return unknown(l)
	case l.Fault != "":
		return fmt.Errorf("%s: %s", l.Name, l.Fault)
	case err != nil:
		return fmt.Errorf("%s: %w", l.Name, err)
	}
	if l.Name == "loglevel" { // as a flag, so that the environment wins
		r.values["log-level"] = logLevels[strings.ToLower(value)]
		return r.once(l)
	}
	if before, isThere := r.parameters[l.Name]; isThere && server.TakesLines(l.Name) {
		r.parameters[l.Name] = before + " " + value
		return nil
	}
	r.parameters[l.Name] = value
	return r.once(l)
}

// sizesInBytes converts sizes to bytes, because CONFIG SET only knows Redis's units. The result keeps the suffix b, so
// that "5m" cannot be mistaken for a number of seconds.
func sizesInBytes(value string) string {
	fields := strings.Split(value, " ")
	for i, field := range fields {
		if n, ok := parseSize(field); ok && strings.ContainsFunc(field, unicode.IsLetter) {
			fields[i] = fmt.Sprintf("%db", n)
		}
	}
	return strings.Join(fields, " ")
}

// logLevels maps the values of Redis's loglevel to those of log-level.
var logLevels = map[string]string{
	"debug": "debug", "verbose": "debug", "notice": "info", "warning": "warn", "nothing": "error",
}

// unknown returns the error for an unknown setting. A single word on a line is not quoted, since it may be a password.
func unknown(l *conffile.Line) error {
	if l.Name == "" || l.Plain == "" {
		return errors.New(`unknown setting: a line has a name, a space and a value; "redoubt serve --help" lists the names, without the --`)
	}
	return fmt.Errorf(`unknown setting %s; "redoubt serve --help" lists the names, without the --`, l.Name)
}

// once rejects duplicate lines for a setting.
func (r *fileReader) once(l *conffile.Line) error {
	if before := r.first[conffile.Key(l.Name)]; before != 0 {
		return fmt.Errorf("%s is already in line %d", l.Name, before)
	}
	r.first[conffile.Key(l.Name)] = l.Number
	return nil
}

// takeFlag parses a line that sets a flag.
func (r *fileReader) takeFlag(flag *fileFlag, l *conffile.Line) error {
	if flag.Name == "user" && strings.Contains(l.Plain, " ") {
		return errors.New("user: this does not make users: ACL SETUSER does, for the whole cluster")
	}
	value, fault := l.Value(), l.Fault
	if flag.Value.Kind == List || flag.Name == "cluster" {
		value = strings.ReplaceAll(value, ", ", ",")
	}
	if fault == "" && len(l.Words) > 1 && strings.Contains(value, " ") {
		fault = "a value with spaces needs quotes, and a comment a line of its own"
	}
	// Ignoring a data directory whose name includes the quotes would start an empty node.
	if flag.Value.Kind == Path && (value != l.Plain || fault != "") && exists(l.Plain) {
		fault = "a file has all that follows as its name, with any quotes and spaces: to use it, write " +
			l.Name + " " + words.Quote(l.Plain)
	}
	if fault == "" {
		value, fault = check(flag, value)
	}
	if fault != "" {
		return fmt.Errorf("%s: %s", l.Name, fault)
	}
	if flag.ofTool {
		r.toolValues[flag.Name] = value
	} else {
		r.values[flag.Name] = value
	}
	for _, env := range flag.envs {
		if other, isSet := r.env.LookupEnv(env); isSet && other != value && !flag.ignores(other) {
			r.note(l, env+" in the environment wins")
		}
	}
	const forCommands = "it is for commands that connect to a node, and has no effect on the node itself"
	switch {
	case !flag.ofTool:
	case strings.HasPrefix(flag.Name, "password"):
		r.note(l, forCommands+": use requirepass to protect the node")
	default:
		r.note(l, forCommands)
	}
	return nil
}

func (r *fileReader) note(l *conffile.Line, text string) {
	r.notes = append(r.notes, fmt.Sprintf("%s: line %d: %s: %s", r.name, l.Number, l.Name, text))
}

// check validates the value of a flag. It returns either the value, with a word in its usual spelling, or a description
// of the error.
func check(flag *fileFlag, value string) (as, fault string) {
	spelled, err := flag.Value.set(value)
	switch {
	case err != nil:
		return "", err.Error()
	case flag.Value.Kind == Switch || flag.Value.Choices != nil:
		return spelled, ""
	}
	return value, ""
}

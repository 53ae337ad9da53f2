package redisconf

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"redoubt/internal/redis/conffile"
	"redoubt/internal/redis/words"
	"redoubt/server"
)

// line is a line of the file or of an included file, together with its verdict.
type line struct {
	conffile.Line
	Finding
	key string // shared by lines that set the same option
}

// read reads a file and those that it includes.
func (c *converter) read(file string) error {
	if slices.Contains(c.reading, file) {
		return fmt.Errorf("%s includes itself", file)
	}
	c.reading = append(c.reading, file)
	defer func() { c.reading = c.reading[:len(c.reading)-1] }()
	text, err := os.ReadFile(file)
	if c.dropIn && errors.Is(err, syscall.EISDIR) { // Docker mounts a directory in place of a file that the host lacks
		l := &line{Finding: Finding{Setting: file}}
		l.noEquivalent("it is a directory, which counts as an empty file, as in Redis")
		c.lines = append(c.lines, l)
		return nil
	}
	if err != nil {
		return err
	}
	c.Sources = append(c.Sources, file)
	if len(c.reading) > 1 || c.dropIn {
		return c.parse(file, file+":", text)
	}
	return c.parse(file, "line ", text)
}

// parse parses a file's lines. Each line's Place is the prefix place followed by the line number.
func (c *converter) parse(file, place string, text []byte) error {
	parsed, err := conffile.Parse(text)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	for _, p := range parsed {
		splitAgain(&p)
		l := &line{Line: p, key: keyOf(&p), Finding: Finding{Place: fmt.Sprint(place, p.Number), Setting: p.Name}}
		c.lines = append(c.lines, l)
		switch {
		case p.Name == "" || p.Plain == "" && !isKnown(p.Name): // it may be a password
			l.Setting = "?"
			l.blocks("this is not a setting")
		case p.Fault != "" && isKnown(p.Name):
			l.blocks(p.Fault)
		case isSingle[p.Name] && len(p.Words) != 1:
			l.blocks("one value is expected; with spaces it needs quotes, and a comment a line of its own")
		case p.Name == "dir":
			c.dir = c.path(p.Words[0]) // Redis goes there at once
		case p.Name == "include":
			c.include(l, file)
		}
	}
	return nil
}

// splitAgain splits a multi-word value that was passed as a single argument, as Redis does.
func splitAgain(l *conffile.Line) {
	if !takesWords[l.Name] || len(l.Words) != 1 {
		return
	}
	if split, ok := words.Split([]byte(l.Words[0])); ok && len(split) > 0 {
		l.Words = nil
		for _, word := range split {
			l.Words = append(l.Words, string(word))
		}
	}
}

// isSingle is the set of single-valued settings that are translated rather than just checked.
var isSingle = setOf(`aclfile acl-pubsub-default appendfsync cluster-announce-hostname cluster-announce-ip cluster-announce-port
	cluster-enabled databases dir include log-format maxmemory-clients port protected-mode replica-announce-ip replica-announce-port
	requirepass tls-auth-clients tls-ca-cert-file tls-cert-file tls-key-file tls-port unixsocket unixsocketperm`)

// isRepeated is the set of settings whose lines accumulate instead of overriding each other.
var isRepeated = setOf("include loadmodule rename-command save sentinel user")

func setOf(names string) map[string]bool {
	set := make(map[string]bool)
	for name := range strings.FieldsSeq(names) {
		set[name] = true
	}
	return set
}

// isKnown reports whether name is definitely a Redis setting.
func isKnown(name string) bool {
	present, _, _ := server.DescribeParameter(name)
	return present != "" || isSingle[name] || isRepeated[name] || name == "unixsocketgroup"
}

// IsOfRedis reports whether name is a Redis or Valkey setting.
func IsOfRedis(name string) bool { return isKnown(name) || whyNotNeeded(name) != "" }

// keyOf returns a setting's canonical name. For output buffer limits, which are set per client class, it appends the
// class.
func keyOf(l *conffile.Line) string {
	name := l.Name
	if present, _, _ := server.DescribeParameter(name); present != "" {
		name = present
	}
	if name == bufferLimit && len(l.Words) == 4 {
		return name + " " + strings.Replace(strings.ToLower(l.Words[0]), "slave", "replica", 1)
	}
	return name
}

// path returns where Redis looks for a file.
func (c *converter) path(name string) string {
	if filepath.IsAbs(name) || name == "" {
		return name
	}
	return filepath.Join(c.dir, name)
}

// include reads the files that a line names. Redis resolves them relative to its working directory. That directory is
// unknown here, so the directory of the including file is used, which is most often the same.
func (c *converter) include(l *line, from string) {
	name := l.Words[0]
	files, _ := filepath.Glob(c.path(name)) // a bad pattern matches nothing
	if files == nil && !filepath.IsAbs(name) {
		files, _ = filepath.Glob(filepath.Join(filepath.Dir(from), name))
	}
	if files == nil && !strings.ContainsAny(name, "*?[") {
		files = []string{c.path(name)}
	} else if _, err := os.ReadDir(filepath.Dir(c.path(name))); files == nil && os.IsPermission(err) {
		l.blocks(err.Error())
		return
	}
	l.notNeeded("the lines of included files count as those of this one")
	for _, file := range files {
		if err := c.read(file); err != nil {
			l.blocks(err.Error())
		}
	}
}

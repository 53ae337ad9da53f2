package settings

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"

	"redoubt/internal/interop/redisconf"
	"redoubt/internal/operator/advice"
	"redoubt/internal/redis/conffile"
)

// file is a parsed --config file. It may contain node settings, subcommand flags and CONFIG SET parameters.
type file struct {
	name       string // "" without a file
	values     map[string]string
	toolValues map[string]string
	parameters map[string]string
	notes      []string // warnings about lines that were accepted
	fallback   string   // see redisconf.FallbackPassword
}

// FileError lists the invalid lines of a file. It never contains values that may be secret.
type FileError struct {
	File  string
	Lines []string
	// OfRedis says that the file appears to be a redis.conf: an invalid line is a directive of Redis, and no line is a
	// setting that only Redoubt has.
	OfRedis bool
}

func (e *FileError) Error() string {
	text := strings.Join(e.Lines, "\n  ")
	if len(e.Lines) > 1 {
		text = fmt.Sprintf("%d lines are wrong:\n  %s", len(e.Lines), text)
	}
	if e.OfRedis {
		text += "\n" + AdviceForRedis(e.File)
	}
	return e.File + ": " + text
}

// AdviceForRedis explains how to convert a redis.conf.
func AdviceForRedis(file string) string {
	return fmt.Sprintf(`If this is a Redis or Valkey configuration: "redoubt check-config %s" shows how each line is converted, `+
		`and "redoubt convert-config %[1]s" writes one for --config`, file)
}

// readFile reads a settings file. It reports all invalid lines, not only the first.
func readFile(name string, in Input) (file, error) {
	name = absolute(name)
	text, err := os.ReadFile(name)
	if err != nil {
		return file{}, advice.ToolError(fmt.Errorf("--config: %w", err))
	}
	return parseFile(name, text, in)
}

func parseFile(name string, text []byte, in Input) (file, error) {
	lines, err := conffile.Parse(text)
	if err != nil {
		return file{}, fmt.Errorf("%s: %w", name, err)
	}
	r := fileReader{
		file: file{
			name:       name,
			values:     make(map[string]string),
			toolValues: make(map[string]string),
			parameters: make(map[string]string),
			fallback:   redisconf.FallbackPassword(text),
		},
		env:   in.Env,
		flags: fileFlags(in.ToolFlags),
		first: make(map[string]int),
	}
	wrong := &FileError{File: name}
	theirs, ours := false, false
	for i := range lines {
		l := &lines[i]
		if err := r.take(l); err != nil {
			wrong.Lines = append(wrong.Lines, fmt.Sprintf("line %d: %v", l.Number, err))
			theirs = theirs || redisconf.IsOfRedis(l.Name)
		}
		ours = ours || r.flags[l.Name] != nil && !redisconf.IsOfRedis(l.Name)
	}
	if wrong.Lines != nil {
		wrong.OfRedis = theirs && !ours
		return file{}, wrong
	}
	return r.file, nil
}

// absolute returns the absolute path for a name, in which ~/ stands for the home directory.
func absolute(name string) string {
	if rest, inHome := strings.CutPrefix(name, "~/"); inHome {
		if me, err := user.Current(); err == nil {
			return filepath.Join(me.HomeDir, rest)
		}
	}
	if abs, err := filepath.Abs(name); err == nil && !filepath.IsAbs(name) {
		return abs
	}
	return name
}

// fileFlag is a flag that may appear in the file. Its Value points to a scratch field, so setting it only validates.
type fileFlag struct {
	Setting
	envs   []string
	ofTool bool
}

// fileFlags returns all flags by their names. A setting wins over the flag of a subcommand, and the first subcommand
// over later ones.
func fileFlags(tools []ToolFlag) map[string]*fileFlag {
	flags := make(map[string]*fileFlag)
	for _, tool := range slices.Backward(tools) {
		value := Value{Kind: tool.Kind, set: func(text string) (string, error) { return text, tool.Check(text) }}
		if tool.Choices != nil {
			value = oneOf(new(string), tool.Choices...)
		}
		flags[tool.Name] = &fileFlag{
			Setting: Setting{Name: tool.Name, Value: value},
			envs:    tool.Envs,
			ofTool:  true,
		}
	}
	for _, s := range new(Node).all() {
		flags[s.Name] = &fileFlag{Setting: s, envs: s.Envs()}
	}
	return flags
}

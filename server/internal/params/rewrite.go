package params

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/conffile"
	"redoubt/internal/redis/words"
	"redoubt/internal/storage/atomicfile"
)

// Rewrite implements CONFIG REWRITE. settings and level are the current settings of the cluster and the current log
// level.
func (t *Table) Rewrite(file string, settings fsm.Settings, level zapcore.Level) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	name, err := filepath.EvalSymlinks(file) // a symbolic link is preserved
	if err != nil {
		return err
	}
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file", name)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	lines, err := conffile.Parse(text)
	if err != nil {
		return err
	}
	rewritten, err := conffile.Rewrite(text, t.changed(lines, settings, level))
	if err != nil || rewritten == string(text) {
		return err
	}
	return atomicfile.Write(name, info.Mode()&fs.ModePerm, strings.NewReader(rewritten))
}

// changed returns the parameters whose values differ from the lines of the file. Passwords are left out, since only
// their hashes are known.
func (t *Table) changed(
	lines []conffile.Line, settings fsm.Settings, level zapcore.Level,
) (changed []conffile.Setting) {
	written := make(map[string]string) // by conffile.Key
	for i := range lines {
		key := conffile.Key(lines[i].Name)
		written[key] = strings.TrimSpace(written[key] + " " + lines[i].Value())
	}
	for _, p := range t.all {
		if p.Check == nil || p.Call != nil || p.Store != nil {
			continue
		}
		name, current := p.Name, p.current()
		old, isWritten := written[conffile.Key(name)]
		if p.Alias != "" && !isWritten {
			old, isWritten = written[conffile.Key(p.Alias)]
			if isWritten {
				name = p.Alias
			}
		}
		if !p.needsLine(old, isWritten, settings) {
			continue
		}
		if name == "loglevel" &&
			slices.ContainsFunc(lines, func(l conffile.Line) bool { return l.Name == "log-level" }) {
			current = min(level, zap.ErrorLevel).String() // the flag has zap's names for the levels
		}
		changed = append(changed, conffile.Setting{Name: name, Lines: linesOf(name, current)})
	}
	return changed
}

// needsLine reports whether the file must be changed to hold the parameter's value. written is its value there, if any.
func (p *Parameter) needsLine(written string, isWritten bool, settings fsm.Settings) bool {
	if !isWritten {
		return p.isSet || p.setting && !isDefault(settings, p.Name)
	}
	checked, err := p.Check(written)
	if err != nil { // the line is meant for the flag with the same name
		return p.isSet || p.setting
	}
	return command.AsShown(p.Name, checked) != p.current()
}

// linesOf returns the lines that set a parameter.
func linesOf(name, value string) (lines []string) {
	if name == "client-output-buffer-limit" { // a line for each class
		for limit := range slices.Chunk(strings.Fields(value), 4) {
			lines = append(lines, name+" "+strings.Join(limit, " "))
		}
		return lines
	}
	if value == "" || strings.ContainsAny(value, `"'\`) {
		value = words.Quote(value)
	}
	return []string{name + " " + value}
}

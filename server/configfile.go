package server

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/atomicfile"
	"redoubt/internal/command"
	"redoubt/internal/conffile"
	"redoubt/internal/resp"
	"redoubt/internal/words"
	"redoubt/server/internal/connection"
	"redoubt/server/internal/tracking"
)

// Parameters of CONFIG SET in a settings file: how they take effect, and how CONFIG REWRITE stores them.

// instead has the flags for parameters of Redis that are fixed here.
var instead = map[string]string{"port": "listen", "bind": "listen", "tls-port": "tls-listen", "dir": "data-dir"}

// CheckParameter tells whether CONFIG SET knows a parameter, and what is wrong with a value in a settings file.
func CheckParameter(name, value string) (known bool, err error) {
	s := &Server{users: &users{}, tracking: tracking.New(0, nil, nil)}
	s.cfg.LogLevel = zap.NewAtomicLevel()
	s.limits.Budget = connection.NewBudget(connection.BudgetDefault)
	p := newParameters(s).byName[name]
	if p == nil {
		return false, nil
	}
	if flag := instead[p.name]; flag != "" {
		return true, fmt.Errorf("write %s instead", flag)
	}
	if p.name == "replicaof" {
		return true, errors.New("leave the line out, and send REPLICAOF once: the cluster remembers whom it follows")
	}
	if err := s.checkChange(&change{param: p, value: value}); errors.Is(err, errFixed) {
		return true, fmt.Errorf("this server works with the value %s only: leave the line out", words.Quote(s.configValue(p)))
	} else if err != nil {
		return true, err
	}
	return true, nil
}

// TakesLines tells whether several lines may set a parameter together.
func TakesLines(name string) bool { return name == "client-output-buffer-limit" || name == "save" }

// useParameters puts the parameters of the settings file into effect that concern this node.
func (s *Server) useParameters() {
	var unused []string
	for _, name := range slices.Sorted(maps.Keys(s.cfg.Parameters)) {
		c := change{param: s.config.byName[name], value: s.cfg.Parameters[name]}
		if c.param == nil || c.param.setting || c.param.set != nil || c.param.name == "replicaof" {
			continue
		}
		if err := s.checkChange(&c); err != nil {
			s.log.Warn("a setting is ignored", zap.String("name", name), zap.Error(err))
			continue
		}
		c.param.value = c.value
		if c.param.apply != nil {
			c.param.apply(c.value)
		} else if c.param.check != nil {
			unused = append(unused, name)
		}
	}
	if unused != nil {
		s.log.Info("settings in the file that tune Redis have no effect here", zap.Strings("settings", unused))
	}
}

// offerSettings gives the settings of the file to the cluster.
func (s *Server) offerSettings() {
	offered := make(map[string]string)
	for name, value := range s.cfg.Parameters {
		if p := s.config.byName[name]; p != nil && p.setting {
			if checked, err := p.check(value); err == nil {
				offered[p.name] = checked
			}
		}
	}
	for len(offered) > 0 && !s.offer(offered) {
		select {
		case <-time.After(offerEvery):
		case <-s.ctx.Done():
			return
		}
	}
}

// offer sets those settings that have their defaults in the cluster. It returns false if it has to be tried again.
func (s *Server) offer(settings map[string]string) bool {
	// This node may have to learn first what others have set: any read waits for that.
	read := &fsm.Request{Calls: []fsm.Call{command.CountProgramsCall()}, Users: fsm.Unchecked}
	if s.engine.View().Leader == 0 || s.engine.Do(read) != nil {
		return false
	}
	var pairs, ignored []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		switch {
		case asShown(name, settings[name]) == s.setting(name):
		case s.isDefault(name):
			pairs = append(pairs, name, settings[name])
		default:
			ignored = append(ignored, name)
		}
	}
	if len(pairs) > 0 {
		if s.engine.Do(&fsm.Request{Calls: []fsm.Call{command.SetConfigCall(false, pairs...)}, Users: fsm.Unchecked}) != nil {
			return false
		}
		s.log.Info("the cluster has taken settings from the file of this node", zap.Strings("settings", pairs))
	}
	if len(ignored) > 0 {
		s.log.Warn("settings in the file of this node have no effect: the cluster has others; CONFIG SET changes them", zap.Strings("settings", ignored))
	}
	return true
}

// setting returns a setting of the cluster.
func (s *Server) setting(name string) string {
	value, _ := command.SettingValue(s.engine.Settings(), name)
	return value
}

// isDefault tells whether a setting of the cluster has its default.
func (s *Server) isDefault(name string) bool {
	value, _ := command.SettingValue(fsm.Settings{Version: s.engine.Settings().Version, Packing: fsm.DefaultPacking}, name)
	return value == s.setting(name)
}

// configRewrite writes what CONFIG SET has changed into the settings file.
func configRewrite(s *session, _ [][]byte) resp.Reply {
	p := s.server.config
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.server.cfg.File == "" {
		return errNoConfigFile
	}
	if err := s.server.rewriteFile(); err != nil {
		s.server.log.Warn("CONFIG REWRITE has failed", zap.Error(err))
		return errorf("Rewriting config file: %v", err)
	}
	return resp.OK
}

func (s *Server) rewriteFile() error {
	name, err := filepath.EvalSymlinks(s.cfg.File) // the link stays
	if err != nil {
		return err
	}
	info, err := os.Stat(name)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() {
		return fmt.Errorf("%s is no regular file", name)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return err
	}
	lines, err := conffile.Parse(text)
	if err != nil {
		return err
	}
	rewritten, err := conffile.Rewrite(text, s.changed(lines))
	if err != nil || rewritten == string(text) {
		return err
	}
	return atomicfile.Write(name, info.Mode()&fs.ModePerm, bytes.NewReader([]byte(rewritten)))
}

// changed returns the parameters that have another value than the lines of the file say. Passwords are not among them,
// since only their hashes are known.
func (s *Server) changed(lines []conffile.Line) (changed []conffile.Setting) {
	written := make(map[string]string) // by conffile.Key
	for i := range lines {
		key := conffile.Key(lines[i].Name)
		written[key] = strings.TrimSpace(written[key] + " " + lines[i].Value())
	}
	for _, p := range s.config.all {
		if p.check == nil || p.set != nil {
			continue
		}
		name, present := p.name, s.configValue(p)
		old, isWritten := written[conffile.Key(name)]
		if p.alias != "" && !isWritten {
			if old, isWritten = written[conffile.Key(p.alias)]; isWritten {
				name = p.alias
			}
		}
		if checked, err := p.check(old); isWritten && err == nil && asShown(p.name, checked) == present {
			continue
		}
		if isWritten || p.setting && !s.isDefault(p.name) || p.isSet {
			changed = append(changed, conffile.Setting{Name: name, Lines: linesOf(name, present)})
		}
	}
	return changed
}

// asShown returns a checked value as CONFIG GET shows it.
func asShown(name, value string) string {
	if name == "notify-keyspace-events" {
		events, _ := command.ParseEvents(value)
		return command.FormatEvents(events)
	}
	return value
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

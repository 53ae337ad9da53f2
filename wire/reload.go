package wire

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"time"

	"go.uber.org/zap"

	"redoubt/internal/system/await"
)

// ReloadEvery is the interval at which files are polled for changes. The files are small, and comparing their contents
// works across renames and symbolic links, and on file systems without change notifications.
const ReloadEvery = 2 * time.Second

// fileMax limits the size of a file, in bytes.
const fileMax = 1 << 20

// Reloader holds something that was read from files.
type Reloader interface {
	// Reload reads the files again if they have changed. If they are invalid it logs the error and keeps the
	// previous content.
	Reload()
}

// Watch periodically calls Reload on each Reloader until ctx ends.
func Watch(ctx context.Context, all ...Reloader) {
	for range await.Every(ctx, ReloadEvery) {
		for _, r := range all {
			r.Reload()
		}
	}
}

// source reads files and detects changes of their content.
type source struct {
	names     []string          // "" stands for an unused file
	used      [sha256.Size]byte // of the content that is in use
	lastError string            // "" if there was none
	log       *zap.Logger
}

// newSource returns the source of some files. A nil log discards messages.
func newSource(log *zap.Logger, names ...string) source {
	if log == nil {
		log = zap.NewNop()
	}
	return source{names: names, log: log}
}

// load reads the files and passes their content to take, unless that content is already in use. Content that take
// rejects is offered again the next time, because a certificate may become valid later.
func (s *source) load(take func(texts [][]byte) error) (changed bool, err error) {
	var all [][]byte
	h := sha256.New()
	for _, name := range s.names {
		var text []byte
		if name != "" {
			if text, err = readFile(name); err != nil {
				return false, err
			}
		}
		fmt.Fprintf(h, "%d ", len(text))
		h.Write(text)
		all = append(all, text)
	}
	sum := [sha256.Size]byte(h.Sum(nil))
	if sum == s.used {
		return false, nil
	}
	if err := take(all); err != nil {
		return false, err
	}
	s.used = sum
	return true, nil
}

func readFile(name string) ([]byte, error) {
	info, err := os.Stat(name)
	switch {
	case err != nil:
		return nil, err
	case info.Size() > fileMax:
		return nil, fmt.Errorf("%s has %d bytes, more than the limit of %d", name, info.Size(), fileMax)
	}
	return os.ReadFile(name)
}

// reload implements Reload: it passes changed content to take. It logs a persistent error once.
func (s *source) reload(what string, take func(texts [][]byte) error) {
	changed, err := s.load(take)
	switch {
	case err == nil:
		s.lastError = ""
		if changed {
			s.log.Info("reloaded changed files; new connections use the new content", zap.String("what", what),
				zap.Strings("files", s.names))
		}
	case err.Error() != s.lastError:
		s.lastError = err.Error()
		s.log.Error(
			"changed files can't be used, so their previous content stays in use; they are reloaded once corrected",
			zap.String("what", what), zap.Error(err))
	}
}

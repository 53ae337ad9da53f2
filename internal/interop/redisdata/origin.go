package redisdata

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"redoubt/internal/interop/aof"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
)

// origin is the server that has written the files. The node's own files name none.
type origin struct {
	Valkey  bool   `json:"valkey,omitempty"`
	Version string `json:"version,omitempty"` // empty if unknown
}

func (o origin) String() string {
	if o.Valkey {
		return strings.TrimSpace("Valkey " + o.Version)
	}
	return strings.TrimSpace("Redis " + o.Version)
}

// atLeast is true for an unknown version.
func (o origin) atLeast(major, minor int) bool {
	var has [2]int
	_, _ = fmt.Sscanf(o.Version, "%d.%d", &has[0], &has[1]) // what is missing stays 0
	return o.Version == "" || has[0] > major || has[0] == major && has[1] >= minor
}

// loads reports whether the server loads a format. The zero format stands for its own files.
func (o origin) loads(format rdb.Format) bool {
	switch format {
	case rdb.Redis70:
		return o.atLeast(7, 0)
	case rdb.Redis72:
		return o.atLeast(7, 2)
	case rdb.Redis74:
		return !o.Valkey && o.atLeast(7, 4)
	case rdb.Redis86:
		return !o.Valkey && o.atLeast(8, 6)
	case rdb.Valkey9:
		return o.Valkey && o.atLeast(9, 0)
	}
	return true
}

// origin falls back on the name of the program.
func (d *Dir) origin() origin { return cmp.Or(d.note.Origin, origin{Valkey: d.AsValkey}) }

// Loader returns the server for which the files must be written, as named in command.Loaders.
func (d *Dir) Loader() string {
	switch o := d.origin(); {
	case o.Valkey:
		return "valkey"
	case o.Version != "" && o.atLeast(8, 6): // older formats omit the IDMP state of streams
		return "redis-8.6"
	}
	return "redis"
}

// readOrigin returns the server that the files name, or zero. A load reports any damage in them.
func (d *Dir) readOrigin() origin {
	first := d.choice()
	if parts, err := aof.Files(first); err == nil {
		first = parts[0]
	}
	var fallback origin
	if first == d.path(d.AppendName) && !d.note.Kept { // Redis 7 moves that file into a directory
		fallback.Version = "6"
	}
	return cmp.Or(originOf(first), originOf(d.path(d.dump())), fallback)
}

func originOf(path string) origin {
	file, err := os.Open(path)
	if err != nil {
		return origin{}
	}
	defer file.Close()
	valkey, version := rdb.Origin(file)
	return origin{Valkey: valkey, Version: version}
}

// Content describes what the files of a save require of a server, and what they omit.
type Content struct {
	Format  rdb.Format `json:"format,omitempty"`
	Modules bool       `json:"modules,omitempty"`
	Indexes bool       `json:"omits_indexes,omitempty"`
}

// whyIncomplete explains why the changed files may lack some of the content that the node has saved, or returns "". A
// server that cannot load a file exits, and the operator may then have started it without that file.
func (d *Dir) whyIncomplete(saved Content) string {
	for _, o := range []origin{d.origin(), cmp.Or(d.readOrigin(), d.origin())} {
		if !o.loads(saved.Format) {
			return o.String() + " cannot load what the node has saved"
		}
	}
	switch {
	case saved.Indexes:
		return "the node has search indexes, which its saves omit"
	case saved.Modules && !d.hasModuleKeys():
		return "the node has keys of module types, which the files lack"
	}
	return ""
}

// warnOf logs what would complicate a rollback.
func (d *Dir) warnOf(saved Content) {
	needs := map[rdb.Format]string{rdb.Redis74: "Redis 7.4", rdb.Valkey9: "Valkey 9"}[saved.Format]
	if needs != "" && (d.origin().Version == "" || !d.origin().loads(saved.Format)) {
		d.log.Warn("a rollback needs " + needs + " or later, because hash fields have TTLs")
	}
	if saved.Modules {
		d.log.Warn("a rollback needs a server with modules, because there are JSON documents, Bloom filters or " +
			"suggestions")
	}
	if saved.Indexes {
		d.log.Warn("Redis's files omit the search indexes: recreate them after a rollback")
	}
}

func (d *Dir) hasModuleKeys() bool {
	files, err := aof.Files(d.choice())
	if err == nil {
		_, err = aof.Read(files, moduleFinder{}, io.Discard)
	}
	return errors.Is(err, errModuleKey)
}

// moduleFinder is an aof.Handler that stops with errModuleKey at the first key of a module type.
type moduleFinder struct{}

var errModuleKey = errors.New("a key has a module type")

func (moduleFinder) Key(e *rdb.Entry) error {
	if e.IsModule() {
		return errModuleKey
	}
	return nil
}

func (moduleFinder) Library([]byte) error        { return nil }
func (moduleFinder) Index(*rebuild.Index) error  { return nil }
func (moduleFinder) Command(int, [][]byte) error { return nil }

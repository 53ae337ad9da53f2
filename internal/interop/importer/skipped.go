package importer

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"redoubt/internal/command/following"
	"redoubt/internal/interop/aof"
	"redoubt/internal/redis/rdb"
)

// skipReport counts and prints the items that an import skips.
type skipReport struct {
	out     io.Writer
	counts  map[string]int // by kind
	unknown int            // items that --skip-unknown accepts
	failed  int            // items that are damaged, too large or refused

	lacks map[string]bool // module types that the cluster version does not support
}

// moduleData is the category for auxiliary module data, which is stored outside keys.
const moduleData = "pieces of data of modules"

// namedKeys is the maximum number of items of one kind that are reported individually.
const namedKeys = 20

func newSkipReport(out io.Writer, ignored aof.Ignored) *skipReport {
	return &skipReport{out: out, counts: map[string]int{
		moduleData: ignored.Modules,
		"bytes of a last command or transaction that is not complete": int(ignored.CutOff),
		"bytes behind the end of the dump":                            int(ignored.Trailer),
	}}
}

// name counts an omitted item, and prints a line for it unless namedKeys of its kind were printed already.
func (l *skipReport) name(kind, format string, args ...any) {
	l.counts[kind]++
	if l.counts[kind] <= namedKeys {
		fmt.Fprintf(l.out, format+"\n", args...)
	}
}

func (l *skipReport) key(db int, key []byte, what, detail string) {
	l.name("keys that are "+what, "key %.100q of database %d is %s%s", key, db, what, detail)
}

func (l *skipReport) library(source []byte, why string) {
	first, _, _ := bytes.Cut(source, []byte("\n"))
	l.unknown++
	l.name("libraries of functions", "library %.100q is refused: %s", first, why)
}

// index reports a search index that is omitted, or a part of one.
func (l *skipReport) index(format string, args ...any) {
	l.unknown++
	l.name("search indexes or parts of them", format, args...)
}

func (l *skipReport) command(r aof.Refusal) {
	call := r.Args[:min(len(r.Args), 2)] // for most commands, the name and the key
	switch {
	case r.Unknown:
		l.unknown++
		l.name("commands that are not known here", "command %.100q in database %d is not known here", call, r.DB)
	case len(call) == 2 && bytes.EqualFold(call[0], []byte("FUNCTION")) && bytes.EqualFold(call[1], []byte("LOAD")):
		l.library(r.Args[len(r.Args)-1], r.Error)
	case following.ChangesIndexes(r.Args):
		l.index("command %.100q is refused: %.200s", call, r.Error)
	default:
		l.failed++
		l.name("commands that failed", "command %.100q in database %d failed: %.200s", call, r.DB, r.Error)
	}
}

// valueOf returns the value of a key, or false if the key is omitted. The value is nil for a string that is longer than
// an argument may be.
func (l *skipReport) valueOf(e *rdb.Entry) (v *rdb.Value, ok bool) {
	if e.Unknown != "" || l.lacks[rdb.ModuleType(e.Value)] {
		l.unknown++
		l.key(e.DB, e.Key, "of type "+cmp.Or(e.Unknown, "module"), "")
		return nil, false
	}
	v, err := rdb.Parse(e.Value)
	if errors.Is(err, rdb.ErrEmpty) {
		l.counts["keys without elements"]++
		return nil, false
	}
	ok = err == nil
	if !ok {
		_, ok = rdb.AnyString(e.Value)
	}
	if !ok || len(e.Key) > rdb.StringBytesMax {
		l.failed++
		l.key(e.DB, e.Key, "damaged or too large", "")
		return nil, false
	}
	return v, true
}

// report lists what was omitted, and returns an error if the import is incomplete. If skip is set, unknown items are
// not an error.
func (l *skipReport) report(skip bool) error {
	for _, what := range slices.Sorted(maps.Keys(l.counts)) {
		if l.counts[what] > 0 {
			fmt.Fprintf(l.out, "%d %s were left out\n", l.counts[what], what)
		}
	}
	switch {
	case l.failed > 0:
		return fmt.Errorf("%d keys or commands could not be imported; all others were", l.failed)
	case l.unknown == 0 || skip:
		return nil
	}
	return fmt.Errorf("%d keys, commands, libraries or indexes are not known here; all others were imported; "+
		"--skip-unknown accepts that", l.unknown)
}

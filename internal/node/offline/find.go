package offline

import (
	"bytes"
	"context"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"redoubt/fsm"
	"redoubt/internal/archive"
	"redoubt/internal/command"
	"redoubt/raftnode"
)

// Query selects logged calls. A call must meet all conditions that are set.
type Query struct {
	Command string // a name, or a name and a subcommand
	Key     []byte // nil: any
	Since   time.Time
}

// Match is a call in the log.
type Match struct {
	Index uint64
	Time  time.Time
	DB    int
	Args  [][]byte
}

// Find calls found, in order, for each logged call that matches the query, until found returns false. It skips missing
// or damaged entries and lists them in its error. It is also an error if the command is neither in the table nor in the
// log. report may be nil.
func Find(
	ctx context.Context,
	opts Options,
	h *archive.History,
	q Query,
	report func(done, total int64),
	found func(Match) bool,
) error {
	table, err := command.NewTable(opts.Commands...)
	if err != nil {
		return err
	}
	f := finder{
		Query:   q,
		table:   table,
		words:   bytes.Fields(bytes.ToUpper([]byte(q.Command))),
		scripts: map[string]mentions{},
		found:   found,
	}
	f.known = len(f.words) == 0 || table.Find(f.words) != nil
	err = scanLog(ctx, h, FirstSince(h, q.Since), report, f.search)
	if isComplete := err == nil || archive.IsLoss(err); isComplete && !f.known {
		return errors.Join(err, fmt.Errorf("there is no command %q", q.Command))
	}
	return err
}

// FirstSince returns an index before which a timeline has no entry from the given time on.
func FirstSince(h *archive.History, since time.Time) uint64 {
	i := slices.IndexFunc(h.Segments, func(s archive.Segment) bool { return s.Latest >= since.UnixMilli() })
	switch {
	case i < 0:
		return h.End() + 1
	case i == 0:
		return h.Segments[0].First
	}
	return min(h.Segments[i].First, h.Segments[i-1].Last+1) // a gap may hide entries of the period
}

// scanLog calls visit for each entry from next on, until it returns errEnough. It skips missing or damaged entries and
// lists them in its error. report may be nil.
func scanLog(
	ctx context.Context, h *archive.History, next uint64, report func(done, total int64), visit func(*pb.Entry) error,
) error {
	last := h.End()
	p := progress{report: report, total: h.LogBytes(next, last)}
	var faults []error
	for next <= last {
		for chunk, err := range h.Read(ctx, next, last) {
			if errors.Is(err, archive.ErrExpired) {
				h, err = h.Relist(ctx)
				if err != nil {
					return err
				}
				next = afterFault(h, next, last)
				break
			}
			if archive.IsLoss(err) {
				faults = append(faults, err)
				next = afterFault(h, next, last)
				break
			}
			for i := 0; i < len(chunk.Entries) && err == nil; i++ {
				err = visit(chunk.Entries[i])
				next++
			}
			if errors.Is(err, errEnough) {
				return errors.Join(faults...)
			} else if err != nil {
				return err
			}
			p.add(chunk.Bytes)
		}
	}
	return errors.Join(faults...)
}

// afterFault returns where the next segment begins.
func afterFault(h *archive.History, index, last uint64) uint64 {
	if i := slices.IndexFunc(h.Segments, func(s archive.Segment) bool { return s.First > index }); i >= 0 {
		return h.Segments[i].First
	}
	return last + 1
}

var errEnough = errors.New("the caller wants nothing more")

type finder struct {
	Query
	table *command.Table
	words [][]byte // of Command, in upper case
	known bool     // Command exists in the table or, for custom commands, in the log
	found func(Match) bool
	// scripts holds the scripts seen so far that mention the command or the key, by SHA-1. libraries holds the source
	// of such function libraries.
	scripts   map[string]mentions
	libraries [][]byte
}

// mentions records which query conditions a call or script matches.
type mentions struct{ command, key bool }

func (f *finder) search(e *pb.Entry) error {
	entry, err := raftnode.Effects(e)
	at := time.UnixMilli(entry.Time - entry.Ahead)
	for i := 0; i < len(entry.Proposals) && err == nil; i++ {
		err = f.table.EachClientCall(entry.Proposals[i].Payload, func(c fsm.Call) error {
			if f.matches(c) && !at.Before(f.Since) &&
				!f.found(Match{entry.Index, at, c.DB, f.table.WithoutSecrets(c.Args)}) {
				return errEnough
			}
			return nil
		})
	}
	if err != nil {
		return fmt.Errorf("log entry %d: %w", e.GetIndex(), err)
	}
	return nil
}

func (f *finder) matches(c fsm.Call) bool {
	m := f.inScript(c.Args)
	isNamed := len(c.Args) >= len(f.words) && slices.EqualFunc(f.words, c.Args[:len(f.words)], bytes.EqualFold)
	f.known = f.known || isNamed || m.command
	return (isNamed || m.command) && (f.Key == nil || m.key || f.table.MayChange(c.Args, f.Key))
}

// inScript returns the query conditions matched by the script that a call runs. It also remembers any script that the
// call stores.
func (f *finder) inScript(args [][]byte) (m mentions) {
	is := func(i int, name string) bool { return len(args) > i+1 && bytes.EqualFold(args[i], []byte(name)) }
	switch {
	case is(0, "EVAL"):
		return f.remember(args[1])
	case is(0, "EVALSHA"):
		return f.scripts[strings.ToLower(string(args[1]))]
	case is(0, "FCALL"):
		for _, library := range slices.Backward(f.libraries) {
			if hasLiteral(library, args[1]) {
				return f.inText(library)
			}
		}
	case is(0, command.RememberScript), is(0, "SCRIPT") && is(1, "LOAD"):
		f.remember(args[len(args)-1])
	case is(0, "FUNCTION") && is(1, "LOAD"):
		text := args[len(args)-1]
		if f.inText(text) != m &&
			!slices.ContainsFunc(f.libraries, func(l []byte) bool { return bytes.Equal(l, text) }) {
			f.libraries = append(f.libraries, bytes.Clone(text))
		}
	}
	return m
}

func (f *finder) remember(script []byte) mentions {
	m := f.inText(script)
	if m != (mentions{}) {
		sum := sha1.Sum(script)
		f.scripts[hex.EncodeToString(sum[:])] = m
	}
	return m
}

func (f *finder) inText(script []byte) mentions {
	upper := bytes.ToUpper(script)
	calls := func(name string) bool { return hasLiteral(upper, []byte(name)) }
	return mentions{
		command: len(f.words) > 0 && hasLiteral(upper, f.words[0]),
		key: f.Key != nil &&
			(hasLiteral(script, f.Key) || calls("FLUSHALL") || calls("FLUSHDB") || calls("SWAPDB")),
	}
}

// hasLiteral reports whether a script contains text as a quoted string.
func hasLiteral(script, text []byte) bool {
	return slices.ContainsFunc([][]byte{{'"'}, {'\''}}, func(quote []byte) bool {
		return bytes.Contains(script, slices.Concat(quote, text, quote))
	})
}

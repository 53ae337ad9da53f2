package follow

import (
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strconv"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command/following"
	"redoubt/internal/interop/rebuild"
	"redoubt/internal/redis/rdb"
)

// pieceBytesMax is an upper bound on the size of a piece whose elements can be stored.
const pieceBytesMax = 2*rdb.StringBytesMax + 2<<20

// loader turns the file of a master into steps.
type loader struct {
	*link
	out     *batcher
	offset  int64 // numbers the steps downwards from -2, so that they cannot be mistaken for offsets in the stream
	seen    keyFilter
	version uint32 // cluster version
}

// lacksType reports whether a serialised value is of a type that the cluster does not have yet.
func (l *loader) lacksType(value []byte) bool {
	name := rdb.ModuleType(value)
	return name != "" && l.version < gate.Documents || name == rdb.SuggestionsType && l.version < gate.SearchLanguage
}

// receiveFile reads the RDB file that a master sends first. The file is preceded by its length or, in a diskless
// transfer, by a mark that is repeated at its end.
func (l *link) receiveFile(out *batcher) error {
	head, err := l.readLine()
	if err != nil {
		return err
	}
	mark, isMarked := strings.CutPrefix(head, "$EOF:")
	size, err := strconv.ParseInt(head[1:], 10, 64)
	if !isMarked && (head[0] != '$' || err != nil) {
		return fmt.Errorf("expected an RDB file, but received %.200q", head)
	}
	l.bytesRead.Store(int64(l.in.Buffered()))
	l.fileBytes.Store(size)
	to := loader{
		link:    l,
		out:     out,
		offset:  -1,
		seen:    newKeyFilter(filterBytes / l.masterCount),
		version: l.Engine.Settings().Version,
	}
	if err := rdb.ReadPieces(l.in, to.add); err != nil {
		return fmt.Errorf("RDB file: %w", err)
	}
	if !isMarked {
		if l.bytesRead.Load()-int64(l.in.Buffered()) != size {
			return errors.New("the RDB file does not have the announced length")
		}
		return nil
	}
	end := make([]byte, len(mark))
	if _, err := io.ReadFull(l.in, end); err != nil {
		return err
	}
	if string(end) != mark {
		return errors.New("the RDB file lacks its end mark")
	}
	return nil
}

func (l *loader) add(p *rdb.Piece) error {
	s := following.Step{Kind: following.StepCommand}
	switch name := string(p.Name); {
	case p.Key != nil && l.slots.has(p.Key):
		if write := rebuild.LargeModule(p.Value); write != nil && !l.lacksType(p.Value) && p.DB < fsm.Databases {
			l.seen.add(p.DB, p.Key)
			return write(l.commandsIn(p.DB), p.Key, p.ExpireAt)
		}
		s = l.keyStep(p)
	case p.Indexes != nil && l.version >= gate.Documents:
		return l.indexes(p.Indexes)
	case p.Library != nil && l.index == 0:
		s.Args = [][]byte{[]byte("FUNCTION"), []byte("LOAD"), l.out.keep(p.Library)}
	case p.Module != "":
		s = l.out.loss("data of the module type " + p.Module + " outside of keys")
	case p.HasMeta:
		s = l.out.loss("data that a module has attached to a key")
	case name == "lua": // before Redis 7
		s.Args = [][]byte{[]byte("SCRIPT"), []byte("LOAD"), l.out.keep(p.Aux)}
	case name == "repl-stream-db": // a source that is a replica passes on commands without a SELECT of its own
		db, _ := strconv.Atoi(string(p.Aux))
		l.master.DB = max(db, 0)
	}
	if s.Args == nil {
		return nil
	}
	return l.addStep(s)
}

func (l *loader) addStep(s following.Step) error {
	l.offset--
	s.Offset = l.offset
	l.out.add(s)
	return l.out.flushFull()
}

// commandsIn returns a function that adds a step for each command in a database.
func (l *loader) commandsIn(db int) rebuild.Send {
	return func(args ...[]byte) error {
		s := following.Step{Kind: following.StepCommand, DB: db}
		for _, arg := range args {
			s.Args = append(s.Args, l.out.keep(arg))
		}
		return l.addStep(s)
	}
}

// indexes adds the steps that create search indexes. Every master of a Redis Cluster has all of them, so only the first
// counts.
func (l *loader) indexes(data *rdb.ModuleReader) error {
	if l.index > 0 {
		return nil
	}
	for _, x := range rebuild.IndexesInFile(data) {
		for _, args := range x.Commands() {
			if err := l.commandsIn(0)(args...); err != nil {
				return err
			}
		}
		if x.Lost == "" {
			continue
		}
		if err := l.addStep(l.out.loss(x.Lost)); err != nil {
			return err
		}
	}
	return nil
}

// keyStep returns the step for a piece of a key, which has no arguments if there is nothing to log.
func (l *loader) keyStep(p *rdb.Piece) following.Step {
	loss := ""
	switch {
	case p.DB >= fsm.Databases && p.Continues:
		return following.Step{}
	case p.DB >= fsm.Databases:
		loss = following.NoSuchDB
	case p.Unknown != "":
		loss = "there is no type " + p.Unknown + " here"
	case l.lacksType(p.Value):
		loss = "there is no type module here"
	}
	if loss != "" {
		return l.out.loss(following.KeyLoss(p.DB, p.Key, loss))
	}
	s := following.Step{Kind: following.StepKey, DB: p.DB, ExpireAt: p.ExpireAt, Args: [][]byte{l.out.keep(p.Key), nil}}
	if len(p.Value) <= pieceBytesMax { // a larger value is omitted, and rejected as too large when applied
		s.Args[1] = l.out.keep(p.Value)
	}
	if p.Continues {
		s.Kind = following.StepMore
	} else if l.seen.add(p.DB, p.Key) {
		s.Kind = following.StepNewKey
	}
	return s
}

// filterBytes is the total size of all masters' key filters. With ten million keys, 1% need a lookup.
const filterBytes = 16 << 20

// keyFilter is a Bloom filter that proves keys to be new, which saves a lookup. An RDB file should contain each key
// once, but if the log relied on that, a file with a duplicate would corrupt the state.
type keyFilter struct {
	seed  maphash.Seed
	words []uint64
}

func newKeyFilter(bytes int) keyFilter {
	return keyFilter{maphash.MakeSeed(), make([]uint64, max(bytes/8, 1))}
}

// add adds a key, and reports whether it is certainly new.
func (f keyFilter) add(db int, key []byte) bool {
	h := maphash.Bytes(f.seed, key)
	word := &f.words[(h>>24+uint64(db))%uint64(len(f.words))]
	bits := uint64(1)<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63) | 1<<(h>>18&63)
	isNew := *word&bits != bits
	*word |= bits
	return isNew
}

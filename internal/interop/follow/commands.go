package follow

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/command"
	"redoubt/internal/command/following"
	"redoubt/internal/redis/rdb"
	"redoubt/internal/redis/resp"
)

// transactionMax bounds the size of a command or a transaction from a master. With the smallest allowed settings, a log
// entry could not execute more than that atomically.
const transactionMax = 128 << 20

var errTooLarge = fmt.Errorf("a command or a transaction of the source has more than %d MB", transactionMax>>20)

// stream turns the commands of a master into steps.
type stream struct {
	in    *resp.Reader
	table *command.Table
	// index is this master's position among all masters. slots is nil unless the source is a Redis Cluster.
	index, masterCount int
	slots              *slotSet
	clampsEntriesRead  func() bool // see command.MarkClamped

	out    *batcher
	offset int64
	db     int
	multi  bool     // a transaction has begun
	left   int      // bytes remaining of transactionMax
	args   [][]byte // reused
}

// receiveCommands passes the command stream to out until reading fails.
func (l *link) receiveCommands(out *batcher) error {
	s := stream{
		in:          resp.NewReader(l.in, readBufferBytes),
		table:       l.Table,
		index:       l.index,
		masterCount: l.masterCount,
		slots:       l.slots,
		clampsEntriesRead: func() bool {
			return l.clampsEntriesRead && l.Engine.Settings().Version >= gate.ClampingSources
		},
		out:    out,
		offset: l.master.Offset,
		db:     l.master.DB,
	}
	for {
		if !s.multi {
			s.left = transactionMax
		}
		args, err := s.next()
		step := following.Step{}
		if err == nil {
			step, err = s.step(args)
		}
		if errors.Is(err, errTooLarge) || errors.Is(err, errFlushed) {
			out.dropJoined()
			out.add(following.Step{Kind: following.StepRestart, Offset: s.offset, Args: [][]byte{[]byte(err.Error())}})
		}
		if err != nil {
			return err
		}
		step.Joined = s.multi
		step.Offset = s.offset
		step.DB = s.db
		out.add(step)
		l.received.Store(s.offset)
		switch {
		case s.multi: // a transaction is never split between batches
		case l.in.Buffered() == 0: // the next read may block
			err = out.flush()
		default:
			err = out.flushFull()
		}
		if err != nil {
			return err
		}
	}
}

// next reads a command. Preceding empty lines count towards the offset.
func (s *stream) next() ([][]byte, error) {
	begin := s.in.Offset()
	clear(s.args)
	err := s.skipEmptyLines()
	if err == nil {
		s.args, err = s.in.ReadCommand(s.args[:0], s.alloc)
	}
	s.offset += s.in.Offset() - begin
	if errors.Is(err, resp.ErrMalformed) {
		err = fmt.Errorf("expected a command, but received %w", err)
	}
	return s.args, err
}

func (s *stream) skipEmptyLines() error {
	for {
		mark, err := s.in.Peek()
		if err != nil || mark == '*' {
			return err
		}
		line, err := s.in.ReadLine()
		if err != nil {
			return err
		}
		if len(bytes.TrimSpace(line)) > 0 {
			return fmt.Errorf("expected a command, but received %.100q", line)
		}
	}
}

// alloc returns the memory for an argument, and counts it against the bound of its transaction.
func (s *stream) alloc(size int64) ([]byte, error) {
	s.left -= int(min(size, transactionMax)) + 2*argBytes
	if s.left < 0 {
		return nil, errTooLarge
	}
	return s.out.alloc(int(size)), nil
}

// errFlushed triggers a new full sync when one of several masters is flushed. The log cannot cheaply find the keys of
// that one master.
var errFlushed = errors.New("a master of the Redis Cluster was flushed")

func is(arg []byte, word string) bool {
	return len(arg) == len(word) && bytes.EqualFold(arg, []byte(word))
}

// step returns the step for a command.
func (s *stream) step(args [][]byte) (step following.Step, err error) {
	name, second := args[0], args[min(1, len(args)-1)]
	switch {
	case is(name, "SELECT"):
		if s.db, err = strconv.Atoi(string(second)); err != nil || s.db < 0 {
			return step, fmt.Errorf("invalid database %.20q in SELECT", second)
		}
	case is(name, "MULTI"), is(name, "EXEC"):
		s.multi = is(name, "MULTI")
	case is(name, "SFLUSH"), is(name, "CLUSTER") && is(second, "FLUSHSLOT"),
		s.masterCount > 1 && (is(name, "FLUSHALL") || is(name, "FLUSHDB")):
		return step, errFlushed
	case is(name, "PING"), is(name, "REPLCONF"), is(name, "CLUSTER"):
		// These only advance the offset.
	case is(name, "PUBLISH") && string(second) == "__sentinel__:hello":
		// Dropped, because it would mislead Sentinels that monitor this cluster.
	case s.index > 0 && following.ChangesIndexes(args): // every master has all indexes
	case is(name, "FUNCTION") && s.index > 0, is(name, "SCRIPT") && is(second, "FLUSH") && s.masterCount > 1:
		// Libraries come from the first master, and one master's flush must not drop the scripts of the others.
	default:
		return s.dataStep(args), nil
	}
	return step, nil
}

// dataStep is step for a command that changes data.
func (s *stream) dataStep(args [][]byte) following.Step {
	spec, refusal := s.table.Replayed(following.PublicForm(args))
	if spec == nil || spec.Name == "DEL" || spec.Name == "UNLINK" {
		// A migration deletes keys, and an unknown command might drop whole slots.
		s.out.mayMigrate = true
	}
	if spec == nil {
		return s.out.loss(following.CommandLoss(s.db, args, refusal.Text))
	}
	if s.db >= fsm.Databases && len(spec.Keys) > 0 {
		return s.out.loss(following.CommandLoss(s.db, args, following.NoSuchDB))
	}
	if s.slots != nil {
		for _, key := range spec.CallKeys(args) {
			if !s.slots.has(args[key.Index]) {
				s.out.mayMigrate = true
				return following.Step{}
			}
		}
	}
	switch spec.Name {
	case "RESTORE", "RESTORE-ASKING":
		args[3] = rdb.Resealed(args[3])
	case "FUNCTION RESTORE":
		args[2] = rdb.Resealed(args[2])
	case "XGROUP CREATE", "XGROUP SETID":
		if s.clampsEntriesRead() {
			command.MarkClamped(args)
		}
	case "XADD":
		args = command.WithoutProducer(args)
		if args == nil {
			return following.Step{}
		}
	}
	return following.Step{Kind: following.StepCommand, Args: args}
}

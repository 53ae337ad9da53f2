package nodetest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// Replica stands in for a Redis replica, and records the commands instead of executing them. It fails the test if the
// stream is malformed, or if it gets other bytes at a position than a twin. Only Copy may be called concurrently.
type Replica struct {
	Auth  []string // the arguments of AUTH, if any
	Sized bool     // it needs the size of the file in advance
	Conn  *Conn    // of the last Sync

	t       testing.TB
	streams *streams
	running sync.WaitGroup
	mu      sync.Mutex
	copied  Copy
}

// Copy is what a Replica has received. As in Redis, a transaction counts only once it is complete.
type Copy struct {
	ID        string
	Offset    int
	File      []byte     // of the last full sync
	Commands  [][]string // since then
	FullSyncs int
	Online    bool
}

// Count returns the number of commands that begin with some words.
func (c Copy) Count(words ...string) (n int) {
	for _, args := range c.Commands {
		if slices.Equal(args[:min(len(args), len(words))], words) {
			n++
		}
	}
	return n
}

// NewReplica returns a replica at the start of a stream. The id "?" stands for no position.
func NewReplica(t testing.TB, id string) *Replica {
	r := &Replica{t: t, streams: &streams{byID: map[string][]uint16{}}, copied: Copy{ID: id}}
	t.Cleanup(r.Detach)
	return r
}

// Twin returns a detached replica with the same data and position.
func (r *Replica) Twin() *Replica {
	twin := &Replica{Auth: r.Auth, t: r.t, streams: r.streams, copied: r.Copy()}
	twin.copied.Commands = slices.Clone(twin.copied.Commands)
	twin.copied.Online = false
	r.t.Cleanup(twin.Detach)
	return twin
}

// Copy returns what the replica has now.
func (r *Replica) Copy() Copy {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.copied
}

func (r *Replica) update(change func(*Copy)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.copied)
}

// Detach ends the connection, if there is one.
func (r *Replica) Detach() {
	r.Conn.Close()
	r.running.Wait()
}

// Sync connects to a node, and resumes or loads a file. The replica then stalls until Follow.
func (r *Replica) Sync(addr string, timeout time.Duration) (err error) {
	r.Detach()
	if r.Conn, err = Dial(addr); err != nil {
		return err
	}
	r.Conn.Timeout = timeout
	if err = r.greet(); err == nil {
		err = r.readAnswer()
	}
	if err != nil {
		r.Conn.Close()
	}
	if refusal := ReplyError(""); !errors.As(err, &refusal) {
		r.checkEnd(err)
	}
	return err
}

// checkEnd fails the test for an error that is not one of the connection.
func (r *Replica) checkEnd(err error) {
	var broken net.Error
	if err != nil && !errors.As(err, &broken) && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		r.t.Errorf("a replica of %v at offset %d: %v", r.Conn.RemoteAddr(), r.Copy().Offset, err)
	}
}

func (r *Replica) greet() error {
	calls := [][]string{{"PING"}, {"REPLCONF", "listening-port", "6380"}, {"REPLCONF", "capa", "psync2"}}
	if r.Auth != nil {
		calls = slices.Insert(calls, 0, append([]string{"AUTH"}, r.Auth...))
	}
	if !r.Sized {
		calls = append(calls, []string{"REPLCONF", "capa", "eof"})
	}
	for _, call := range calls {
		if _, err := r.Conn.Do(call...); err != nil {
			return fmt.Errorf("%s: %w", call[0], err)
		}
	}
	if at := r.Copy(); at.ID != "?" {
		return r.Conn.Send("PSYNC", at.ID, strconv.Itoa(at.Offset+1))
	}
	return r.Conn.Send("PSYNC", "?", "-1")
}

func (r *Replica) readAnswer() error {
	line, err := r.readLine()
	switch {
	case err != nil, line == "+CONTINUE "+r.Copy().ID:
		return err
	case line[0] == '-':
		return fmt.Errorf("PSYNC: %w", ReplyError(line[1:]))
	}
	loaded := Copy{FullSyncs: r.Copy().FullSyncs + 1}
	if n, _ := fmt.Sscanf(line, "+FULLRESYNC %s %d", &loaded.ID, &loaded.Offset); n != 2 {
		return fmt.Errorf("PSYNC is answered with %q", line)
	}
	if loaded.File, err = r.readFile(); err == nil {
		r.update(func(c *Copy) { *c = loaded })
	}
	return err
}

// readLine skips the newlines that keep a connection alive.
func (r *Replica) readLine() (line string, err error) {
	for line = "\n"; line == "\n"; {
		line, err = r.Conn.Line()
	}
	return line, err
}

func (r *Replica) readFile() (file []byte, _ error) {
	line, err := r.readLine()
	if err != nil {
		return nil, err
	}
	if mark, ok := bytes.CutPrefix([]byte(line), []byte("$EOF:")); ok && !r.Sized {
		for err == nil && !bytes.HasSuffix(file, mark) {
			var b byte
			b, err = r.Conn.In.ReadByte()
			file = append(file, b)
		}
		return bytes.TrimSuffix(file, mark), err
	}
	size, err := strconv.Atoi(strings.TrimPrefix(line, "$"))
	if err == nil {
		file = make([]byte, size)
		_, err = io.ReadFull(r.Conn.In, file)
	}
	return file, err
}

// Follow reads the stream in the background, and acknowledges it every second, until the connection ends.
func (r *Replica) Follow() {
	r.update(func(c *Copy) { c.Online = true })
	ended := make(chan struct{})
	r.running.Go(func() {
		r.checkEnd(r.readStream())
		r.Conn.Close()
		r.update(func(c *Copy) { c.Online = false })
		close(ended)
	})
	r.running.Go(func() {
		for r.Conn.Send("REPLCONF", "ACK", strconv.Itoa(r.Copy().Offset)) == nil {
			select {
			case <-ended:
			case <-time.After(time.Second):
			}
		}
	})
}

func (r *Replica) readStream() error {
	var unit [][]string
	for at := r.Copy(); ; {
		reply, err := r.Conn.Receive()
		words, _ := reply.([]any)
		if len(words) == 0 {
			return cmp.Or(err, fmt.Errorf("%.100q is no command", reply))
		}
		var args []string
		for _, word := range words {
			args = append(args, fmt.Sprint(word))
		}
		raw := Command(args...)
		switch {
		case args[0] == "MULTI" && unit != nil, args[0] == "EXEC" && unit == nil:
			return fmt.Errorf("%s is out of place", args[0])
		case !r.streams.record(at.ID, at.Offset, raw):
			return fmt.Errorf("a twin has received other bytes than %.100q", raw)
		}
		at.Offset += len(raw)
		unit = append(unit, args)
		if unit[0][0] != "MULTI" || args[0] == "EXEC" {
			r.update(func(c *Copy) { c.Offset, c.Commands = at.Offset, append(c.Commands, unit...) })
			unit = nil
		}
	}
}

// streams has the bytes that any twin has received, each plus 1. A 0 is a byte that none has received.
type streams struct {
	mu   sync.Mutex
	byID map[string][]uint16
}

// record reports whether the bytes after an offset agree with all earlier ones.
func (s *streams) record(id string, offset int, raw []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.byID[id] = append(s.byID[id], make([]uint16, max(0, offset+len(raw)-len(s.byID[id])))...)
	known := s.byID[id][offset:]
	for i, b := range raw {
		if known[i] != 0 && known[i] != uint16(b)+1 {
			return false
		}
		known[i] = uint16(b) + 1
	}
	return true
}

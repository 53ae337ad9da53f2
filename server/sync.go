package server

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"redoubt/fsm"
	"redoubt/internal/acl"
	"redoubt/internal/command"
	"redoubt/internal/resp"
)

var (
	errNoReplicas = resp.NewError("ERR nodes replicate by Raft, and have no other replicas: see redoubt --join and redoubt export --rdb")
	errSyncSize   = resp.NewError("ERR the size of the file is not known in advance: send REPLCONF capa eof first")
	errSyncKeys   = resp.NewError("NOPERM SYNC reads all keys: the user needs ~* or %R~*")

	errSyncStalled = errors.New("the client does not read")
)

const (
	// syncPatience is how long a client may take nothing of a file. Meanwhile the disk keeps all that is changed or deleted.
	syncPatience = time.Minute
	// syncLook is how often it is looked at while the connection does not wait for it.
	syncLook = 10 * time.Millisecond
	// syncMarkBytes is the size of the random number that stands before and behind a file, in hexadecimal.
	syncMarkBytes = 20
)

// syncOptions is what REPLCONF has said about the next SYNC.
type syncOptions struct {
	fileOnly      bool   // the client expects no writes behind the file
	functionsOnly bool   // no keys
	marks         bool   // it takes the file between two marks, as redis-cli does
	bulks         bool   // it takes the file as ordinary replies: its parts, and then OK
	loader        string // one of command.Loaders; "": redis
}

// replConf is REPLCONF [option value ...].
func replConf(s *session, args [][]byte) resp.Reply {
	if len(args)%2 == 0 {
		return errSyntax
	}
	o := s.replConf
	for pair := range slices.Chunk(args[1:], 2) {
		if bad := o.set(pair[0], strings.ToLower(string(pair[1]))); bad.IsError() {
			return bad
		}
	}
	s.replConf = o
	return resp.OK
}

func (o *syncOptions) set(option []byte, value string) (bad resp.Reply) {
	switch strings.ToLower(string(option)) {
	case "capa": // as in Redis, unknown ones are ignored
		o.marks, o.bulks = o.marks || value == "eof", o.bulks || value == "bulks"
	case "rdb-only":
		if o.fileOnly = value == "1"; !o.fileOnly && value != "0" {
			return errLocalRange
		}
	case "rdb-filter-only":
		if value == "" { // redis-cli --replica, which wants the writes alone
			return errNoReplicas
		}
		if o.functionsOnly = value == "functions"; !o.functionsOnly {
			return errorf("Unsupported rdb-filter-only option: %.100q", value)
		}
	case "rdb-for":
		if o.loader = value; !slices.Contains(command.Loaders(), value) {
			return errorf("rdb-for takes one of %s", strings.Join(command.Loaders(), ", "))
		}
	case "listening-port", "ip-address", "version", "ack", "getack":
		return errNoReplicas
	default:
		return errorf("Unrecognized REPLCONF option: %.100q", option)
	}
	return resp.Reply{}
}

func partialSync(*session, [][]byte) resp.Reply { return errNoReplicas }

// fullSync is SYNC. It sends an RDB file with all that was acknowledged before, and ends the connection.
func fullSync(s *session, args [][]byte) resp.Reply {
	switch o := s.replConf; {
	case !o.fileOnly: // a replica tries SYNC after PSYNC. With the file it would take itself to be in sync from then on
		return errNoReplicas
	case !o.marks && !o.bulks:
		return errSyncSize
	}
	file := s.beginFile(args)
	if file.Stream == nil {
		return file
	}
	s.leaving = true
	s.beginReply() // without an end: no message may come in or behind the file
	begun, client := time.Now(), zap.Stringer("client", s.conn.RemoteAddr())
	if err := s.sendFile(file.Stream); err != nil {
		s.server.log.Warn("an RDB file was not sent to its end", client, zap.Error(err))
		s.kill()
	} else {
		s.server.log.Info("an RDB file was sent", client, zap.Duration("took", time.Since(begun)))
	}
	return resp.Reply{}
}

// beginFile returns the file as a stream, or an error.
func (s *session) beginFile(args [][]byte) resp.Reply {
	loader, content := cmp.Or(s.replConf.loader, "redis"), "ALL"
	if s.replConf.functionsOnly {
		content = "FUNCTIONS"
	}
	req := &fsm.Request{Latest: true, Calls: []fsm.Call{{Read: true, Args: [][]byte{[]byte("SYNCDUMP"), []byte(loader), []byte(content)}}}}
	if err := s.executeForHandler(req); err != nil {
		return s.server.engineError(err)
	}
	// Only now is the user known to have the rules of the file's moment.
	if s.who.limited && !s.replConf.functionsOnly && !s.server.table.ReadsAll(s.who.user, args) {
		req.Discard()
		s.server.users.log.add(denied{reason: acl.DeniedKey, context: deniedTopLevel, object: "*", user: s.who.name, client: s.clientInfo()})
		return errSyncKeys
	}
	return req.Replies[0]
}

// sendFile sends a file and closes it. The client gets what marks its end only if it is whole.
func (s *session) sendFile(file *resp.Stream) error {
	defer file.Close()
	end := "+OK\r\n"
	if !s.replConf.bulks {
		mark := make([]byte, syncMarkBytes)
		_, _ = rand.Read(mark) // never fails
		end = hex.EncodeToString(mark)
		s.out = fmt.Appendf(s.out, "$EOF:%s\r\n", end)
	}
	err := file.EachPart(func(parts []resp.Reply) error {
		for i := range parts {
			if s.replConf.bulks {
				s.out = parts[i].Append(s.out, 2)
			} else {
				s.out = append(s.out, parts[i].Bytes...)
			}
		}
		return s.sendUntil(streamedMax)
	})
	if err != nil {
		return err
	}
	file.Close()
	s.out = append(s.out, end...)
	return s.sendUntil(0) // a connection that is being closed has little patience
}

// sendUntil sends the output, and waits until at most so many bytes wait for the client. AwaitSent alone would go on to fill the
// memory for a client that stalls, or sends.
func (s *session) sendUntil(most int) error {
	s.flush()
	_, before := s.conn.Queued()
	for moved := time.Now(); s.conn.AwaitSent(most); time.Sleep(syncLook) {
		switch _, queued := s.conn.Queued(); {
		case s.ctx.Err() != nil:
			return command.ErrClosed
		case queued <= most:
			return nil
		case time.Since(moved) >= syncPatience:
			return errSyncStalled
		case queued < before:
			before, moved = queued, time.Now()
		}
	}
	return errClientGone
}

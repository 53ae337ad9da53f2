package server

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"redoubt/internal/resp"
	"redoubt/server/internal/blocking"
	"redoubt/server/internal/pubsub"
)

func clientID(s *session, _ [][]byte) resp.Reply { return resp.NewInt(s.id) }

func clientInfo(s *session, args [][]byte) resp.Reply {
	defer s.setArgs(args)()
	return resp.NewVerbatim("txt", string(s.describe(nil, time.Now())))
}

func clientGetName(s *session, _ [][]byte) resp.Reply {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.profile.name == "" {
		return resp.Nil
	}
	return resp.NewBulkString(s.profile.name)
}

func clientSetName(s *session, args [][]byte) resp.Reply {
	if !isPrintable(args[2]) {
		return errName
	}
	s.setName(args[2])
	return resp.OK
}

func clientSetInfo(s *session, args [][]byte) resp.Reply {
	var field *string
	switch {
	case is(args[2], "LIB-NAME"):
		field = &s.profile.libName
	case is(args[2], "LIB-VER"):
		field = &s.profile.libVersion
	default:
		return errorf("Unrecognized option '%s'", args[2])
	}
	if !isPrintable(args[3]) {
		return errorf("%s cannot contain spaces, newlines or special characters.", args[2])
	}
	s.mu.Lock()
	*field = string(args[3])
	s.mu.Unlock()
	return resp.OK
}

func clientNoEvict(s *session, args [][]byte) resp.Reply {
	return s.setFlag(&s.profile.noEvict, args[2])
}

func clientNoTouch(s *session, args [][]byte) resp.Reply {
	return s.setFlag(&s.profile.noTouch, args[2])
}

func (s *session) setFlag(flag *bool, value []byte) resp.Reply {
	on := is(value, "ON")
	if !on && !is(value, "OFF") {
		return errSyntax
	}
	s.mu.Lock()
	*flag = on
	s.mu.Unlock()
	return resp.OK
}

func clientReply(s *session, args [][]byte) resp.Reply {
	switch {
	case is(args[2], "ON"):
		s.setReplies(repliesOn)
		return resp.OK
	case is(args[2], "OFF"):
		s.setReplies(repliesOff)
	case is(args[2], "SKIP"):
		s.skip = s.replies == repliesOn
	default:
		return errSyntax
	}
	return resp.Reply{}
}

func (s *session) setReplies(mode replyMode) {
	s.replies, s.skip = mode, false
	s.conn.Silent = mode == repliesOff
}

// clientUnblock ends the wait of another client for keys or for replicas.
func clientUnblock(s *session, args [][]byte) resp.Reply {
	reply := blocking.TimedOut
	if len(args) == 4 {
		switch {
		case is(args[3], "ERROR"):
			reply = errUnblocked
		case !is(args[3], "TIMEOUT"):
			return errUnblock
		}
	}
	id, ok := parseInt(args[2])
	if !ok {
		return errNotInteger
	}
	if c := s.server.find(id); c != nil && c.endWait(reply) {
		return resp.NewInt(1)
	}
	for _, answer := range s.askOthers(args, []int64{id}) {
		if answer.Int() == 1 {
			return resp.NewInt(1)
		}
	}
	return resp.NewInt(0)
}

// setUnblock registers the function that CLIENT UNBLOCK calls; nil if the session does not wait.
func (s *session) setUnblock(unblock func(reply resp.Reply) bool) {
	s.mu.Lock()
	s.unblock = unblock
	s.mu.Unlock()
}

// endWait ends the wait of the session, and reports whether it was waiting.
func (s *session) endWait(reply resp.Reply) bool {
	s.mu.Lock()
	unblock := s.unblock
	s.mu.Unlock()
	return unblock != nil && unblock(reply)
}

func (s *session) doesNotTouch() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.profile.noTouch
}

func clientPause(s *session, args [][]byte) resp.Reply {
	mode := pauseAll
	if len(args) > 4 {
		return errorf("wrong number of arguments for 'client|pause' command")
	}
	if len(args) == 4 {
		switch {
		case is(args[3], "WRITE"):
			mode = pauseWrites
		case !is(args[3], "ALL"):
			return errPauseMode
		}
	}
	wait, refusal := parseTimeout(args[2])
	if refusal.IsError() {
		return refusal
	}
	s.server.pause.set(mode, time.Now().Add(wait))
	s.awaitSettled()
	return resp.OK
}

func clientUnpause(s *session, _ [][]byte) resp.Reply {
	s.server.pause.end()
	return resp.OK
}

// sorted returns all clients in the order in which they have connected.
func (s *Server) sorted() []*session {
	all := slices.DeleteFunc(s.all(), func(c *session) bool { return c.gone() || c.relayed.isCall() })
	slices.SortFunc(all, func(a, b *session) int { return cmp.Compare(a.id, b.id) })
	return all
}

// clientList is CLIENT LIST. It lists the clients of all nodes in the order in which they have connected, or in that of
// the ids that are asked for.
func clientList(s *session, args [][]byte) resp.Reply {
	defer s.setArgs(args)()
	f, refusal := s.server.parseClientFilter(args[2:], true)
	if refusal.IsError() {
		return refusal
	}
	lines := map[int64]string{}
	for _, answer := range s.askOthers(args, f.ids) {
		for line := range strings.Lines(answer.String()) {
			first, _, _ := strings.Cut(strings.TrimPrefix(line, "id="), " ")
			if id, ok := parseInt([]byte(first)); ok {
				lines[id] = line
			}
		}
	}
	now := time.Now()
	for _, c := range s.server.sorted() {
		if f.matches(c, s) {
			lines[c.id] = string(c.describe(nil, now))
		}
	}
	if f.ids == nil {
		f.ids = slices.Sorted(maps.Keys(lines))
	}
	var text []byte
	for _, id := range f.ids {
		text = append(text, lines[id]...)
	}
	return resp.NewVerbatim("txt", string(text))
}

// isClientType reports whether Redis has such a type of clients. Of the last three there are none here.
func isClientType(name []byte) bool {
	return slices.ContainsFunc([]string{typeNormal, typePubSub, "REPLICA", "SLAVE", "MASTER"},
		func(word string) bool { return is(name, word) })
}

const (
	typeNormal = "NORMAL"
	typePubSub = "PUBSUB"
)

func (s *session) clientType() string {
	if s.subscriber.Subscribed() {
		return typePubSub
	}
	return typeNormal
}

// setArgs makes CLIENT LIST show the size of the arguments of a call, until the returned function is called.
func (s *session) setArgs(args [][]byte) (unset func()) {
	size := 0
	for _, arg := range args {
		size += len(arg)
	}
	s.argBytes.Store(int64(size))
	return func() { s.argBytes.Store(0) }
}

// flags are the letters that CLIENT LIST shows for the state of the client.
func (s *session) flags() (flags string) {
	s.mu.Lock()
	noEvict, noTouch := s.profile.noEvict, s.profile.noTouch
	s.mu.Unlock()
	if s.monitoring.Load() {
		flags += "O"
	}
	if s.subscriber.Subscribed() {
		flags += "P"
	}
	if s.multi.calls.Load() > 0 {
		flags += "x"
	}
	if s.blocked.Load() > 0 {
		flags += "b"
	}
	tracks, _ := s.server.tracking.Flags(s.id)
	flags += tracks
	if s.conn.Ending() {
		flags += "A"
	}
	if s.readOnly.Load() {
		flags += "r"
	}
	if noEvict {
		flags += "e"
	}
	if noTouch {
		flags += "T"
	}
	return cmp.Or(flags, "N")
}

// describe appends a line of CLIENT LIST. A connection has buffers only while a pipeline is executed, so qbuf
// shows the size of the pipeline, and qbuf-free, rbs, rbp and obl are always 0.
func (s *session) describe(dst []byte, now time.Time) []byte {
	s.mu.Lock()
	p := s.profile
	s.mu.Unlock()
	events, last := "r", "NULL"
	pieces, waiting := s.conn.Queued()
	if pieces > 0 {
		events = "rw"
	}
	if r := s.last.Load(); r != nil {
		last = r.spec.FullName()
	}
	idle := s.server.clock() - time.Duration(s.lastUse.Load())
	_, redirect := s.server.tracking.Flags(s.id)
	return fmt.Appendf(dst, "id=%d addr=%s laddr=%s fd=%d name=%s age=%d idle=%d flags=%s db=%d "+
		"sub=%d psub=%d ssub=%d multi=%d qbuf=%d qbuf-free=0 argv-mem=%d multi-mem=%d rbs=0 rbp=0 obl=0 "+
		"oll=%d omem=%d tot-mem=%d events=%s cmd=%s user=%s redir=%d resp=%d lib-name=%s "+
		"lib-ver=%s\n",
		s.id, s.conn.RemoteAddr(), s.conn.LocalAddr(), s.fd, p.name,
		int64(now.Sub(s.opened).Seconds()), max(0, int64(idle.Seconds())), s.flags(),
		s.db.Load(), s.subscriber.Count(pubsub.Channels), s.subscriber.Count(pubsub.Patterns),
		s.subscriber.Count(pubsub.ShardChannels), s.multi.calls.Load()-1, s.queryBytes(), s.argBytes.Load(), s.multi.held.Load(),
		pieces, waiting, s.memory(waiting), events, last, p.user, redirect, s.proto.Load(), p.libName,
		p.libVersion)
}

// sessionBytes is about what an idle connection takes: mostly redcon's buffers and the stack of its
// goroutine.
const sessionBytes = 22 << 10

// queryBytes returns the size of the pipeline that is being executed.
func (s *session) queryBytes() int64 {
	if !s.conn.Executing() {
		return 0
	}
	return s.pipeline.Load()
}

// memory returns about how many bytes the client takes. waiting is the size of the replies that it has yet to
// read.
func (s *session) memory(waiting int) int64 {
	return sessionBytes + int64(waiting) + s.multi.held.Load() + s.queryBytes() + s.argBytes.Load()
}

// clientKill is CLIENT KILL, for the clients of all nodes.
func clientKill(s *session, args [][]byte) resp.Reply {
	old := len(args) == 3 // the form of the first releases of Redis: it has one address, and spares nobody
	if old {
		args = [][]byte{args[0], args[1], []byte("ADDR"), args[2], []byte("SKIPME"), []byte("NO")}
	}
	f, refusal := s.server.parseClientFilter(args[2:], false)
	if refusal.IsError() {
		return refusal
	}
	if s.profile.strays {
		return resp.NewInt(0)
	}
	killed := int64(0)
	for _, answer := range s.askOthers(args, f.ids) {
		killed += answer.Int()
	}
	for _, c := range s.server.sorted() {
		if !f.matches(c, s) {
			continue
		}
		killed++
		if c == s {
			s.leaving = true
		} else {
			c.kill()
		}
	}
	switch {
	case !old:
		return resp.NewInt(killed)
	case killed == 0:
		return errNoClient
	}
	return resp.OK
}

func (s *session) isUser(name []byte) bool {
	own, _ := s.userName()
	return own == string(name)
}

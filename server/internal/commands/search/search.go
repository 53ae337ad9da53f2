// Package search implements FT.CURSOR. The engine executes the other search commands.
package search

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/memory/cursors"
)

// Client is what the handlers need from a connection.
type Client interface {
	commands.Client
	// Describe puts the options of the client into a request, such as READONLY.
	Describe(req *fsm.Request)
}

// Family holds the handlers' dependencies.
type Family struct {
	Cursors *cursors.Table
}

// Register registers the family's commands.
func Register[C Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) Client { return c })
	r.Add("FT.CURSOR READ", f.readCursor, commands.Slow|commands.Routed)
	r.Add("FT.CURSOR DEL", f.deleteCursor, commands.Routed)
}

func (f *Family) readCursor(c Client, args [][]byte) resp.Reply {
	return f.Cursors.Read(c.Identity().Name(), args, func(cursor *search.Cursor) (resp.Reply, bool) {
		req := &fsm.Request{Calls: []fsm.Call{command.CheckCursorCall(args[2], cursor)}}
		c.Describe(req)
		if err := c.Execute(req); err != nil {
			return c.ErrorReply(err), true
		}
		if req.Replies[0].IsError() {
			return req.Replies[0], false
		}
		// Execute has connected the request to the client's share of the memory for replies.
		if err := cursor.Fill(func(bytes int64) bool { return req.Room(0, bytes) }, req.Abandoned); err != nil {
			return resp.NewError(err.Error()), false
		}
		return resp.Reply{}, true
	})
}

func (f *Family) deleteCursor(c Client, args [][]byte) resp.Reply {
	return f.Cursors.Delete(c.Identity().Name(), args)
}

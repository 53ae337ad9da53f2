// Package search implements FT.CURSOR. The engine executes the other commands of search.
package search

import (
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/memory/cursors"
)

// Family has the parts of the server that the handlers use.
type Family struct {
	Cursors *cursors.Table
}

// Register adds the commands of the family.
func Register[C commands.Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) commands.Client { return c })
	r.Add("FT.CURSOR READ", f.readCursor, commands.Routed)
	r.Add("FT.CURSOR DEL", f.deleteCursor, commands.Routed)
}

func (f *Family) readCursor(c commands.Client, args [][]byte) resp.Reply {
	return f.Cursors.Read(c.Identity().Name(), args)
}

func (f *Family) deleteCursor(c commands.Client, args [][]byte) resp.Reply {
	return f.Cursors.Delete(c.Identity().Name(), args)
}

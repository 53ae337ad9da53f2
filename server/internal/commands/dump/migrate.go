package dump

import (
	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/server/internal/remote/migrate"
)

// migrate implements MIGRATE.
func (f *Family) migrate(c Client, args [][]byte) resp.Reply {
	m, refusal := command.ParseMigrate(args)
	if refusal.IsError() {
		return refusal
	}
	if f.Source.Active() && !m.Copy { // the log would refuse to delete the keys that the target has received
		return command.ErrFollowing
	}
	if f.Replicas.State().IsFenced() && !m.Copy {
		return command.ErrFenced
	}
	source := migrate.Source{TLS: f.MigrateTLS, Network: f.Network}
	source.Call = func(read bool, args ...[]byte) (reply, failure resp.Reply) {
		req := &fsm.Request{Calls: []fsm.Call{{DB: c.DB(), Args: args, Read: read}}}
		if err := c.Execute(req); err != nil {
			return reply, c.ErrorReply(err)
		}
		return req.Replies[0], failure
	}
	return source.Migrate(c.Context(), m)
}

package proxied

import (
	"github.com/tidwall/redcon"

	"redoubt/fsm"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard/router"
	"redoubt/server/internal/execute"
	"redoubt/server/internal/syntax"
)

// UnwrapPops replaces each router.VerbPop by the call in it, so that the rest of the server sees an ordinary call. It
// must be called once for each pipeline that is parsed.
func (c *Control) UnwrapPops(commands []redcon.Command) {
	for i := range commands {
		args, id := router.UnwrapPop(commands[i].Args)
		commands[i].Args = args
		switch {
		case id != nil && c.exec.Pops == nil:
			c.exec.Pops = execute.PopIDs{&args[0]: id}
		case id != nil:
			c.exec.Pops[&args[0]] = id
		case c.exec.Pops == nil:
		case isBegin(args): // all earlier calls have been answered
			c.exec.Pops = nil
		default: // the memory of an earlier pipeline is reused
			delete(c.exec.Pops, &args[0])
		}
	}
}

func isBegin(args [][]byte) bool {
	return len(args) >= 2 && string(args[0]) == router.Command && string(args[1]) == router.VerbBegin
}

// recoverPop implements router.VerbRecover.
func (c *Control) recoverPop(encoded []byte) resp.Reply {
	id := fsm.ParsePopID(encoded)
	if id == nil {
		return syntax.ErrSyntax
	}
	reply := c.exec.RecoverPop(*id)
	c.client.Backends.Complete(&reply)
	return reply
}

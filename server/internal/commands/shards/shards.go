// Package shards implements SHARD.
package shards

import (
	"context"
	"encoding/json"
	"math"
	"net"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/redis/slots"
	"redoubt/internal/shard"
	"redoubt/internal/shard/admin"
	"redoubt/internal/shard/repair"
	"redoubt/server/internal/commands"
	"redoubt/server/internal/syntax"
)

// Family holds the handlers' dependencies.
type Family struct {
	Operator admin.Operator
}

// Register registers the family's commands.
func Register[C commands.Client](handlers *commands.Handlers[C], f *Family) {
	r := commands.Narrow(handlers, func(c C) commands.Client { return c })
	r.Add("SHARD LIST", f.list, commands.Slow|commands.Diagnoses)
	r.Add("SHARD MOVE", f.move, commands.Slow)
	r.Add("SHARD REMOVE", f.remove, commands.Slow)
	r.Add("SHARD BALANCE", onOff(f.Operator.Balance), commands.Slow)
	r.Add("SHARD SPLIT-KEYS", onOff(f.Operator.SplitKeys), commands.Slow)
	r.Add("SHARD CANCEL", f.cancel, commands.Slow)
	r.Add("SHARD REPAIR", f.repair, commands.Slow)
	r.Add("SHARD SPREAD", f.spread, commands.Slow)
	r.Add("SHARD HOLD", f.pauseMoves, commands.Slow)
}

var (
	errShardID = resp.NewError("ERR Invalid shard id")
)

func parseShardID(arg []byte) (shard.ID, bool) {
	id, ok := fsm.ParseInt(arg)
	return shard.ID(id), ok && id > 0 && id <= math.MaxUint32
}

func (f *Family) list(c commands.Client, args [][]byte) resp.Reply {
	if len(args) > 3 || len(args) == 3 && !syntax.Is(args[2], "JSON") {
		return syntax.ErrSyntax
	}
	summary, err := f.Operator.Summary(c.Context())
	switch {
	case err != nil:
		return admin.Reply(err)
	case len(args) == 2:
		return admin.ListReply(summary)
	}
	text, _ := json.Marshal(summary) // cannot fail: a Summary has only plain fields
	return resp.NewBulk(text)
}

func (f *Family) spread(c commands.Client, args [][]byte) resp.Reply {
	db, bad := command.ParseDB(args[2])
	if bad.IsError() {
		return bad
	}
	defer c.BeginWait()()
	return admin.Reply(f.Operator.Spread(c.Context(), slots.NewPlacement(db, args[3:])))
}

func (f *Family) move(c commands.Client, args [][]byte) resp.Reply {
	var ends [2]uint16
	for i := range ends {
		slot, ok := fsm.ParseInt(args[2+i])
		if !ok || slot < 0 || slot >= slots.Count {
			return command.ErrSlotRange
		}
		ends[i] = uint16(slot)
	}
	to, ok := parseShardID(args[4])
	switch {
	case ends[0] > ends[1]:
		return syntax.Errorf("start slot number %d is greater than end slot number %d", ends[0], ends[1])
	case !ok:
		return errShardID
	}
	defer c.BeginWait()()
	return admin.Reply(f.Operator.Move(c.Context(), shard.Order{
		Range: slots.Range{First: ends[0], Last: ends[1]},
		To:    to,
	}))
}

func (f *Family) remove(c commands.Client, args [][]byte) resp.Reply {
	id, ok := parseShardID(args[2])
	if !ok {
		return errShardID
	}
	defer c.BeginWait()()
	return admin.Reply(f.Operator.Remove(c.Context(), id))
}

func (f *Family) cancel(c commands.Client, _ [][]byte) resp.Reply {
	defer c.BeginWait()()
	return admin.Reply(f.Operator.Cancel(c.Context()))
}

// onOff returns the handler of a subcommand whose argument is ON or OFF.
func onOff(set func(context.Context, bool) error) func(commands.Client, [][]byte) resp.Reply {
	return func(c commands.Client, args [][]byte) resp.Reply {
		on := syntax.Is(args[2], "ON")
		if !on && !syntax.Is(args[2], "OFF") {
			return syntax.ErrSyntax
		}
		defer c.BeginWait()()
		return admin.Reply(set(c.Context(), on))
	}
}

func (f *Family) repair(c commands.Client, args [][]byte) resp.Reply {
	var req repair.Request
	for i := 2; i < len(args); i++ {
		switch _, _, err := net.SplitHostPort(string(args[i])); {
		case err == nil:
			req.Addrs = append(req.Addrs, string(args[i]))
		case syntax.Is(args[i], "ALONE") && len(args) == 3:
			req.Alone = true
		case syntax.Is(args[i], "REJOIN") && len(args) == 3:
			req.Rejoin = true
		case syntax.Is(args[i], "HOME") && i == 2:
			req.Home = true
		case syntax.Is(args[i], "LOST") && i+1 < len(args):
			i++
			id, ok := parseShardID(args[i])
			if !ok {
				return errShardID
			}
			req.Lost = append(req.Lost, id)
		default:
			return syntax.ErrSyntax
		}
	}
	defer c.BeginWait()()
	m, err := repair.Send(c.Context(), f.Operator.Cluster, req)
	if err != nil || m == nil {
		return admin.Reply(err)
	}
	return admin.RepairReply(m)
}

func (f *Family) pauseMoves(c commands.Client, args [][]byte) resp.Reply {
	ms, ok := fsm.ParseInt(args[2])
	if !ok {
		return syntax.ErrNotInteger
	}
	defer c.BeginWait()()
	return f.Operator.Hold(c.Context(), ms)
}

package admin

import (
	"cmp"

	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// fields builds a map reply.
type fields []resp.Reply

func (f fields) add(name string, value resp.Reply) fields {
	return append(f, resp.NewBulkString(name), value)
}

func (f fields) text(name, value string) fields { return f.add(name, resp.NewBulkString(value)) }

func (f fields) number(name string, value int64) fields { return f.add(name, resp.NewInt(value)) }

func (f fields) flag(name string, on bool) fields {
	if on {
		return f.number(name, 1)
	}
	return f.number(name, 0)
}

// ListReply returns the reply of SHARD LIST.
func ListReply(s *shard.Summary) resp.Reply {
	move, order := resp.Nil, resp.Nil
	if m := s.Move; m != nil {
		move = resp.NewMap(fields{}.number("number", int64(m.Number)).number("from", int64(m.From)).number("to",
			int64(m.To)).
			text("slots", m.Range.String()).text("phase", string(m.Phase)).number("copied_bytes", m.Copied).number(
			"total_bytes", m.Total))
	}
	if o := s.Order; o != nil {
		order = resp.NewMap(fields{}.text("slots", o.Range.String()).number("to", int64(o.To)).number("slots_left",
			int64(o.Left)))
	}
	return resp.NewMap(fields{}.number("self", int64(s.Self)).text("state", string(s.State)).number("epoch",
		int64(s.Epoch)).
		flag("balance", s.Balance).flag("balanced", s.Balanced).number("move_pause_ms", s.PauseMS).
		add("shards", resp.ArrayFrom(s.Shards, shardReply)).add("move", move).add("order", order).
		text("stuck", s.Stuck.String()).text("problem", s.Problem.Text).text("spread", s.Spread).
		flag("split_keys", s.SplitKeys))
}

func shardReply(s shard.ShardSummary) resp.Reply {
	return resp.NewMap(fields{}.number("id", int64(s.ID)).text("state", string(s.State)).
		text("slots", s.Slots.String()).number("slot_count", int64(s.Slots.Len())).
		text("leader", cmp.Or(s.Leader.ClientAddr, s.Leader.TLSAddr)).add("members",
		resp.ArrayFrom(s.Members, memberReply)).
		number("keys", s.Keys).number("bytes", s.Bytes).number("maxmemory", s.MaxMemory).
		number("writes_per_sec", s.Writes).number("commands_per_sec", s.Commands))
}

func memberReply(m shard.Member) resp.Reply {
	return resp.NewMap(fields{}.number("id", int64(m.ID)).text("address", cmp.Or(m.ClientAddr, m.TLSAddr)).
		flag("voter", m.Voter).flag("up", m.Up))
}

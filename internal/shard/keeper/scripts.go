package keeper

import (
	"bytes"
	"slices"
	"strings"

	"redoubt/fsm"
	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

var errScriptAway = resp.NewFailure(resp.CauseClusterDown,
	"CLUSTERDOWN A script of this transaction may be at a shard that is unreachable; nothing was executed")

// hasScript reports whether the node has a script in memory.
func (k *Keeper) hasScript(digest []byte) bool {
	req := &fsm.Request{Calls: []fsm.Call{command.ScriptTextCall(digest)}, Users: fsm.Unchecked}
	return k.Node.Peek(req) && req.Replies[0].Kind == resp.Bulk && !req.Replies[0].IsNull()
}

// fetchScripts fetches scripts that a request invokes by digest and that only other shards have. Client libraries such
// as ioredis send the source once and cannot recover from NOSCRIPT inside a transaction, so a transaction is rejected
// up front if its script may be on an unreachable shard. Cluster clients are exempt, since they expect per-shard
// scripts.
func (k *Keeper) fetchScripts(v *shard.View, req *fsm.Request) {
	if req.Clustered {
		return
	}
	missing := k.missingScripts(req.Calls)
	if missing == nil {
		return
	}
	own, err := k.here(missing...)
	if err != nil {
		return // the request will hit the same error, unless it can read locally
	}
	missing, _ = partitionScripts(missing, own)
	failed := false
	for _, id := range othersByHealth(v) {
		if missing == nil {
			break
		}
		texts, err := k.ask(id, k.timeoutFor(v, id), slices.Repeat([]resp.Reply{resp.Nil}, len(missing)), missing...)
		if err != nil {
			failed = true
			continue
		}
		rest, store := partitionScripts(missing, texts)
		for _, call := range store {
			if err == nil {
				_, err = k.here(call)
			}
		}
		if err != nil {
			failed = true
			break
		}
		missing = rest
	}
	if missing == nil || !failed {
		return
	}
	atomic := req.Atomic
	refuse(req, errScriptAway, func(c fsm.Call) bool {
		isSought := func(lookup fsm.Call) bool { return bytes.EqualFold(lookup.Args[1], command.SoughtScript(c)) }
		return (atomic || c.Unit.InTransaction()) && slices.ContainsFunc(missing, isSought)
	})
}

// missingScripts returns a command.ScriptTextCall for each script that calls may not find.
func (k *Keeper) missingScripts(calls []fsm.Call) (missing []fsm.Call) {
	seen := map[string]bool{"": true}
	for _, c := range calls {
		digest := command.SoughtScript(c)
		name := strings.ToLower(string(digest))
		if !seen[name] && !k.hasScript(digest) {
			missing = append(missing, command.ScriptTextCall(digest))
		}
		seen[name] = true
		seen[command.BroughtScript(c)] = true
	}
	return missing
}

// partitionScripts returns the lookups that found nothing, and calls that store the scripts that were found.
func partitionScripts(calls []fsm.Call, texts []resp.Reply) (rest, store []fsm.Call) {
	for i, text := range texts {
		if text.IsNull() {
			rest = append(rest, calls[i])
		} else {
			store = append(store, command.RememberCall(text.Bytes))
		}
	}
	return rest, store
}

// othersByHealth returns the other shards, with those that are up first.
func othersByHealth(v *shard.View) []shard.ID {
	var up, down []shard.ID
	for i := range v.Map.Shards {
		switch id := v.Map.Shards[i].ID; {
		case id == v.Self:
		case v.IsUp(id):
			up = append(up, id)
		default:
			down = append(down, id)
		}
	}
	return append(up, down...)
}

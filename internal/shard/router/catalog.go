package router

import (
	"slices"

	"redoubt/internal/command"
	"redoubt/internal/redis/resp"
	"redoubt/internal/shard"
)

// MayRouteForAll reports whether RoutesForAll is true for some calls of a command.
func MayRouteForAll(spec *command.Spec) bool {
	return commands[spec.Name].atHome || spec.Name == "ONCE"
}

// RoutesForAll reports whether a call is routed even for Cluster clients, which send keyless commands to an arbitrary
// shard.
func RoutesForAll(v *shard.View, call Call) bool {
	if !v.Map.HomeCatalog {
		return commands[call.Spec.Name].forClusterClients
	}
	how := commands[call.name()]
	_, keyed, _ := call.Spec.CallSlot(call.Args)
	return len(v.Map.Shards) > 1 && (how.atHome || !keyed && how.merge == nil)
}

// keepsPlace reports whether a pipelined call must not run concurrently with calls on other shards. Session sequence
// numbers are shared by all shards, and a later EVALSHA may depend on an EVAL.
func (c Call) keepsPlace() bool {
	return c.Spec.Name == "ONCE" || c.Spec.Name == "EVAL" || c.Spec.Name == "EVAL_RO"
}

// doAtHome executes a call at the home shard.
func (c *Client) doAtHome(call Call) resp.Reply {
	if c.view().Self == shard.Home {
		return c.doHere(call)
	}
	for retry := newBackoff(); ; {
		reply := c.ask(shard.Home, call)
		if !c.again(&retry, shard.Home, &reply) {
			return reply
		}
	}
}

// doWhereUp executes a call on every reachable shard. One successful reply is enough.
func (c *Client) doWhereUp(call Call, merge func(*shard.View, []answer) resp.Reply) resp.Reply {
	v := c.view()
	ids := append([]shard.ID{v.Self}, v.OthersUp()...)
	answers, failed, refusal := c.askEach(ids, call)
	for refusal.IsError() {
		i := slices.Index(ids, failed)
		if i <= 0 {
			return final(refusal)
		}
		ids = slices.Delete(ids, i, i+1)
		answers, failed, refusal = c.askEach(ids, call)
	}
	own := answers[0].reply
	answers = slices.DeleteFunc(answers, func(a answer) bool { return a.reply.IsError() })
	if len(answers) == 0 {
		return own
	}
	return merge(v, answers)
}

// scriptsExist merges the replies to SCRIPT EXISTS. Until shards fetch scripts from each other, a script counts only if
// all have it.
func scriptsExist(v *shard.View, answers []answer) resp.Reply {
	var exists []resp.Reply
	for i := range answers {
		whole, _ := answers[i].reply.Whole() // cannot fail: the elements are in memory
		if i == 0 {
			exists = slices.Clone(whole.Elems)
		}
		for j := range min(len(exists), len(whole.Elems)) {
			if v.Map.HomeCatalog {
				exists[j].Int |= whole.Elems[j].Int
			} else {
				exists[j].Int &= whole.Elems[j].Int
			}
		}
	}
	return resp.NewArray(exists)
}

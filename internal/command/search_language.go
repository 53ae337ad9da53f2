package command

import (
	"strings"

	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/acl"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
	"redoubt/internal/search/args"
	"redoubt/internal/search/index"
)

// languageSpecs returns the commands for synonyms, and those that explain a query.
func (c indexCommands) languageSpecs() []Spec {
	const explainSyntax, explainCost = "index:string query " + querySyntax, "O(N), N clauses"
	update := searchSpec("FT.SYNUPDATE", -4, Write|DenyOOM, "index:string group [SKIPINITIALSCAN] term...",
		"O(N), N terms", "Adds terms to a group of synonyms.",
		replicatedAs("FT.SYNUPDATE", c.onOpenIndex(cmdUpdateSynonyms)))
	update.Differs = "Synonyms apply to all documents immediately, even with SKIPINITIALSCAN."
	all := []Spec{
		update,
		searchSpec("FT.SYNDUMP", 2, ReadOnly, "index:string", "O(N), N terms",
			"Returns all synonyms with their groups.", c.onOpenIndex(cmdDumpSynonyms)),
		searchSpec("FT.SYNADD", -1, ReadOnly, "[argument...]", "O(1)",
			"Fails, and names FT.SYNUPDATE as its successor.",
			func(*fsm.Txn, [][]byte) resp.Reply { return resp.NewError("No longer supported, use FT.SYNUPDATE") }),
		searchSpec("FT.EXPLAIN", -3, ReadOnly, explainSyntax, explainCost,
			"Returns the tree of a query as a text.", c.onOpenIndex(cmdExplain)),
		searchSpec("FT.EXPLAINCLI", -3, ReadOnly, explainSyntax, explainCost,
			"Returns the tree of a query as a list of lines.", c.onOpenIndex(cmdExplainLines)),
	}
	for i := range all {
		all[i].Version = gate.SearchLanguage
	}
	return all
}

// onOpenIndex is onIndex for these commands, which have their own error for a missing index.
func (c indexCommands) onOpenIndex(
	run func(*fsm.Txn, *index.Index, []string) resp.Reply,
) func(*fsm.Txn, [][]byte) resp.Reply {
	return func(tx *fsm.Txn, call [][]byte) resp.Reply {
		unknown := resp.NewError(string(clip(call[1], 128)) + ": no such index")
		d, bad := c.findIndex(tx, call, call[1], acl.Reads, unknown)
		if d == nil {
			return bad
		}
		return run(tx, index.Open(fsm.IndexesOf(tx), d), searchArguments(tx, call[2:]))
	}
}

func cmdUpdateSynonyms(_ *fsm.Txn, x *index.Index, arguments []string) resp.Reply {
	r := args.NewReader(arguments)
	group := r.Next()
	r.Take("SKIPINITIALSCAN")
	return searchReply(resp.OK, x.AddSynonyms(group, arguments[len(arguments)-r.Len():]))
}

func cmdDumpSynonyms(tx *fsm.Txn, x *index.Index, _ []string) resp.Reply {
	pairs := tx.NewList()
	for term, groups := range x.Synonyms() {
		pairs.Add(resp.NewBulkString(term))
		pairs.Add(resp.BulkArray(groups))
	}
	return pairs.Reply(resp.Map)
}

func cmdExplain(tx *fsm.Txn, x *index.Index, arguments []string) resp.Reply {
	explanation, err := search.Explain(fsm.IndexesOf(tx), x, arguments)
	return searchReply(resp.NewBulkString(explanation), err)
}

func cmdExplainLines(tx *fsm.Txn, x *index.Index, arguments []string) resp.Reply {
	explanation, err := search.Explain(fsm.IndexesOf(tx), x, arguments)
	if err != nil {
		return resp.NewError(err.Error())
	}
	lines := tx.NewList()
	for line := range strings.SplitSeq(explanation, "\n") {
		tx.AddCost(1)
		lines.Add(resp.NewSimple(strings.ReplaceAll(line, "\r", `\r`)))
	}
	return lines.Reply(resp.Array)
}

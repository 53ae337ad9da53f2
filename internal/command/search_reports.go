package command

import (
	"redoubt/fsm"
	"redoubt/internal/cluster/gate"
	"redoubt/internal/redis/resp"
	"redoubt/internal/search"
)

const indexTotalsName = "NODE|INDEXES"

// reportSpecs returns the commands that report on searches and indexes.
func (c indexCommands) reportSpecs() []Spec {
	profile := searchSpec("FT.PROFILE", -5, ReadOnly,
		"index:string (SEARCH | AGGREGATE | HYBRID) [LIMITED] QUERY query [option...]", "as the query",
		"Executes a query, and reports the work of its clauses and steps.", c.onQuery(search.Profile))
	profile.Version = gate.SearchLanguage
	profile.Differs = "Reports Redoubt's own query plan."
	return []Spec{profile, {
		Name:     indexTotalsName,
		Arity:    1,
		Flags:    ReadOnly | Internal,
		Version:  gate.SearchLanguage,
		Category: CategoryServer,
		Since:    "0.9.0",
		Summary:  "Returns the lines of INFO that describe the search indexes.",
		Run:      func(tx *fsm.Txn, _ [][]byte) resp.Reply { return resp.BulkArray(search.Totals(fsm.IndexesOf(tx))) },
	}}
}

// IndexTotalsCall returns the call whose reply is an array of the lines of search.Totals.
func IndexTotalsCall() fsm.Call { return fsm.Call{Args: [][]byte{[]byte(indexTotalsName)}, Read: true} }

// Package search executes FT.* queries and reports against an open index. See docs/reference/search.md for the commands
// and docs/internals/design/search.md for the design.
//
// Scripts can run searches, so a search may execute on every node and must produce the same reply at the same cost. The
// determinism rules in package command apply here too.
//
// The subpackages are layered. Each imports only those listed above it:
//
//	text        tokenising, stemming and pattern matching
//	excerpt     HIGHLIGHT and SUMMARIZE
//	vector      vector distances and quantisation
//	top         top-k selection
//	partition   vector clustering for approximate search
//	args        option parsing with Redis-compatible errors
//	aggregate   the FT.AGGREGATE pipeline
//	schema      index definitions
//	query       the query parser
//	index       index storage, maintenance and query evaluation
//
// In this package, search.go, aggregate.go and hybrid.go implement the query commands, request.go parses their common
// options, and load.go loads document fields.
package search

// Package index stores search indexes in the replicated state, keeps them consistent with their documents, and
// evaluates queries. See docs/internals/design/search.md for the rationale.
//
// # Storage
//
// A database with indexes has one system row for its catalog (catalog.go) and one per index (index.go). Each document
// is assigned a number, which it keeps for as long as it stays in the index. An index row owns these B+trees:
//
//	documents   number -> record: the key and the document's entries in other trees (record.go)
//	keys        key -> number
//	dues        expiry time | number -> whether the key or only some hash fields expire
//	missing     field | number, for fields with INDEXMISSING
//	postings    term | number -> the term's fields and positions (terms.go)
//	terms       number -> the document's terms and the extent of its settled text (outline.go)
//	lengths     number / 64 -> document lengths (lengths.go)
//	impacts     term | number -> score bounds for the block of postings ending there (impacts.go)
//	backlog     scan position -> keys that a build has listed but not yet indexed (steps.go)
//	order       field | sort value | number, for most SORTABLE fields (order.go)
//	synonyms    term -> groups, and group -> terms (synonyms.go)
//	failures    field -> indexing failure count, last error and last key (failures.go)
//	origins     field -> reference vectors for quantisation (origins.go)
//	partitions  together with places, the vector clusters of large HNSW fields (partitioned.go)
//	per field   value | number; for vectors, block -> quantised vectors (codes.go)
//
// Document numbers and times take 8 bytes and field numbers 2, all big-endian. values.go defines the value encodings.
//
// # Writes
//
// Update (update.go) runs on every change to a key. It extracts the document's fields (document.go), compares them with
// the stored record and writes the differences, subject to per-document limits (limits.go). The settled prefix of a
// long text field is not tokenised again (text_edit.go).
//
// Building or dropping a large index in one call would stall the log, so Step (steps.go) does that work in bounded
// increments. Documents awaiting deletion with a dropped index are treated as already deleted (dropped.go). Steps also
// upgrade indexes from the first storage format (convert.go).
//
// # Queries
//
// Search (search.go) compiles a query into a tree of matchers (matcher.go, spans.go, text_match.go, vector_match.go)
// that yield document numbers in ascending order. score.go ranks the hits, and expiry.go filters out expired data.
// Several optimisations avoid visiting every hit or loading its document:
//
//   - Search.Best (best.go) skips ranges of documents whose score bound is too low (window.go).
//   - Walk (walk.go) reads hits in field order instead of sorting them.
//   - Records hold copies of short fields for sorting and grouping (copies.go).
//   - Vector searches may materialise their filter as bitmaps (vector_filter.go).
package index

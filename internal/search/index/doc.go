// Package index stores search indexes in the replicated state, keeps them equal to their documents, and finds the
// documents that match a query. docs/adr/0031-search.md has the reasons for the design.
//
// A database with indexes has a system row for its catalog (catalog.go), and one for each index (index.go). The row of
// an index owns the pages of several B+trees. Each document has a number, which it keeps until it leaves the index:
//
//	documents   number -> record: the key, and what the other trees have for the document (record.go)
//	keys        key -> number
//	dues        time | number -> whether the whole key expires then, or only fields of a hash
//	missing     field | number, for fields with INDEXMISSING
//	postings    term | number -> the fields and positions of the term (terms.go)
//	terms       number -> the terms of the document, and how far its text is settled (outline.go)
//	lengths     number / 64 -> the lengths of those documents (lengths.go)
//	impacts     term | number -> bounds for the scores of the postings up to that document (impacts.go)
//	backlog     place in the scan -> keys that a build has listed and not indexed yet (steps.go)
//	order       field | sort value | number, for most SORTABLE fields (order.go)
//	synonyms    the groups of each term, and the terms of each group (synonyms.go)
//	failures    field -> how many documents it has kept out, and the last error and key (failures.go)
//	origins     field -> the vectors that its codes are relative to (origins.go)
//	partitions  with places, the groups of neighbouring vectors of large HNSW fields (partitioned.go)
//	each field  value | number; for vectors: block -> the codes of some documents (codes.go)
//
// Numbers and times have 8 bytes and fields 2, in big-endian order. values.go has the encodings of values.
//
// Writing: Update (update.go) is called for every change of a key. It reads the fields of the document (document.go),
// and changes what differs from the record, within limits (limits.go). Step (steps.go) builds and drops indexes in
// bounded portions. Until then, the documents of a dropped index count as deleted (dropped.go). Steps also convert
// indexes of the first format (convert.go).
//
// Reading: Search (search.go) turns a query into matchers (matcher.go, spans.go, text_match.go, vector_match.go), which
// yield document numbers in ascending order. score.go ranks them, and expiry.go leaves out what has expired.
// The filters of vectors may use bitmaps (vector_filter.go).
//
// Text: a change splits only what is not settled (text_edit.go). Search.Best (best.go) skips the windows of documents
// whose bounds are too low (window.go).
//
// Sorting: a Walk (walk.go) yields the hits in the order of a field. Records repeat short fields (copies.go), so other
// sorts and groupings need no document either.
package index

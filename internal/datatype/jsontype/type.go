// Package jsontype stores JSON documents.
package jsontype

import "redoubt/internal/datatype"

// Kind is the kind of the rows of documents.
const Kind datatype.Kind = 9

// Text returns the compact text of a document, as JSON.GET prints it. It shares memory with the row.
func Text(row *datatype.Row) []byte { return row.Value[1:] }

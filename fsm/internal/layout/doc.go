// Package layout defines how keys and rows are encoded in Pebble, and how row hashes and sizes are computed. All of
// this is part of the on-disk format: see docs/internals/design/storage.md#key-layout.
package layout

// Package layout defines the bytes of the keys and rows in the engine, and the hashes and sizes that the state keeps of
// rows. All of it is part of the stored format: see docs/adr/0003-key-layout.md.
package layout

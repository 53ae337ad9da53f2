// Package datatype defines the interface between data types and the state machine.
//
// A Row holds a key's value. A Store gives a type access to rows, pages, cost accounting, log time and the cluster
// version. A Type describes the type to generic code such as DUMP and COPY. Data types depend only on these, so they
// can be written and tested without transactions, caches, the Raft log or a storage engine.
//
//	hashtype, listtype, ...  one package per data type
//	registry                 the table of all types
//	btree                    the counted B+tree that holds large values
//	dict                     the representation shared by hashes and sets
//
// # Storage layout
//
// A small value is packed into its row. Rewriting a large value on every change would be too expensive, so large values
// are stored in one or two B+trees (Trees) whose pages are separate rows. The first byte of the row's value, called its
// form, identifies the representation (form.go). A command looks up the row, passes it to the type's Open function,
// modifies the result and calls Save.
//
// The row and its form are all the state machine needs to expire, evict, rename or delete a key along with its pages,
// to hash and verify the state, and to answer MEMORY USAGE. Other generic operations go through the Type.
//
// # Determinism
//
// Every node applies the same calls and must store the same bytes at the same cost. A type must therefore take time and
// randomness from the Store, never depend on map iteration order, and put any change to its encoding or costs behind a
// new gate. It must not modify a row value or page that it has read. The Store charges for row and page access; the
// type accounts for any other work (Meter) or memory (Limits) that grows with its input.
//
// # Adding a data type
//
// A type consists of a package, a registry entry and a file of commands, or about 14 files including tests and
// documentation. registry/toy_test.go is a small, complete type to copy from, and registry/registry_test.go shows what
// registration provides. The toy type is always paged and is accessed by rank. See dict/dict.go for a packed form and
// for keyed entries (btree's Seek, Insert, Set and Build).
//
//  1. Add a gate with the value Next to internal/cluster/gate/gate.go. Older builds treat an unknown Kind as
//     corruption, so no such row may be written until the whole cluster is upgraded.
//  2. Create internal/datatype/NAMEtype. Declare the next free Kind (the highest in use is suggesttype's, 11), a Value
//     with Open and Save, and a variable named Type. Start every stored value with a form byte, and keep large values
//     in Trees.
//  3. Set the Type's Kind, Name, Since (the gate), Encoding, Shift, Dump and Restore. Unless the type is built into
//     Redis, set Serialised to rdb.Module and Module to an rdb.ModuleID, whose name must be exactly nine characters
//     long, and dump with an rdb.ModuleWriter. Restore receives client payloads and must validate them. The remaining
//     functions are optional, but Spec.Elements has no effect without Prefetch.
//  4. Add the Type to registry/registry.go. This enables TYPE, SCAN with TYPE, OBJECT ENCODING, DUMP, RESTORE, MIGRATE,
//     COPY, MOVE, backups and redoubt export --dump. For RDB files, see below.
//  5. Write the commands in internal/command/NAME.go, following that package's doc.go, and register them in
//     newVersionTable in table.go. Use the gate as each Spec's Version. A command checks the row's Kind, returns
//     errWrongType on a mismatch, and calls Open(fsm.StoreOf(tx), key, row). Package fsm needs no changes; use the
//     class fsm.EventModule for keyspace events. To give the type its own section in docs/reference/commands.md, add a
//     Category to spec.go and to the chapters in internal/generate/commands.go.
//  6. Test the type against a model using memstore.Store (test/memstore), whose Check method detects leaked pages. Add
//     a command that builds a large value to kinds in test/suites/bounds/values_test.go, so that every command's cost
//     is checked against the new type.
//  7. Document the on-disk format in docs/internals/design/storage.md#collections.
//
// A few optional features do not go through the registry:
//
//   - redoubt export (in command form) and redoubt compare are clients that read each type with type-specific commands;
//     see internal/interop/export/collection.go and internal/interop/compare/summary.go. Export skips keys of
//     unsupported types and fails. Compare checks only their type and expiry time and prints how many there were, so it
//     can succeed even though their values differ.
//   - redoubt export --rdb writes all module values, and a Redis that lacks one of the modules rejects the whole file.
//     Import and following accept only the types listed by isKnownModule in internal/redis/rdb/module.go, and report
//     the rest as lost. They restore a module value in one step unless package rebuild splits it, as it does for large
//     Bloom filters.
//   - Blocking commands need Type.Len, and the Kind must be added to the queues in server/internal/keywatch/blocking.
package datatype

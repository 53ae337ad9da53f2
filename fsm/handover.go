package fsm

import "redoubt/internal/slots"

// SlotSnapshot is one state of a shard, from which slots are copied to another shard. It must be closed.
type SlotSnapshot struct{}

// SnapshotSlots returns the published state.
func (m *Machine) SnapshotSlots() (*SlotSnapshot, error) { panic("COPY") }

// Close releases the snapshot.
func (s *SlotSnapshot) Close() { panic("COPY") }

// Ownership returns the slots of the shard in this state.
func (s *SlotSnapshot) Ownership() *Ownership { panic("COPY") }

// Fit returns the longest start of a range whose rows and bytes do not exceed those of limit, but at least one slot, and
// its size.
func (s *SlotSnapshot) Fit(r slots.Range, limit Size) (slots.Range, Size, error) { panic("COPY") }

// Round describes one pass over the slots of a move.
type Round struct {
	Range slots.Range
	Since *SlotSnapshot // what the earlier rounds have sent; nil in the first round
	Shift int64         // milliseconds that are added to all times of the log
	Last  bool          // the slots are fenced, and no round follows
}

// Tally is the size of the slots of a Round in the snapshot, and in the target once it has imported the pieces.
type Tally struct{ Source, Target Size }

// Export calls send with the pieces that turn the result of the earlier rounds into the slots of this snapshot, with
// the sessions, scripts and libraries that they need. Each piece fits into a log entry, and is valid until send returns.
// Export fails if the database was flushed between the two snapshots.
func (s *SlotSnapshot) Export(r Round, send func(piece []byte) error) (Tally, error) { panic("COPY") }

// Import stores a piece of SlotSnapshot.Export as hidden rows of a range. An error means that the piece is malformed,
// or does not fit the rows that are there. The move then fails, and the node continues.
func (tx *Txn) Import(r slots.Range, piece []byte) error { panic("COPY") }

// PurgeHidden deletes as many hidden rows as fit into a log entry.
func (tx *Txn) PurgeHidden() { panic("COPY") }

// HighestVersion returns a number that no version of a key exceeds.
func (tx *Txn) HighestVersion() uint64 { panic("COPY") }

// RaiseVersion makes all later versions of keys higher than version.
func (tx *Txn) RaiseVersion(version uint64) { panic("COPY") }

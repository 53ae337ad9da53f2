package fsm

import "errors"

// A mode says what the code that runs on a Txn may do. The package comment has the table of all modes.
//
// Only this file assigns Txn.mode. A call gets its mode from executor.begin, and a part of a call gets another one
// from runAs, which takes it back even after a panic.
type mode uint8

// The order matters: each of the predicates below is true from some mode on.
const (
	modeInspect  mode = iota // no call runs: rows are prefetched, estimated, streamed or exported
	modeResume               // a search continues on a view, after its call has ended
	modeCompare              // the watched keys of a read are compared
	modeRead                 // a read outside the log
	modeTry                  // within modeRead: a write runs until its first change
	modeBetween              // a read between the writes of a log entry, or the comparison of their watched keys
	modeDraft                // a write on a snapshot, whose changes become a Draft
	modeApply                // a write of a log entry
	modeOverride             // within modeApply: a write that must not wait for locked keys
	modeReplay               // within modeApply: a write that a followed server has executed already
)

// isCall reports whether a command is running, in which case access is restricted to the shard's slots.
func (m mode) isCall() bool { return m >= modeRead }

// seesChanges reports whether there are unpublished changes, in Txn.changes.
func (m mode) seesChanges() bool { return m >= modeBetween }

// writes reports whether rows may be changed.
func (m mode) writes() bool { return m >= modeDraft }

// isReplicated reports whether all nodes execute the call, so that its changes become the state.
func (m mode) isReplicated() bool { return m >= modeApply }

// intendsWrite reports whether the command is a write, including a tentative one. A tentative write must follow the
// same code path as a real one up to mayChange, or it could be answered as a no-op when it is not.
func (m mode) intendsWrite() bool { return m == modeTry || m.writes() }

// isWithin reports whether m may be nested in a call that runs in mode outer.
func (m mode) isWithin(outer mode) bool {
	switch m {
	case modeTry:
		return outer == modeRead
	case modeOverride, modeReplay:
		return outer == modeApply
	}
	return false
}

// loggedMode returns the mode of a call of a log entry.
func loggedMode(c *Call) mode {
	if c.Read {
		return modeBetween
	}
	return modeApply
}

// enter sets the mode between two calls. It is a method of executor because a command must never use it.
func (x executor) enter(m mode) { x.tx.mode = m }

// runAs runs a part of a call in another mode. The mode stays as it is unless m is within it, so a read can never turn
// itself into a write.
func (tx *Txn) runAs(m mode, part func()) {
	if outer := tx.mode; m.isWithin(outer) {
		tx.mode = m
		defer func() { tx.mode = outer }()
	}
	part()
}

var errWriteInRead = errors.New("a command that writes ran as a read")

// mayChange must precede every change of the state, and reports whether the change may be made. It ends a tentative
// write with a panic, and makes any other read fail.
func (tx *Txn) mayChange() bool {
	switch {
	case tx.mode.writes():
		tx.NeedLog()
	case tx.mode == modeTry:
		panic(cutOff{})
	default:
		tx.Fail(errWriteInRead)
	}
	return !tx.failed()
}

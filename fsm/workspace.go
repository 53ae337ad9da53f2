package fsm

import (
	"bytes"

	"redoubt/fsm/internal/changeset"
	"redoubt/fsm/internal/layout"
	"redoubt/internal/datatype"
)

// A workspace avoids repeated allocations and page lookups among the calls of a log entry. It provides reusable memory
// for open collections, and a small cache of the pages that the entry has used.
//
// Changes still go straight to the change set, so the workspace holds nothing that a lookup could miss or a rollback
// would have to restore, and it affects neither results nor costs. See
// docs/internals/design/storage.md#the-applier-workspace.
//
// Only the applier has a workspace. A nil workspace is valid and always empty.
type workspace struct {
	values [openValuesMax]*openValue
	opened int // how many of them the current command uses

	pages  [pageSlots]pageSlot
	filled []*pageSlot

	lastKey *changeset.Change // of the key that was looked up last, which a write usually stores next
}

const (
	// openValuesMax exceeds the number of keys in a typical command. Further values are allocated.
	openValuesMax = 4
	// pageSlots is enough for the pages that most calls visit. A page that loses its slot is found by its key.
	pageSlots = 1 << 9
)

// openValue is the memory for a value of one of the types. It is zero while it is not in use.
type openValue struct {
	kind   Kind
	trees  datatype.Trees
	hash   HashValue
	list   ListValue
	set    SetValue
	zset   ZSetValue
	stream StreamValue
}

func (v *openValue) clear() {
	v.trees = datatype.Trees{}
	switch v.kind {
	case Hash:
		v.hash = HashValue{}
	case List:
		v.list = ListValue{}
	case Set:
		v.set = SetValue{}
	case ZSet:
		v.zset = ZSetValue{}
	case Stream:
		v.stream = StreamValue{}
	}
}

// open returns memory for a value that is valid until the command ends, or nil.
func (w *workspace) open(kind Kind) *openValue {
	if w == nil || w.opened == openValuesMax {
		return nil
	}
	if w.values[w.opened] == nil {
		w.values[w.opened] = new(openValue)
	}
	v := w.values[w.opened]
	v.kind = kind
	w.opened++
	return v
}

// endCommand takes back the memory of the open values.
func (w *workspace) endCommand() {
	for ; w != nil && w.opened > 0; w.opened-- {
		w.values[w.opened-1].clear()
	}
}

// leaveValues lets the open values outlive the command, because a streamed reply may refer to them.
func (w *workspace) leaveValues() {
	if w != nil {
		clear(w.values[:w.opened])
		w.opened = 0
	}
}

// pageID names a page.
type pageID struct {
	collection, number uint64
	space              uint32 // with layout.PageBit
}

type pageSlot struct {
	id     pageID
	change *changeset.Change
}

// slot returns the only place for a page. Pages with consecutive numbers never compete for one.
func (w *workspace) slot(id pageID) *pageSlot {
	return &w.pages[(id.collection*layout.Golden>>52+id.number)%pageSlots]
}

// page returns the change of a page, or nil if the workspace does not know it.
func (w *workspace) page(id pageID) *changeset.Change {
	if w != nil {
		if s := w.slot(id); s.id == id {
			return s.change
		}
	}
	return nil
}

// notePage remembers the change of a page.
func (w *workspace) notePage(id pageID, c *changeset.Change) {
	if w == nil {
		return
	}
	s := w.slot(id)
	if s.change == nil {
		w.filled = append(w.filled, s)
	}
	*s = pageSlot{id, c}
}

// key returns the change of a key, or nil if the workspace does not know it.
func (w *workspace) key(space uint32, key []byte) *changeset.Change {
	if w == nil || w.lastKey == nil || w.lastKey.Space != space || !bytes.Equal(w.lastKey.Key, key) {
		return nil
	}
	return w.lastKey
}

// noteKey remembers the change of a key. c may be nil.
func (w *workspace) noteKey(c *changeset.Change) {
	if w != nil {
		w.lastKey = c
	}
}

// forgetChanges must be called before the change set removes changes.
func (w *workspace) forgetChanges() {
	if w == nil {
		return
	}
	for _, s := range w.filled {
		s.change = nil
	}
	w.filled = w.filled[:0]
	w.lastKey = nil
}

// endEntry must be called after a log entry's last call.
func (tx *Txn) endEntry() {
	tx.workspace.endCommand()
	tx.workspace.forgetChanges()
	tx.changes.EndEntry(tx.ks)
}

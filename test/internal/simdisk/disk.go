// Package simdisk simulates a machine's disk for nodes that run in a testing/synctest bubble.
//
// Files are stored at their real paths, so that tests can inspect and corrupt them with package os, but they are never
// really synced. Instead, the disk keeps an undo record for each unsynced change, and a simulated power failure rolls
// some of those changes back.
//
// # Delayed syncs
//
// A goroutine that waits for a sync.Mutex is not durably blocked, so a delay under a contended mutex would stop the
// fake clock forever. Slow and Hang therefore apply only to syncs of Pebble's write-ahead logs, which make Raft log
// appends durable, and not to the syncs that close such a log, which run under the commit mutex. Pebble syncs
// directories, markers, manifests and options under its mutexes too, and holds the commit mutex while a write stall
// or Close waits for the tables of a flush.
//
// The rotation of a write-ahead log waits under the commit mutex for a sync that is under way. The clock thus still
// stops if a third commit arrives while one waits for its sync and another one rotates the log.
//
// # Delayed reads
//
// For the same reason, SlowReads applies only to the reads that commands make, and not to those of flushes, ingestions
// and compactions. No lock that others need may be held across them, so a violation stops the clock.
//
// Pebble checks an ingestion for overlaps under its mutex, and waits there for a block that a command is reading. It
// links the tables first, so a link ends all delays for a moment.
package simdisk

import (
	"math/rand/v2"
	"sync"
	"time"
)

const defaultCapacity = 128 << 30

// Disk outlives the processes that mount it. It is safe for concurrent use.
type Disk struct {
	scratch string
	hooks   syncHooks

	mu        sync.Mutex // also guards all mounts and their files; never held over a wait
	journal   journal
	attached  int // mounts
	delay     time.Duration
	readDelay time.Duration
	slowReads int
	linked    chan struct{} // closed by the next link; nil if no read has waited since the last one
	linkedAt  time.Time
	repaired  chan struct{} // nil unless the disk hangs
	space     space
}

// New returns a disk on which all existing files are durable. scratch is a real directory for its private use.
func New(scratch string, seed uint64) *Disk {
	return &Disk{
		scratch: absolute(scratch),
		space:   space{capacity: defaultCapacity},
		journal: journal{rand: rand.New(rand.NewPCG(seed, 0)), inodes: map[fileID]*inode{}},
	}
}

// Mount returns the view of a new process. It must be called in the bubble of that process.
func (d *Disk) Mount() *Mount {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.attached++
	d.space.recount()
	return &Mount{disk: d, detached: make(chan struct{}), used: treeSet{}, files: map[*file]bool{}}
}

// CutPower drops a random part, and often all, of what was never synced. All mounts must be detached.
func (d *Disk) CutPower() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.attached > 0 {
		panic("simdisk: power cut with an attached mount")
	}
	d.journal.rollBack()
	d.journal.commitAll()
}

// Forget declares everything durable, and closes the descriptors that the disk has kept to undo changes.
func (d *Disk) Forget() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.journal.commitAll()
}

// Slow sets the duration of delayed syncs. A sync takes effect at its end, for what was written before it began.
func (d *Disk) Slow(delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = delay
}

// SlowReads makes delayed reads take up to limit, at random. Repair does not end that.
func (d *Disk) SlowReads(limit time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.readDelay = limit
}

// DelayedReads returns how many reads SlowReads has delayed.
func (d *Disk) DelayedReads() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.slowReads
}

// awaitRead waits for as long as a read takes. It releases d.mu meanwhile.
func (d *Disk) awaitRead() {
	if d.readDelay == 0 || time.Since(d.linkedAt) < time.Millisecond ||
		!isCalledBy("storage/engine.(*Iterator).", "engine.Reader.Get") {
		return
	}
	if d.linked == nil {
		d.linked = make(chan struct{})
	}
	d.slowReads++
	delay, linked := rand.N(d.readDelay), d.linked
	d.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-linked:
	}
	d.mu.Lock()
}

// noteLink ends the delays of reads. It requires d.mu.
func (d *Disk) noteLink() {
	d.linkedAt = time.Now()
	if d.linked != nil {
		close(d.linked)
		d.linked = nil
	}
}

// Hang blocks delayed syncs until Repair, or until their mount is detached.
func (d *Disk) Hang() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.repaired == nil {
		d.repaired = make(chan struct{})
	}
}

// Repair ends Slow, Hang and Fill.
func (d *Disk) Repair() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.delay = 0
	d.space.ballast = 0
	if d.repaired != nil {
		close(d.repaired)
		d.repaired = nil
	}
}

// awaitSync waits for as long as a sync takes, or until cancel is closed. It releases d.mu meanwhile.
func (d *Disk) awaitSync(cancel <-chan struct{}) {
	if delay := d.delay; delay > 0 {
		d.mu.Unlock()
		select {
		case <-time.After(delay):
		case <-cancel:
		}
		d.mu.Lock()
	}
	if repaired := d.repaired; repaired != nil {
		d.mu.Unlock()
		select {
		case <-repaired:
		case <-cancel:
		}
		d.mu.Lock()
	}
}

// must panics on a failure of the real disk, which would silently falsify the simulation.
func must(err error) {
	if err != nil {
		panic("simdisk: " + err.Error())
	}
}

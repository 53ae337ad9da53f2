package await

import (
	"sync"
	"sync/atomic"
)

// Mutex is a FIFO lock for critical sections that wait for a disk, the network or a timer. testing/synctest treats
// goroutines blocked on a sync.Mutex as running, so its fake clock would never advance to the event that the holder is
// waiting for. This lock blocks on a channel instead. The zero value is unlocked.
type Mutex struct {
	users atomic.Int32 // the holder and the waiters
	init  sync.Once
	turn  chan struct{}
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	if m.users.Add(1) > 1 {
		<-m.handover()
	}
}

// Unlock releases the mutex.
func (m *Mutex) Unlock() {
	switch waiters := m.users.Add(-1); {
	case waiters < 0:
		panic("await: unlock of an unlocked mutex")
	case waiters > 0:
		m.handover() <- struct{}{}
	}
}

func (m *Mutex) handover() chan struct{} {
	m.init.Do(func() { m.turn = make(chan struct{}, 1) })
	return m.turn
}

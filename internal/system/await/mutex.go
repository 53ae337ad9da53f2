package await

import "sync"

// Mutex is a first-come, first-served lock for critical sections that wait for a disk, the network or a timer. Its
// waiters block on a channel. Those of a sync.Mutex count as running under testing/synctest, so the fake clock would
// never reach the event that the holder waits for. The zero value is unlocked.
type Mutex struct {
	init sync.Once
	held chan struct{}
}

// Lock waits until the mutex is free, and takes it.
func (m *Mutex) Lock() {
	m.init.Do(func() { m.held = make(chan struct{}, 1) })
	m.held <- struct{}{}
}

// Unlock releases the mutex.
func (m *Mutex) Unlock() {
	select {
	case <-m.held:
	default:
		panic("await: unlock of an unlocked mutex")
	}
}

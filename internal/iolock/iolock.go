// Package iolock has a mutex that may be held while a disk is slow or full.
//
// A goroutine that waits for a sync.Mutex stops the virtual time of testing/synctest, so the holder's wait for a simulated disk would never
// end. A goroutine that waits for a sync.Cond does not.
package iolock

import "sync"

// Mutex is like sync.Mutex. The zero Mutex is unlocked.
type Mutex struct {
	mu       sync.Mutex
	unlocked sync.Cond
	locked   bool
}

// Lock waits until the Mutex is unlocked, and locks it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unlocked.L == nil {
		m.unlocked.L = &m.mu
	}
	for m.locked {
		m.unlocked.Wait()
	}
	m.locked = true
}

// TryLock locks the Mutex if it is unlocked, and reports whether it has.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.locked
	m.locked = true
	return !was
}

// Unlock unlocks the Mutex.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.locked = false
	m.unlocked.Signal()
}

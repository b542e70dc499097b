package columnar

import (
	"runtime"
	"slices"
	"sync"
)

// maxIdleCollections is how many garbage collections an unused value outlasts.
const maxIdleCollections = 3

// objectPool is a sync.Pool for a few large values. A sync.Pool keeps one value for each processor that no other can take, so a flush that runs
// on another processor than the last would allocate megabytes of buffers again.
type objectPool[T any] struct {
	create func() *T
	mu     struct {
		sync.Mutex
		// unused is a stack, so surplus values stay at the bottom until age drops them.
		unused []pooledObject[T]
		// isAging says that the next collection calls age.
		isAging     bool
		collections int
	}
}

// pooledObject is a value with the number of collections at its last use.
type pooledObject[T any] struct {
	value *T
	used  int
}

func (s *objectPool[T]) get() *T {
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.mu.unused) - 1
	if last < 0 {
		return s.create()
	}
	value := s.mu.unused[last].value
	s.mu.unused = slices.Delete(s.mu.unused, last, last+1)
	return value
}

func (s *objectPool[T]) put(value *T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.unused = append(s.mu.unused, pooledObject[T]{value, s.mu.collections})
	if !s.mu.isAging {
		s.awaitCollection()
	}
}

// awaitCollection arranges for age to run after the next garbage collection, if there are unused values. The caller holds mu.
func (s *objectPool[T]) awaitCollection() {
	s.mu.isAging = len(s.mu.unused) > 0
	if s.mu.isAging {
		runtime.AddCleanup(new(*byte), (*objectPool[T]).age, s) // Nothing refers to the new object, so the next collection frees it.
	}
}

func (s *objectPool[T]) age() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.collections++
	s.mu.unused = slices.DeleteFunc(s.mu.unused, func(one pooledObject[T]) bool { return s.mu.collections-one.used >= maxIdleCollections })
	s.awaitCollection()
}

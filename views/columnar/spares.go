package columnar

import (
	"runtime"
	"slices"
	"sync"
)

// maxIdleCollections is the number of garbage collections after which an objectPool drops a value that has not been used.
const maxIdleCollections = 3

// objectPool is like sync.Pool, but is meant for a few large values. A sync.Pool keeps one value for each processor that no other processor
// can take. A flush that runs on another processor than the previous flush would therefore allocate megabytes of buffers again.
type objectPool[T any] struct {
	create func() *T
	mu     struct {
		sync.Mutex
		// unused is a stack, so the values that are not needed stay at the bottom until the method age drops them.
		unused []pooledObject[T]
		// isAging is set while the method age is scheduled to run after the next garbage collection.
		isAging     bool
		collections int
	}
}

// pooledObject is an unused value in the pool. Its field used is the pool's count of garbage collections when the value was put back.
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

// awaitCollection schedules the method age, which drops idle values, to run after the next garbage collection. It does nothing if the pool is
// empty. The caller holds mu.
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

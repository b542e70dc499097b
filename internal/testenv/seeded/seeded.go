// Package seeded gives tests random numbers that are the same in every run, so that a failure can be repeated.
package seeded

import (
	secure "crypto/rand"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"sync"
)

var generators sync.Map

// For returns the generator of a test, or of anything else with a name. Each call continues its sequence. It is safe for concurrent use.
func For(name string) *rand.Rand {
	generator, ok := generators.Load(name)
	if !ok {
		generator, _ = generators.LoadOrStore(name, rand.New(&lockedSource{source: rand.NewChaCha8(sha256.Sum256([]byte(name)))}))
	}
	return generator.(*rand.Rand)
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

// Subnet returns the first three numbers of some loopback addresses, such as "127.5.9.". It is not seeded, because tests that run at the
// same time must not meet there.
func Subnet() string {
	var b [2]byte
	_, _ = secure.Read(b[:]) // It never fails.
	return fmt.Sprintf("127.%d.%d.", 1+b[0]%250, b[1])
}

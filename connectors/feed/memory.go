package feed

import (
	"crypto/sha256"
	"errors"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
)

const (
	// chunkBytes is about how large a batch gets.
	chunkBytes = 256 << 10
	// smallBytes is the size of a batch that is allowed even when the subscribers' memory is exhausted, because a connection's own buffers
	// are as large.
	smallBytes = 8 << 10
	// frameBytes is about what a frame takes beside its text.
	frameBytes = 64
)

// share bounds the memory of all subscribers, whose number and speed the clients decide. That memory has two parts. A batch is counted in
// used until its last holder has sent it. The working memory for reading the stores needs a permit (admission.go).
// When the share is full, batches get small, and what cannot be made small is bounded separately (large.go).
type share struct {
	size  int64
	used  atomic.Int64
	reads *admission
	large large
	files files
}

func newShare(size limit.Bytes, space *spill.Space) *share {
	s := &share{size: int64(size), reads: newAdmission(size)}
	s.large.texts = map[string]*longText{}
	s.files.mu.byHash = map[[sha256.Size]byte]*storedText{}
	s.files.space = spill.Refusing(func() error { return errors.ErrUnsupported })
	if space != nil {
		s.files.space = space.With(spill.Terms{Limit: diskFactor * size})
	}
	return s
}

// busy reports whether channels should keep less for the subscribers that are behind.
func (s *share) busy() bool { return s.used.Load() > s.size/2 }

func (s *share) full() bool { return s.used.Load() >= s.size }

// batchBytes is how large the next batch may get.
func (s *share) batchBytes() int {
	if s.full() {
		return smallBytes
	}
	return chunkBytes
}

// hold counts complete batches. A batch counts once, however many hold it.
func (s *share) hold(batches ...*Batch) {
	for _, b := range batches {
		if b.holders.Add(1) == 1 {
			s.used.Add(b.memory())
		}
	}
}

func (s *share) release(batches ...*Batch) {
	for _, b := range batches {
		if b.holders.Add(-1) == 0 {
			s.used.Add(-b.memory())
		}
	}
}

// memory is about what the batch takes, with one encoding and without its loans.
func (b *Batch) memory() int64 { return int64(cap(b.texts) + len(b.texts) + frameBytes*len(b.frames)) }

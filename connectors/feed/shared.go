package feed

import "os"

// A batch gets a file in memory (see Batch.Shared) if it has at least sharedBytes, once sharedAfter subscribers have asked for it.
const (
	sharedBytes = 16 << 10
	sharedAfter = 8
)

// encoding is a batch in one format.
type encoding struct {
	parts [][]byte
	asked int
	file  *os.File
}

// Shared returns a file in memory with the bytes of Encoded, or nil if there is none. A socket can send the file's pages without copying
// them, and copying is most of the cost of a message to many subscribers. Only the batches of a query's newest change have a file, so it
// may be closed at any time.
func (b *Batch) Shared(f *Format) *os.File {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.encoded[f]
	if e == nil || !b.newest || len(e.parts[0]) < sharedBytes {
		return nil
	}
	e.asked++
	if e.asked == sharedAfter {
		e.file = memoryFile(e.parts[0]) // A channel's batch has no other part.
	}
	return e.file
}

// retire closes the files of a batch that is no longer of the query's newest change.
func (b *Batch) retire() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.newest = false
	for _, e := range b.encoded {
		if e.file != nil {
			_ = e.file.Close() // it was only read
			e.file = nil
		}
	}
}

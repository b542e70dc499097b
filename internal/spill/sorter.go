package spill

import (
	"sync"

	"github.com/miracledb/miracledb/internal/limit"
)

// mergeWidth is how many sorted files (runs) of one size class (level) are merged into one of the next. It bounds the runs that Index.Get
// searches, and the open files.
const mergeWidth = 16

// SorterOptions describe a Sorter.
type SorterOptions struct {
	// Memory is the most that the Sorter buffers. Default Options.Buffer.
	Memory limit.Bytes
	// Combine joins the values of equal keys. If it is nil, all are kept, in the order in which they were added.
	Combine Combiner
	// Seekable lets Sorted seek to its prefix, for which a few keys of each run stay in memory.
	Seekable bool
}

// Sorter is a stable external merge sort. Entries gather in a buffer, which is written as a sorted run when it is full, and Sorted merges the
// runs and the buffer. It touches no file while its entries fit into memory. One goroutine uses it.
type Sorter struct {
	space  *Space
	o      SorterOptions
	memory limit.Account
	// searchable says that the Sorter belongs to an Index, which needs a hash table, filters and the mutex.
	searchable bool
	mu         struct { // The writing goroutine reads these without the mutex.
		sync.Mutex
		buffer buffer
		runs   []*run // oldest first, and so in falling levels
	}
}

// NewSorter returns an empty Sorter.
func (s *Space) NewSorter(o SorterOptions) *Sorter {
	if o.Memory == 0 {
		o.Memory = s.volume.Buffer
	}
	sorter := &Sorter{space: s, o: o, memory: limit.Account{Pool: s.volume.pool}}
	sorter.mu.buffer = sorter.newBuffer()
	return sorter
}

func (s *Sorter) newBuffer() buffer {
	if s.searchable {
		return buffer{byHash: map[uint64]int{}, pairs: make([]byte, 0, 128), refs: make([]pairRef, 0, 4)}
	}
	return buffer{}
}

// Add copies an entry into memory, and writes the buffer to disk if it is full. The Sorter has the entry even after an error, so a caller
// retries only MakeRoom.
func (s *Sorter) Add(key, value []byte) error {
	s.Stage(key, value)
	return s.MakeRoom()
}

// Stage copies an entry into memory and never touches the disk, for a caller that holds a lock. MakeRoom must follow soon.
func (s *Sorter) Stage(key, value []byte) {
	s.mu.Lock()
	s.mu.buffer.add(key, value, int(s.o.Memory))
	s.mu.Unlock()
}

// MakeRoom writes the buffer to disk if it is over its limit or the pool is short, unless combining equal keys halves it. An error leaves
// the entries as they were.
func (s *Sorter) MakeRoom() error {
	full, short := s.isFull()
	if !full || s.o.Combine != nil && s.combineInMemory(s.mu.buffer.used()/2) {
		return nil
	}
	return s.empty(short)
}

// isFull reports whether the buffer must be emptied, and whether the pool is short.
func (s *Sorter) isFull() (full, short bool) {
	short = s.memory.SetWork(s.mu.buffer.expected(int(s.o.Memory))) // The pool can thus refuse before the buffer doubles.
	return short || s.mu.buffer.used() > s.o.Memory, short
}

// empty writes the buffer as a run. If short is set, it also returns the buffer's memory to the pool.
func (s *Sorter) empty(short bool) error {
	if err := s.Spill(); err != nil {
		return err
	}
	if short {
		s.replaceBuffer(s.newBuffer())
	}
	return nil
}

// combineInMemory replaces the buffer by its combined entries if they take at most the given size.
func (s *Sorter) combineInMemory(most limit.Bytes) bool {
	combined := s.newBuffer()
	for next := s.merge(nil, nil); combined.used() <= most; {
		key, value, err := next()
		if err != nil { // A buffer's only error is io.EOF.
			s.replaceBuffer(combined)
			return true
		}
		combined.add(key, value, int(most))
	}
	return false
}

func (s *Sorter) replaceBuffer(b buffer) {
	s.mu.Lock()
	s.mu.buffer = b
	s.mu.Unlock()
	s.memory.SetWork(b.held())
}

// Spill writes the buffer as a sorted run, however little it holds. An error leaves the entries as they were.
func (s *Sorter) Spill() error {
	// If the new run would be the mergeWidth-th of its level, it absorbs the others and moves up a level, repeatedly.
	runs := s.mu.runs
	kept, level := len(runs), 0
	for kept >= mergeWidth-1 && runs[kept-(mergeWidth-1)].level == level {
		kept, level = kept-(mergeWidth-1), level+1
	}
	merged := runs[kept:]
	next := &run{file: s.space.NewFile("run"), level: level, seekable: s.o.Seekable || s.searchable}
	if s.searchable {
		keys := len(s.mu.buffer.refs)
		for _, r := range merged {
			keys += r.keys
		}
		next.memory = limit.Bytes(min(2*keys, runFilterBytes))
		next.filter = NewKeyFilter(int(next.memory))
	}
	if err := next.write(s.merge(merged, nil)); err != nil {
		next.file.Close()
		return err
	}
	s.mu.Lock()
	s.mu.runs = append(runs[:kept:kept], next)
	s.mu.buffer.reset()
	s.mu.Unlock()
	indexes := s.memory.State() + next.memory
	for _, r := range merged {
		r.file.Close()
		indexes -= r.memory
	}
	s.memory.SetState(indexes)
	return nil
}

// Spilled reports whether the Sorter has outgrown memory.
func (s *Sorter) Spilled() bool { return len(s.mu.runs) > 0 }

// Sorted returns, in order, the entries whose keys have a prefix, and strips the prefix. It may be called repeatedly, and more entries may be
// added once the cursor is no longer used. Until then its bytes stay valid, except for combined values.
func (s *Sorter) Sorted(prefix []byte) Cursor { return s.merge(s.mu.runs, prefix) }

// Finish is Sorted for a reader that may stay open for long, after the last Add. A Sorter that has spilled gives up its buffer, and counts
// those of the merge instead. They have the least size if the pool is half full.
func (s *Sorter) Finish() (Cursor, error) {
	if !s.Spilled() {
		return s.Sorted(nil), nil
	}
	if len(s.mu.buffer.refs) > 0 {
		if err := s.Spill(); err != nil {
			return nil, err
		}
	}
	s.replaceBuffer(s.newBuffer())
	if s.memory.Pool.Busy() {
		s.o.Memory = 0 // readAheadOf then returns its minimum.
	}
	s.memory.SetWork(limit.Bytes(len(s.mu.runs) * s.readAheadOf(s.mu.runs)))
	return s.Sorted(nil), nil
}

// readAheadOf returns the size of each run's buffer in a merge. Together they take about as much memory as the Sorter's own.
func (s *Sorter) readAheadOf(runs []*run) int {
	return min(max(int(s.o.Memory)/len(runs), runBlockBytes), runTransfer)
}

// merge returns the entries of some runs and of the buffer.
func (s *Sorter) merge(runs []*run, prefix []byte) Cursor {
	// Sorting moves only the references, which Get does not read, so a Get need not wait for it.
	entries := s.mu.buffer.cursor(prefix)
	if len(runs) > 0 {
		cursors := make([]Cursor, 0, len(runs)+1)
		for _, r := range runs {
			cursors = append(cursors, r.cursor(prefix, s.readAheadOf(runs)))
		}
		entries = newMerger(append(cursors, entries)).next
	}
	if s.o.Combine != nil {
		return s.o.Combine.combine(entries)
	}
	return entries
}

// Close removes the files and returns the memory. The Sorter is empty afterwards.
func (s *Sorter) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.mu.runs {
		r.file.Close()
	}
	s.mu.runs, s.mu.buffer = nil, s.newBuffer()
	s.memory.Close()
}

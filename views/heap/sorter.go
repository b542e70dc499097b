package heap

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/vfs"
)

const (
	// mergeWidth is how many runs of one level are merged into one of the next. It bounds the runs that a Get asks, and the open files.
	mergeWidth = 16
	// pairOverhead is about what a key in memory takes beside its bytes and its value's.
	pairOverhead = 48
)

// Sorter is an external merge sort whose keys can be looked up meanwhile. Each key is added once and never changes, which makes it several
// times cheaper than a Scratch. One goroutine uses it; Get may be called from any.
type Sorter struct {
	fs    vfs.FS
	name  string
	limit int
	files int
	mu    struct { // the writing goroutine reads these without the mutex
		sync.Mutex
		pairs  []byte         // the newest keys with their values, unsorted
		byHash map[uint64]int // offsets in pairs; a key whose hash is taken has the next free number
		runs   []*run         // in falling levels
	}
}

// NewSorter makes a Sorter that gathers about limit bytes in memory. Its files go with the Scratch; close the Sorter first.
func (s *Scratch) NewSorter(name string, limit int) *Sorter {
	sorter := &Sorter{fs: s.fs, name: s.fs.PathJoin(s.dir, name), limit: limit}
	sorter.mu.byHash = map[uint64]int{}
	return sorter
}

// Add copies a new key and its value into memory. It never waits for the disk: call Spill now and then.
func (s *Sorter) Add(key, value []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := hashKey(key)
	for _, taken := s.mu.byHash[h]; taken; _, taken = s.mu.byHash[h] {
		h++
	}
	size := len(s.mu.pairs)
	if size+len(key)+len(value)+2*binary.MaxVarintLen32 > cap(s.mu.pairs) { // append alone would copy a large slice five times over
		s.mu.pairs = slices.Grow(s.mu.pairs, max(0, min(size, s.limit-size)))
	}
	s.mu.byHash[h], s.mu.pairs = size, appendPair(s.mu.pairs, key, value)
}

// Get gives a key's value in memory of its own.
func (s *Sorter) Get(key []byte) (value []byte, found bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hash := hashKey(key)
	for h := hash; ; h++ {
		at, taken := s.mu.byHash[h]
		if !taken {
			break
		}
		if k, v, _ := cutPair(s.mu.pairs[at:]); bytes.Equal(k, key) {
			return bytes.Clone(v), true, nil
		}
	}
	for _, r := range s.mu.runs {
		if r.filter.mayHaveHash(hash) {
			if value, found, err = r.get(key); found || err != nil {
				return value, found, err
			}
		}
	}
	return nil, false, nil
}

// Spill writes the keys in memory as a sorted run when they are over the limit. An error leaves the Sorter as it was.
func (s *Sorter) Spill() error {
	if len(s.mu.pairs)+pairOverhead*len(s.mu.byHash) <= s.limit {
		return nil
	}
	// The new run takes in each level that it would fill.
	kept, level := len(s.mu.runs), 0
	for kept >= mergeWidth-1 && s.mu.runs[kept-(mergeWidth-1)].level == level {
		kept, level = kept-(mergeWidth-1), level+1
	}
	merged, cursors, keys := s.mu.runs[kept:], []Cursor{s.inMemory(nil)}, len(s.mu.byHash)
	for _, r := range merged {
		cursors, keys = append(cursors, r.cursor(nil, runReadBlocks)), keys+r.keys
	}
	s.files++
	next := &run{fs: s.fs, path: fmt.Sprint(s.name, "-", s.files), level: level, keys: keys}
	if err := next.write(cursors); err != nil {
		return scratchError(err)
	}
	s.mu.Lock()
	s.mu.runs, s.mu.pairs = append(s.mu.runs[:kept:kept], next), s.mu.pairs[:0]
	clear(s.mu.byHash)
	s.mu.Unlock()
	for _, r := range merged {
		r.remove()
	}
	return nil
}

// Cursors are the input for a Merge of the keys that have a prefix, which they leave out. Their bytes are valid until the next Spill.
func (s *Sorter) Cursors(prefix []byte) []Cursor {
	cursors := []Cursor{s.inMemory(prefix)}
	for _, r := range s.mu.runs {
		cursors = append(cursors, r.cursor(prefix, runReadBlocks))
	}
	return cursors
}

// Close removes the files.
func (s *Sorter) Close() {
	for _, r := range s.mu.runs {
		r.remove()
	}
}

// inMemory sorts the keys in memory that have a prefix.
func (s *Sorter) inMemory(prefix []byte) Cursor {
	pairs, refs := s.mu.pairs, make([]pairRef, 0, len(s.mu.byHash))
	for rest := pairs; len(rest) > 0; {
		key, _, next := cutPair(rest)
		if bytes.HasPrefix(key, prefix) {
			refs = append(refs, pairRef{at: len(pairs) - len(rest)})
		}
		rest = next
	}
	sortPairs(pairs, refs, len(prefix))
	return func() ([]byte, []byte, error) {
		if len(refs) == 0 {
			return nil, nil, io.EOF
		}
		key, value, _ := cutPair(pairs[refs[0].at:])
		refs = refs[1:]
		return key[len(prefix):], value, nil
	}
}

// pairRef is the offset of a pair, and eight bytes of its key.
type pairRef struct {
	word uint64
	at   int
}

// sortPairs compares whole keys once they are so few, or share so many bytes.
const (
	fewPairs    = 8
	sharedBytes = 64
)

// sortPairs sorts keys that agree in their first depth bytes, eight bytes at a time: comparing whole keys would miss the CPU's cache each time.
func sortPairs(pairs []byte, refs []pairRef, depth int) {
	keyOf := func(r pairRef) []byte {
		key, _, _ := cutPair(pairs[r.at:])
		return key
	}
	if len(refs) <= fewPairs || depth >= sharedBytes {
		slices.SortFunc(refs, func(a, b pairRef) int { return bytes.Compare(keyOf(a), keyOf(b)) })
		return
	}
	for i, r := range refs {
		var word [8]byte
		key := keyOf(r)
		copy(word[:], key[min(depth, len(key)):])
		refs[i].word = binary.BigEndian.Uint64(word[:])
	}
	slices.SortFunc(refs, func(a, b pairRef) int { return cmp.Compare(a.word, b.word) })
	for len(refs) > 0 {
		n := 1
		for n < len(refs) && refs[n].word == refs[0].word {
			n++
		}
		sortPairs(pairs, refs[:n], depth+8)
		refs = refs[n:]
	}
}

package heap

import (
	"hash/maphash"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// repeatedKeys is a filter of the keys that have several undo records in a range. It may take other keys for such. nil stands for all keys.
type repeatedKeys struct {
	seed maphash.Seed
	// Each key sets two bits of one word in once, and if those were set, in twice.
	once, twice []uint64
}

// findRepeated reads the undo records within an iterator's bounds, with a quarter of the memory of a batch.
func (s *Store) findRepeated(it *pebble.Iterator) (*repeatedKeys, error) {
	words := max(int(s.opts.Batch)/4/2/8, 1)
	r := &repeatedKeys{maphash.MakeSeed(), make([]uint64, words), make([]uint64, words)}
	visit := func(_ delta.Position, key, _ []byte) error {
		word, bits := r.place(key)
		if r.once[word]&bits == bits {
			r.twice[word] |= bits
		}
		r.once[word] |= bits
		return nil
	}
	for it.First(); it.Valid(); it.Next() {
		if err := s.visitUndo(it, visit); err != nil {
			return nil, err
		}
	}
	return r, wrap("read undo", it.Error())
}

func (r *repeatedKeys) place(key []byte) (word, bits uint64) {
	h := maphash.Bytes(r.seed, key)
	return h >> 12 % uint64(len(r.once)), 1<<(h&63) | 1<<(h>>6&63)
}

func (r *repeatedKeys) mayHave(key []byte) bool {
	if r == nil {
		return true
	}
	word, bits := r.place(key)
	return r.twice[word]&bits == bits
}

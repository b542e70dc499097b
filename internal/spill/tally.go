package spill

import "encoding/binary"

// Tally sums weights by entry. It belongs to one goroutine at a time.
type Tally struct{ sorter *Sorter }

// NewTally returns an empty Tally.
func (s *Space) NewTally() *Tally { return &Tally{s.NewSorter(SorterOptions{Combine: addWeights})} }

func addWeights(dst, older, newer []byte) (sum []byte, keep bool) {
	a, _ := binary.Varint(older)
	b, _ := binary.Varint(newer)
	return binary.AppendVarint(dst, a+b), a+b != 0
}

// Add adds weight to the sum of an entry. The weight counts even after an error.
func (t *Tally) Add(entry []byte, weight int64) error {
	if weight == 0 {
		return nil
	}
	var value [binary.MaxVarintLen64]byte
	return t.sorter.Add(entry, binary.AppendVarint(value[:0], weight))
}

// Spilled reports whether the Tally has outgrown memory. Each then also reads entries whose weights cancel out.
func (t *Tally) Spilled() bool { return t.sorter.Spilled() }

// Each calls fn for the entries whose sum is not zero, in their order. fn borrows the entry, and must not change it or call Add.
func (t *Tally) Each(fn func(entry []byte, sum int64) error) error {
	return t.sorter.Sorted(nil).Each(func(entry, value []byte) error {
		sum, _ := binary.Varint(value)
		return fn(entry, sum)
	})
}

// Close removes the files and returns the memory.
func (t *Tally) Close() { t.sorter.Close() }

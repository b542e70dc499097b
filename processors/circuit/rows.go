package circuit

import "github.com/miracledb/miracledb/processors"

// Rows is a multiset of rows that the owner of a circuit keeps for a while. It moves to the circuit's disk when it is large.
type Rows struct {
	circuit *Circuit
	// sums is nil until the first rows.
	sums *accumulator
}

// NewRows returns an empty multiset, which must be closed.
func (c *Circuit) NewRows() *Rows { return &Rows{circuit: c} }

// Add adds rows with their weights.
func (r *Rows) Add(b processors.Batch) (err error) {
	if b.Len() == 0 {
		return nil
	}
	if r.sums == nil {
		if r.sums, err = newAccumulator(b.Rows.Schema()); err != nil {
			return err
		}
	}
	r.sums.add(b)
	return r.circuit.spillLarge(r.sums)
}

// Each yields the rows in pieces, which are valid only during the call. r may be nil.
func (r *Rows) Each(yield func(processors.Batch) error) error {
	if r == nil || r.sums == nil {
		return nil
	}
	return r.sums.each(anySign, heldPieceBytes, yield)
}

// Close frees the rows. r may be nil.
func (r *Rows) Close() {
	if r != nil {
		r.sums.close()
	}
}

// spillLarge moves the rows of an accumulator to disk if they take more than Sizes.Piece bytes of memory.
func (c *Circuit) spillLarge(a *accumulator) error {
	if c.disk.NewTally == nil || c.sizes.Piece == 0 || a.memory() <= c.sizes.Piece {
		return nil
	}
	return a.spill(c.disk.NewTally)
}

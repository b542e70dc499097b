package expr

import (
	"sync"

	"github.com/miracledb/miracledb/internal/row"
)

// This file has what hashtext and its relatives computed before catalog.ExactSemantics. Only the definitions of earlier releases use it.

func releasedHash(_ *Ctx, args []row.Value) (row.Value, error) {
	h := row.Hash64(args[0])
	if len(args) > 1 {
		return row.NewInt(int64(h ^ uint64(args[1].Int())*0x9E3779B97F4A7C15)), nil
	}
	return row.NewInt(int64(int32(h))), nil
}

var releasedHashes sync.Map // of *Func to *Func

// WithReleasedHash returns f, or a variant with the earlier values if f is a hash. Fold computes the variant for constants, so the plan of
// a stored view stays the one that its checkpoint describes.
func WithReleasedHash(f *Func) *Func {
	if !f.IsHash() {
		return f
	}
	variant := *f
	variant.Eval, variant.released = releasedHash, true
	known, _ := releasedHashes.LoadOrStore(f, &variant)
	return known.(*Func)
}

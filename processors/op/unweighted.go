package op

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
)

// CountAppended returns the number of rows that a change of an append-only view adds, which is the sum of its weights.
func CountAppended(b processors.Batch) (int, error) {
	if b.Weights == nil {
		return b.Len(), nil
	}
	total := 0
	for _, w := range b.Weights {
		if w < 0 {
			return 0, errs.New(errs.Internal, "the circuit of an append-only view has retracted a row")
		}
		total += int(w)
	}
	return total, CheckJoinRows(total)
}

// EachUnweighted passes the rows of a batch without retractions to fn, each as often as its weight says. A weight can multiply the size of
// the batch, so the rows go in pieces that end at pieceRows rows or pieceBytes bytes. There is at least one piece, and fn must release it.
func EachUnweighted(b processors.Batch, pieceRows, pieceBytes int, fn func(piece processors.Batch, last bool) error) error {
	if _, err := CountAppended(b); err != nil {
		return err
	}
	if !slices.ContainsFunc(b.Weights, func(w int64) bool { return w != 1 }) {
		return fn(processors.Batch{Rows: b.Rows}.Retain(), true)
	}
	var rows []int32
	size := 0
	for i, weight := range b.Weights {
		rowSize := rowBytes(b.Rows, i)
		for range weight {
			if len(rows) > 0 && (len(rows) >= pieceRows || size >= pieceBytes) {
				if err := fn(processors.Batch{Rows: TakeRecord(b.Rows, rows)}, false); err != nil {
					return err
				}
				rows, size = rows[:0], 0
			}
			rows = append(rows, int32(i))
			size += rowSize
		}
	}
	return fn(processors.Batch{Rows: TakeRecord(b.Rows, rows)}, true)
}

// rowBytes estimates the size of row i in Arrow's format.
func rowBytes(rec arrow.Record, i int) int {
	const perValue = 8
	size := perValue * int(rec.NumCols())
	for _, column := range rec.Columns() {
		if values, hasLengths := column.(array.BinaryLike); hasLengths {
			size += values.ValueLen(i)
		}
	}
	return size
}

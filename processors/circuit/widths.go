package circuit

import (
	"math"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// A large input passes through the circuit in pieces of a bounded size. An expression may make a row far wider than it is in its relation,
// so the number of rows in a piece also depends on the width that the input's rows last had after the maps that follow the input.
const (
	// unknownWidth is assumed until rows have reached those maps.
	unknownWidth = 2 << 10
	// minPieceRows is the smallest number of rows to which the width can reduce a piece.
	minPieceRows = 128
)

// rowWidth estimates the bytes that a row of an input has after the maps that follow the input.
type rowWidth struct {
	// expected is the width in the last step or piece, and seen is the greatest width since then.
	expected, seen int
}

func (w *rowWidth) updateEstimate() {
	if w.seen > 0 {
		*w = rowWidth{expected: w.seen}
	}
}

// assumeWidths sets the initial estimate for the inputs that are followed by maps.
func (c *Circuit) assumeWidths() {
	for i := range c.nodes {
		if _, ok := c.nodes[i].operator.(*op.Map); ok {
			c.nodes[c.findOrigin(Wire(i))].width.expected = unknownWidth
		}
	}
}

// noteWidth updates the width of an input's rows from the output of a map or filter that follows the input.
func (c *Circuit) noteWidth(w Wire, bytes, rows int) {
	if origin := c.findOrigin(w); origin != w && rows > 0 {
		width := &c.nodes[origin].width
		width.seen = max(width.seen, bytes/rows, 1)
	}
}

// maxPieceRows returns how many rows of an input take Sizes.Piece bytes once the maps have widened them.
func (c *Circuit) maxPieceRows(n *node) int {
	if c.sizes.Piece == 0 || n.width.expected == 0 {
		return math.MaxInt32
	}
	return max(int(c.sizes.Piece)/n.width.expected, minPieceRows)
}

// inPieces returns a Source that yields at most maxPieceRows at a time.
func (c *Circuit) inPieces(n *node, read Source) Source {
	return func(relation delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		return read(relation, columns, func(all processors.Batch) (err error) {
			for from, to := 0, 0; from < all.Len() && err == nil; from = to {
				to = min(from+c.maxPieceRows(n), all.Len())
				piece := all.Slice(from, to)
				err = yield(piece)
				piece.Release()
				n.width.updateEstimate()
			}
			return err
		})
	}
}

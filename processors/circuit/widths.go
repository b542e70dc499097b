package circuit

import (
	"math"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// An expression may make a row far wider than it is in its relation. So the pieces of an input also follow the width that its rows last had
// behind its maps.
const (
	// unknownWidth is assumed until rows have reached those maps.
	unknownWidth = 2 << 10
	// leastWidePiece is the number of rows that are not divided for their width.
	leastWidePiece = 128
)

// rowWidth is what an input knows of the bytes of its rows behind its maps.
type rowWidth struct {
	// expected is the width of the last step or piece, and seen the greatest since.
	expected, seen int
}

func (w *rowWidth) learn() {
	if w.seen > 0 {
		*w = rowWidth{expected: w.seen}
	}
}

// assumeWidths prepares the inputs that have maps.
func (c *Circuit) assumeWidths() {
	for i := range c.nodes {
		if _, ok := c.nodes[i].operator.(*op.Map); ok {
			c.nodes[c.findOrigin(Wire(i))].width.expected = unknownWidth
		}
	}
}

// noteWidth follows the step of a node, given the size of its output.
func (c *Circuit) noteWidth(w Wire, bytes, rows int) {
	if origin := c.findOrigin(w); origin != w && rows > 0 {
		width := &c.nodes[origin].width
		width.seen = max(width.seen, bytes/rows, 1)
	}
}

// mostRows returns how many rows of an input make a piece behind its maps.
func (c *Circuit) mostRows(n *node) int {
	if c.sizes.Piece == 0 || n.width.expected == 0 {
		return math.MaxInt32
	}
	return max(int(c.sizes.Piece)/n.width.expected, leastWidePiece)
}

// inPieces returns a Source that yields at most mostRows at a time.
func (c *Circuit) inPieces(n *node, read Source) Source {
	return func(relation delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		return read(relation, columns, func(all processors.Batch) (err error) {
			for from, to := 0, 0; from < all.Len() && err == nil; from = to {
				to = min(from+c.mostRows(n), all.Len())
				piece := all.Slice(from, to)
				err = yield(piece)
				piece.Release()
				n.width.learn()
			}
			return err
		})
	}
}

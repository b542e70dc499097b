package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// joinLevels is how often a join's sides are partitioned at most. A part that is still too large then has few keys, so more
// levels would not divide it.
const joinLevels = 2

// partitioned is a grace hash join: it divides both sides by their keys' hash, and joins each pair of parts. mem counts the
// rows that right has read ahead.
func (op *joinOp) partitioned(x *execution, left, right cursor, mem *reservation) (cursor, error) {
	file, hasher := x.newFile(), newTable(op.keyTypes)
	divide := func(in cursor, keys []expr.Evaluator) (*partitions, error) {
		parts := x.newPartitions(file, op.level)
		return parts, eachRow(x, opened{in}, func(r row.Row) error {
			key, err := evalRow(x.ectx, keys, r)
			if err != nil {
				return err
			}
			return parts.add(hasher.hash(key), r)
		})
	}
	rights, err := divide(right, op.rightKeys)
	mem.release()
	if err != nil {
		left.close()
		return nil, err
	}
	lefts, err := divide(left, op.leftKeys)
	if err != nil {
		return nil, err
	}
	at := 0
	return &sequenceCursor{release: func() { x.discard(file) }, following: func() (cursor, error) {
		if at == len(lefts.runs) {
			return nil, nil
		}
		part := *op
		part.left, part.right, part.level = &lefts.runs[at], &rights.runs[at], op.level+1
		at++
		return part.open(x)
	}}, nil
}

// blockMatches remembers which left rows have found a right row, over the passes of a join in blocks.
type blockMatches struct {
	found []uint64 // a bit for each left row
	at    int      // the next left row of this pass
	last  bool     // this pass is the last one
}

// note takes whether the next left row found a row in this block, and reports whether it has in any.
func (m *blockMatches) note(found bool) bool {
	word, bit := m.at/64, uint64(1)<<(m.at%64)
	m.at++
	if word == len(m.found) {
		m.found = append(m.found, 0)
	}
	if found {
		m.found[word] |= bit
	}
	return m.found[word]&bit != 0
}

// inBlocks is a block nested loop join, for a right side that hash partitioning cannot make small enough. It loads as many right rows as
// fit in memory, and reads the left side once for each such block.
func (op *joinOp) inBlocks(x *execution, left, right cursor) (cursor, error) {
	lefts, err := spoolOf(x, opened{left})
	if err != nil {
		right.close()
		return nil, err
	}
	matches := &blockMatches{}
	return &sequenceCursor{release: func() { lefts.close(); right.close() }, following: func() (_ cursor, err error) {
		if matches.last {
			return nil, nil
		}
		c := &joinCursor{op: op, x: x, mem: reservation{s: x.shared}, blocks: matches}
		matches.at = 0
		if c.rows, matches.last, err = readWhileRoom(right, &c.mem, op.entryBytes()); err != nil {
			return nil, err
		}
		if c.left, err = lefts.open(x); err != nil {
			return nil, err
		}
		return c, c.build()
	}}, nil
}

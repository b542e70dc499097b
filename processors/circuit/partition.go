package circuit

import (
	"bufio"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// This file has the sizes from which a circuit divides its work. It also replaces an operator whose state has become large by an
// op.Partitioned, which divides that state by key so that several workers can step it.

// Sizes say when a circuit divides its work. They change no row of its result. A zero size means never.
type Sizes struct {
	// Piece is the processors.Batch.Footprint from which an input, or the output of a join, passes through the circuit in pieces.
	Piece limit.Bytes
	// Partition is the size of state from which an operator is partitioned by key. That changes the order of the rows within a step.
	Partition limit.Bytes
	// KeepsOrder preserves the order of the rows: no window function sorts its input, and only operators that wait for a watermark are
	// partitioned. The order of their rows depends on the division into steps anyway.
	KeepsOrder bool
}

// SetSizes sets the sizes for the following steps. With KeepsOrder a window function gets its input unsorted, and may compute a group again
// for each piece, so the pieces are made larger.
func (c *Circuit) SetSizes(s Sizes) {
	c.sizes, c.outputPiece = s, s.Piece
	for i := range c.nodes {
		if sorting, ok := op.SortingOf(c.nodes[i].operator, 0); ok && !sorting.OnlyOnDisk && s.KeepsOrder {
			c.sizes.Piece = regroupFactor * s.Piece
		}
	}
}

// sortsInput reports whether a node, such as a window function, takes a large change sorted by group (op.Sorting). A circuit that keeps the
// order of its rows sorts nothing, because a watermark might pass the rows that wait.
func (c *Circuit) sortsInput(n *node) bool {
	sorting, ok := op.SortingOf(n.operator, 0)
	if sorting.OnlyOnDisk && (!n.usesDisk || n.loop != 0) { // A recursive query orders its changes itself.
		return false
	}
	return ok && !c.sizes.KeepsOrder
}

// partitionLarge divides the state of large operators by key, so that they can step in parallel. It skips an operator if the memory pool
// has no room for the second copy that this needs temporarily.
func (c *Circuit) partitionLarge() error {
	for i := range c.nodes {
		n, pool := &c.nodes[i], c.step.Meter.Pool()
		isLarge := c.sizes.Partition != 0 && n.memory >= c.sizes.Partition
		if !isLarge || n.usesDisk {
			continue
		}
		if pool != nil && pool.Used()+n.memory > pool.Size {
			continue
		}
		if c.sizes.KeepsOrder && !n.defersOutput() {
			continue
		}
		if err := n.partition(); err != nil {
			return err
		}
		c.measure(n)
	}
	return nil
}

// partition partitions the node's operator, if that is possible and has not been done.
func (n *node) partition() error {
	if !op.CanPartition(n.operator) {
		return nil
	}
	p, err := op.NewPartitioned(n.operator)
	if err == nil {
		n.operator = p
	}
	return err
}

// baseOperator returns the node's operator, or the operator that was partitioned.
func (n *node) baseOperator() processors.Operator {
	if p, ok := n.operator.(*op.Partitioned); ok {
		return p.Original()
	}
	return n.operator
}

// defersOutput reports whether the node's operator is an op.Waiting, which holds output back until its Release is called.
func (n *node) defersOutput() bool {
	_, ok := n.baseOperator().(op.Waiting)
	return ok
}

// partitionLikeCheckpoint partitions the node's operator if the checkpoint that comes next is that of a partitioned one.
func (n *node) partitionLikeCheckpoint(r *bufio.Reader) error {
	if start, _ := r.Peek(len(op.PartitionedMagic)); string(start) == op.PartitionedMagic {
		return n.partition()
	}
	return nil
}

// restore reads the state of a stateful node into memory.
func (n *node) restore(r *bufio.Reader) error {
	if err := n.partitionLikeCheckpoint(r); err != nil {
		return err
	}
	return n.saver.Restore(n.operator.(processors.Stateful), r)
}

// Partitioned returns the partitioned operators, whose state a checkpoint can save in the background.
func (c *Circuit) Partitioned() (all []*op.Partitioned) {
	for i := range c.nodes {
		if p, ok := c.nodes[i].operator.(*op.Partitioned); ok {
			all = append(all, p)
		}
	}
	return all
}

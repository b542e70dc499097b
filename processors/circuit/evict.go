package circuit

import (
	"bufio"
	"math"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
)

// A circuit whose state outgrows its memory evicts the state of its large operators to disk. An operator that is attached to the disk reads
// the keys that it needs back into memory during its steps. The circuit's owner calls Evict between steps, and the circuit evicts by itself
// within a step whose memory runs short.

// Disk is where a circuit puts the state that its memory has no room for.
type Disk struct {
	// Open returns the Backing, the same one at each call. It is not called while all state fits.
	Open func() (state.Backing, error)
	// NewTally returns a place on disk for the changes that accumulate within a step. It must be set if Open is.
	NewTally func() Tally
	// Least is the smallest amount of state that is worth an eviction, and Large the size from which the state of one key is read in parts.
	Least, Large limit.Bytes
	// LargeGroup is the size from which an operator computes a group of rows through temporary files instead of in memory. 0 means never.
	LargeGroup limit.Bytes
	// Evicting, if set, is called before an eviction, and the function that it returns is called afterwards.
	Evicting func() (done func())
	// EvictsRestored makes Restore evict each operator or partition once it is read, for a checkpoint that is larger than memory.
	EvictsRestored bool
	// Always evicts all state after every operator's step. It is for tests.
	Always bool
}

// spilling implements op.Spilling.
type spilling struct{ c *Circuit }

func (s spilling) LargeFrom() int                { return int(min(s.c.disk.LargeGroup, math.MaxInt32)) }
func (s spilling) NewTally() Tally               { return s.c.disk.NewTally() }
func (s spilling) EvictOperator(index int) error { return s.c.evict(index) }

// UseDisk lets the circuit move state to disk. evicted says that the circuit was just restored, and that the Backing has the rest of the
// checkpoint's state.
func (c *Circuit) UseDisk(d Disk, evicted bool) error {
	c.disk = d
	return errs.Guard(func() (err error) {
		for i := 0; i < len(c.nodes) && evicted && err == nil; i++ {
			if c.nodes[i].evictor() != nil {
				err = c.attach(i)
			}
		}
		return err
	})
}

func (n *node) evictor() op.Evictor {
	e, _ := n.operator.(op.Evictor)
	return e
}

// attach connects node i to its evicted state, once.
func (c *Circuit) attach(i int) error {
	n := &c.nodes[i]
	if n.usesDisk {
		return nil
	}
	d, err := c.openDisk(i)
	if err != nil {
		return err
	}
	n.evictor().Attach(d)
	n.usesDisk = true
	return nil
}

// openDisk returns the evicted state of a node.
func (c *Circuit) openDisk(i int) (op.Disk, error) {
	backing, err := c.disk.Open()
	if err != nil {
		return op.Disk{}, err
	}
	take := func(bytes int) error {
		c.nodes[i].diskBytesRead += bytes
		return c.step.Meter.Take(bytes)
	}
	return op.NewDisk(state.NewCold(backing, i, int(min(c.disk.Large, math.MaxInt32)), take)), nil
}

// restore reads the state of a stateful node, and evicts it if the Disk asks for that.
func (c *Circuit) restore(i int, r *bufio.Reader) error {
	n := &c.nodes[i]
	if !c.disk.EvictsRestored || n.evictor() == nil {
		return n.restore(r)
	}
	if err := n.partitionLikeCheckpoint(r); err != nil {
		return err
	}
	p, isPartitioned := n.operator.(*op.Partitioned)
	if !isPartitioned {
		if err := n.restore(r); err != nil {
			return err
		}
		return c.evict(i)
	}
	d, err := c.openDisk(i)
	if err != nil {
		return err
	}
	if err := p.RestoreTo(r, &d); err != nil {
		return err
	}
	return c.evict(i)
}

// evictableBytes estimates how much memory evicting a node would free. The state that stayed in memory after the last eviction would only be
// encoded again, so the result is 0 until the node's state has grown by half.
func (c *Circuit) evictableBytes(n *node) limit.Bytes {
	if c.disk.Open == nil || n.evictor() == nil {
		return 0
	}
	isInUse := n.stepping || (n.inherited && c.filling)
	hasGrown := n.memory >= n.memoryAfterEviction+n.memoryAfterEviction/2
	if isInUse || !hasGrown {
		return 0
	}
	return n.memory - n.memoryAfterEviction
}

// Movable is about how much memory Evict frees.
func (c *Circuit) Movable() (sum limit.Bytes) {
	for i := range c.nodes {
		sum += c.evictableBytes(&c.nodes[i])
	}
	return sum
}

// Evictable returns about how much memory Evict frees, or 0 if that is less than Disk.Least and so not worth an eviction.
func (c *Circuit) Evictable() limit.Bytes {
	if sum := c.Movable(); sum >= c.disk.Least {
		return sum
	}
	return 0
}

// MayExceed reports whether a new circuit may continue its backfill although the memory pool is full. It may if the state that it cannot
// evict is small, including other, the bytes that the caller holds for it. The excess is temporary: the rest of its state is evicted once
// that is worthwhile, and the state of the running circuits is evicted when the new circuit joins them.
func (c *Circuit) MayExceed(other limit.Bytes) bool {
	return c.memory+other-c.Movable() < 2*c.disk.Least
}

// Evict moves the state of the circuit's large operators to disk, between steps. An error breaks the circuit.
func (c *Circuit) Evict() error {
	err := errs.Guard(func() error {
		// Small operators stay in memory. Such an operator, for example an aggregate over a large join, is likely to be read again at once.
		small := c.Evictable() / limit.Bytes(4*len(c.nodes)+1)
		for i := range c.nodes {
			if c.evictableBytes(&c.nodes[i]) > small {
				if err := c.evict(i); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		c.broken = err
	}
	return err
}

// evict moves the state of node i to disk.
func (c *Circuit) evict(i int) error {
	if err := c.attach(i); err != nil {
		return err
	}
	if c.disk.Evicting != nil {
		defer c.disk.Evicting()()
	}
	n := &c.nodes[i]
	n.evictor().Evict()
	// Partitions that share the disk cannot run in parallel, so the original operator takes over their state there, and is attached below.
	if p, ok := n.operator.(*op.Partitioned); ok {
		n.operator, n.usesDisk = p.Original(), false
	}
	c.measure(n)
	n.memoryAfterEviction = n.memory
	return c.attach(i)
}

// chargeMemory counts the output of a node's step and the growth of its state. It evicts the state when they do not fit.
func (c *Circuit) chargeMemory(i, output int) error {
	n, meter := &c.nodes[i], c.step.Meter
	taken := meter.Taken()
	err := meter.Take(output + int(max(c.measure(n), 0)))
	switch {
	case (err != nil || c.disk.Always) && c.evictableBytes(n) >= max(c.disk.Least, 1):
		err = c.evict(i)
	case err != nil && c.Evictable() > 0:
		err = c.Evict()
	default:
		return err
	}
	if err != nil {
		return err
	}
	meter.Reset(taken)
	meter.Shrink(c.memory)
	return meter.Take(output)
}

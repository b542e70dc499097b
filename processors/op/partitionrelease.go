package op

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// This file releases what a watermark has made due (see Waiting) from the partitions of a Partitioned. A Release does only a bounded amount
// of work, but closed windows must be emitted in time order. So it first asks each partition how far it can get, and then lets all
// partitions go up to the least of those times.

// timedPartition is the operator of one partition, if that operator waits for a watermark. Partitioned.Release first calls findDue on every
// partition, and then releaseBefore with the earliest time returned, so that closed windows are emitted in time order across all
// partitions.
type timedPartition interface {
	Waiting
	// findDue returns about how many groups or rows a Release would process. If the output must be in time order and more work is due than
	// fits size, until is the time up to which this partition can get. Otherwise until is Never.
	findDue(size int) (count int, until int64)
	// releaseBefore is like Release, but stops at until, the earliest time that findDue has returned for any partition.
	releaseBefore(ctx context.Context, until int64, size int) (out processors.Batch, more bool, err error)
}

// Release implements Waiting.
func (p *Partitioned) Release(ctx context.Context, size int) (_ processors.Batch, more bool, _ error) {
	if len(p.watermarks) == 0 {
		return processors.Batch{}, false, nil
	}
	size = max(size/Partitions, 1)
	due, total, until := p.findDue(size)
	if total == 0 {
		return processors.Batch{}, false, nil
	}
	var left [Partitions]bool
	outs := make([]processors.Batch, Partitions)
	defer releaseAll(outs)
	err := p.workers(ctx, total)(Partitions, func(i int) error {
		if due[i] == 0 {
			return nil
		}
		return p.runOnPartition(ctx, &p.partitions[i], func(ctx context.Context, part *partition) (err error) {
			outs[i], left[i], err = part.operator.(timedPartition).releaseBefore(ctx, until, size)
			return err
		})
	})
	if err != nil {
		return processors.Batch{}, false, err
	}
	out, err := Union{}.Step(ctx, delta.Position{}, outs)
	if c, ok := p.original.(*Closing); ok && out.Len() > 0 {
		defer out.Release()
		out = c.sortByWindow(out)
	}
	return out, until != Never || left != [Partitions]bool{}, err
}

func (p *Partitioned) findDue(size int) (due [Partitions]int, total int, until int64) {
	until = Never
	for i := range p.partitions {
		p.partitions[i].inspect(func(o partitionable) {
			count, own := o.(timedPartition).findDue(size)
			due[i], total, until = count, total+count, min(until, own)
		})
	}
	return due, total, until
}

// anyPartition reports whether a condition holds for a partition of p.
func anyPartition[T partitionable](p *Partitioned, holds func(T) bool) (found bool) {
	for i := 0; i < Partitions && !found; i++ {
		p.partitions[i].inspect(func(o partitionable) { found = holds(o.(T)) })
	}
	return found
}

func (part *partition) inspect(look func(partitionable)) {
	part.Lock()
	defer part.Unlock()
	look(part.operator)
}

func (c *Closing) findDue(size int) (count int, until int64) {
	w := c.Windows[0]
	groups, until, more := w.timers.earliestDue(w.Open(w.Watermark.New), size)
	if !more {
		until = Never
	}
	if w.countFitting(groups, size) < len(groups) { // Not all results fit, so the partition gets only as far as the first group left over.
		if _, later := w.chooseEarliest(groups, size); len(later) > 0 {
			until = min(until, w.timeOf(later[0])+1)
		}
	}
	return len(groups), until
}

// sortByWindow returns the rows of several partitions in the order of their windows.
func (c *Closing) sortByWindow(b processors.Batch) processors.Batch {
	times := make([]int64, b.Len())
	for i := range times {
		times[i] = TimeAt(b.Rows.Column(c.Windows[0].time), i)
	}
	return inTimeOrder(b.Rows, times)
}

func (s *Sessions) findDue(size int) (count int, until int64) {
	groups, _, _ := s.ends.earliestDue(s.minOpenTime(s.spec.Watermark.New), size)
	return len(groups), Never
}

func (s *Sessions) releaseBefore(ctx context.Context, _ int64, size int) (processors.Batch, bool, error) {
	return s.Release(ctx, size)
}

func (j *ExpiringJoin) findDue(int) (count int, until int64) {
	for x, s := range j.eachSide {
		if x.isWorthSweeping(s, x.minLiveTime(x.Watermark.New)) {
			count += s.rows.Len()
		}
	}
	return count, Never
}

func (j *ExpiringJoin) releaseBefore(ctx context.Context, _ int64, size int) (processors.Batch, bool, error) {
	return j.Release(ctx, size)
}

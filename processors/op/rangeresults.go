package op

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// rangeResults computes the output of a Regroup, which runs a function over the rows that a change affects, once before and once after the
// change. Each run of consecutive rows that the function gets is called a range, and the output is the sum of the ranges' new results minus
// their old results. The sum starts in memory. A few rows may have a very large result, as in gap filling. The sum then moves to a
// difference, which can spill to disk, and the ranges are computed one at a time with RegroupSpec.Stream.
type rangeResults struct {
	regroup *Regroup
	// rows and weights hold the sum while it is in memory.
	rows    state.Table
	weights []int64
	// spilled holds the sum once it has outgrown memory, and is nil until then.
	spilled *difference
}

// compute adds the results of some ranges with the weight sign. After a failure of the function it has added none of them.
func (c *rangeResults) compute(ctx context.Context, groups []Groups, sign int64) error {
	if c.spilled != nil {
		return c.stream(ctx, groups, sign)
	}
	r, bounded, meter := c.regroup, ctx, processors.MeterOf(ctx)
	if r.spillThreshold > 0 {
		// The function gives up with errOversized once its result exceeds this size.
		bounded = context.WithValue(ctx, ceilingKey{}, ceilingFactor*r.spillThreshold)
	}
	taken := meter.Taken()
	rec, err := r.spec.F.callInParallel(bounded, groups)
	switch {
	case err == nil:
		c.add(rec, sign)
		rec.Release()
		return nil
	case !errors.Is(err, errOversized):
		return err
	case r.onlyNearbyRows:
		// stepSingleInput may undo a step that computes only the rows near a change, so such a step must not emit output early.
		err = errRangeTooLarge
	default:
		err = c.moveToDisk()
	}
	meter.Reset(taken)
	if err != nil {
		return err
	}
	return c.stream(ctx, groups, sign)
}

func (c *rangeResults) add(rec arrow.Record, sign int64) {
	r := c.regroup
	for from, n := 0, int(rec.NumRows()); from < n; from += chunkRows {
		r.outCodec.Encode(rec.Columns(), from, min(from+chunkRows, n), &r.encoded)
		r.ids = extend(r.ids[:0], r.encoded.Len())
		c.rows.Upsert(&r.encoded, r.ids)
		c.weights = extend(c.weights, c.rows.IDs())
		for _, id := range r.ids {
			c.weights[id] += sign
		}
	}
}

func (c *rangeResults) moveToDisk() error {
	c.spilled = newDifference(c.regroup.faults.Step.Spilling, c.regroup.outCodec)
	for id, weight := range c.weights {
		if err := c.spilled.add(c.rows.Key(uint32(id)), weight); err != nil {
			return err
		}
	}
	c.spilled.endAttempt(nil)
	c.rows, c.weights = state.Table{}, nil
	return nil
}

// stream computes the ranges one at a time, and adds their results to c.spilled. After a failure the sum ignores all of them.
func (c *rangeResults) stream(ctx context.Context, groups []Groups, sign int64) (err error) {
	for i := 0; i < len(groups[0].Ends) && err == nil; i++ {
		one := sliceGroups(groups, i, i+1)
		if one[0].Rows.NumRows() == 0 {
			continue
		}
		var in []iter.Seq[arrow.Record]
		for _, input := range one {
			in = append(in, slices.Values([]arrow.Record{input.Rows}))
		}
		err = c.regroup.spec.Stream(ctx, in, func(rec arrow.Record) error { return c.spilled.addRecord(rec, sign) })
	}
	c.spilled.endAttempt(err)
	return err
}

// batch returns the sum in memory.
func (c *rangeResults) batch() processors.Batch {
	var changed weightedRows
	for id, weight := range c.weights {
		if weight != 0 {
			changed.add(c.rows.Key(uint32(id)), weight)
		}
	}
	return changed.batch(c.regroup.outCodec)
}

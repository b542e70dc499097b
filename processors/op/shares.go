package op

import (
	"context"
	"slices"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// The operators Regroup, Running and Sequence spend most of their time in a function that the query supplies, such as a window function,
// which treats each group independently. To run it in parallel, they divide the groups of one call into shares for the workers, and
// concatenate the results in order. So their state need not be partitioned, and the output is that of a single call.

// workerShare is the groups [from, to) of one call of the function, which one worker computes.
type workerShare struct{ from, to int }

// divideCall returns shares with about equal numbers of rows, given where each group ends. mayBegin, unless it is nil, says whether a group
// may be the first of a share.
func divideCall(ctx context.Context, ends []int, mayBegin func(group int) bool) (shares []workerShare) {
	const maxShares = 8
	from, taken := 0, 0
	if len(ends) > 1 && processors.HasWorkers(ctx, ends[len(ends)-1]) {
		least := ends[len(ends)-1]/maxShares + 1
		for to := 1; to < len(ends); to++ {
			if ends[to-1]-taken >= least && (mayBegin == nil || mayBegin(to)) {
				shares = append(shares, workerShare{from, to})
				from, taken = to, ends[to-1]
			}
		}
	}
	return append(shares, workerShare{from, len(ends)})
}

// computeShares calls compute for each share in parallel, and returns all results as one record. The size of rows decides whether workers
// are used.
func computeShares(ctx context.Context, rows arrow.Record, shares int, compute func(ctx context.Context, i int) (arrow.Record, error)) (arrow.Record, error) {
	var meter sync.Mutex
	results := make([]processors.Batch, shares)
	defer releaseAll(results)
	err := processors.WorkersOf(ctx, int(rows.NumRows()))(shares, func(i int) (err error) {
		results[i].Rows, err = compute(processors.WithSharedMeter(ctx, &meter), i)
		return err
	})
	if err != nil {
		return nil, err
	}
	all, err := Union{}.Step(ctx, delta.Position{}, results)
	if err == nil && all.Rows == nil {
		all = results[0].Retain()
	}
	return all.Rows, err
}

// callInParallel divides the groups among workers, and calls f for each worker's groups.
func (f GroupFunc) callInParallel(ctx context.Context, in []Groups) (arrow.Record, error) {
	shares := divideCall(ctx, in[0].Ends, nil)
	if len(shares) == 1 {
		return f(ctx, in)
	}
	return computeShares(ctx, in[0].Rows, len(shares), func(ctx context.Context, i int) (arrow.Record, error) {
		return f(ctx, sliceGroups(in, shares[i].from, shares[i].to))
	})
}

// callInParallel divides the partitions among workers, and calls m for each worker's partitions.
func (m Machine) callInParallel(ctx context.Context, rows Groups, turns []Turn, watermark int64) (arrow.Record, []int64, error) {
	shares := divideCall(ctx, rows.Ends, nil)
	if len(shares) == 1 {
		return m(ctx, rows, turns, watermark)
	}
	times := make([][]int64, len(shares))
	all, err := computeShares(ctx, rows.Rows, len(shares), func(ctx context.Context, i int) (out arrow.Record, err error) {
		s := shares[i]
		out, times[i], err = m(ctx, sliceGroups([]Groups{rows}, s.from, s.to)[0], turns[s.from:s.to], watermark)
		return out, err
	})
	return all, slices.Concat(times...), err
}

// callInParallel divides the blocks of rows among workers, and calls f for each worker's blocks. A block that needs the state after the previous
// block goes to the same worker.
func (f RunningFunc) callInParallel(ctx context.Context, runs *Runs) (arrow.Record, []RowFault, error) {
	var blocks Groups
	for _, b := range runs.Blocks {
		blocks.Ends = append(blocks.Ends, b.End)
	}
	shares := divideCall(ctx, blocks.Ends, func(i int) bool { return !runs.Blocks[i].Continues })
	if len(shares) == 1 {
		return f(ctx, runs)
	}
	faults := make([][]RowFault, len(shares))
	all, err := computeShares(ctx, runs.Rows, len(shares), func(ctx context.Context, i int) (out arrow.Record, err error) {
		s := shares[i]
		out, faults[i], err = f(ctx, &Runs{Rows: runs.Rows, Peers: runs.Peers, Start: blocks.start(s.from), Blocks: runs.Blocks[s.from:s.to]})
		return out, err
	})
	return all, slices.Concat(faults...), err
}

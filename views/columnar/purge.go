package columnar

import (
	"cmp"
	"context"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"

	"github.com/miracledb/miracledb/internal/vfs"
)

// Deleted and erased rows are only marked dead, so their bytes stay in the Parquet segments. Purge removes the bytes: it has flushes
// rewrite those segments, and waits until no snapshot keeps the old files.

// liveRuns returns runs (the ranges of rows that each came with one append) without their dead rows. It splits a run at each dead row, so
// that each live row keeps its index within its append.
func liveRuns(runs []run, dead *roaring.Bitmap) (living []run) {
	if dead == nil {
		return runs
	}
	it := dead.Iterator()
	for _, r := range runs {
		for from, end := r.first, r.first+r.rows; from < end; {
			to := end
			if it.HasNext() && it.PeekNext() < end {
				to = it.Next()
			}
			// The fields of a run are its Position, the index of its first row within the append, its first row and its number of rows.
			if part := (run{r.at, r.skip, from, to - from}); part.rows > 0 {
				// Rows that an earlier release stored without a Position have no index to keep.
				if !r.at.IsZero() {
					part.skip += int64(from - r.first)
				}
				living = append(living, part)
			}
			from = to + 1
		}
	}
	return living
}

// Purge implements views.Store. It removes the bytes of deleted rows from the disk. To do so it flushes until all segments with dead rows are
// rewritten, and then waits until no snapshot keeps the old files. It leaves those segments of append-only views that still have live rows.
func (s *Store) Purge(ctx context.Context) error {
	err := s.Flush()
	s.eachSegment(func(r *relation, g *segmentState) {
		// A segment of an append-only view is purged only if all its rows are dead, which is what an erasure leaves, because it removes all
		// rows of the view at once. Any other dead rows of the view have merely expired, and rewriting their segment would change the order
		// of the rows.
		g.purging = g.dead.count() > 0 && (r.derived == nil || g.dead.count() == g.rows)
	})
	// A flush limits the size of its new segment, so several flushes may be needed. A damaged segment is never rewritten, so it is an error.
	for left := true; left && err == nil; {
		left, err = false, cmp.Or(s.Flush(), ctx.Err())
		s.eachSegment(func(_ *relation, g *segmentState) {
			left = left || g.purging
			if g.purging && g.damage.Load() != nil {
				err = *g.damage.Load()
			}
		})
	}
	if err != nil {
		return err
	}
	replaced, err := s.replacedFiles()
	if err != nil {
		return err
	}
	return vfs.AwaitRemoval(ctx, s.fs, replaced)
}

func (s *Store) eachSegment(fn func(*relation, *segmentState)) {
	s.apply.Lock()
	defer s.apply.Unlock()
	for _, r := range s.apply.relations {
		for _, g := range r.segments {
			fn(r, g)
		}
	}
}

// replacedFiles returns the paths of the segment files and tail files that no relation has any more. They remain only because open snapshots
// use them.
func (s *Store) replacedFiles() ([]string, error) {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	s.apply.Lock()
	defer s.apply.Unlock()
	used := map[string]bool{}
	for _, r := range s.apply.relations {
		for _, g := range r.segments {
			used[g.path] = true
		}
		for _, t := range r.tails() {
			used[t.file.path] = true
		}
	}
	segments, err1 := vfs.Matching(s.fs, s.dir, "*.parquet")
	tails, err2 := vfs.Matching(s.fs, s.opts.TailDir, "*.tail")
	return slices.DeleteFunc(append(segments, tails...), func(path string) bool { return used[path] }), cmp.Or(err1, err2)
}

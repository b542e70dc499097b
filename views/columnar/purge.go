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

// liveRuns divides runs (the ranges of rows that came with one append) at their dead rows, so that each living row keeps its Origin.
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
			if part := (run{r.at, r.skip, from, to - from}); part.rows > 0 {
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

// Purge implements views.Store. It rewrites the segments that have dead rows, one segment of each relation at a time.
func (s *Store) Purge(ctx context.Context) error {
	err := s.Flush()
	s.eachSegment(func(r *relation, g *segmentState) {
		// An erasure removes all rows of an append-only view at once. Its other dead rows have expired, and rewriting their segment would
		// change the order of the rows.
		g.purging = g.dead.count() > 0 && (r.derived == nil || g.dead.count() == g.rows)
	})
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

// replacedFiles lists the files with rows that only snapshots still use.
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

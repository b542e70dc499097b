package columnar

import (
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file reads the rows of a relation without keys, such as a stream, in the order of their appends, or only those of some appends. Each
// Parquet segment, and each tail of unflushed rows, lists its runs, which are the ranges of its rows that came with one append. A flush may
// put older rows behind newer ones, so visit merges the runs of all of them.

// Origin identifies a row of a relation without keys. At is the Position of the append that brought the row, and Index is the row's index
// among that append's rows. In an append-only view, Index is instead the row's number among all rows of the view.
type Origin struct {
	At    delta.Position
	Index int64
}

// Visitor is called for each visited row, which is row i of rec. The record has the relation's current Schema.
type Visitor func(o Origin, rec arrow.Record, i int) error

// Appended visits the rows that the appends in (after, through] brought to a relation without keys, in the order in which they were appended.
// Errors: NotFound if some of those rows have expired or were stored without their Position (History.Unplaced); the errors of Read; and what
// fn returns.
func (r *Relation) Appended(ctx context.Context, after, through delta.Position, fn Visitor) error {
	if floor := maxPosition(r.History.Expired, r.History.Unplaced); after.Less(floor) && after.Less(through) {
		return errs.New(errs.NotFound, "history thinned: the rows appended after position %v are no longer kept, only those after %v", after, floor)
	}
	return r.VisitLive(ctx, after, through, fn)
}

// VisitLive is like Appended, but skips the rows that have expired or have no Position instead of failing because of them.
func (r *Relation) VisitLive(ctx context.Context, after, through delta.Position, fn Visitor) error {
	if !after.Less(through) {
		return nil
	}
	// The lower bound of visit is inclusive, and the bound after is not.
	after.Sequence++
	return r.visit(ctx, after, through, 0, fn)
}

// RowsAt visits the rows that a relation without keys had at a Position and still has, in the order in which they were appended. Rows that an
// earlier release stored without their Position come first. Errors: NotFound if some of those rows may be later than at (History.Unplaced);
// the errors of Read; and what fn returns.
func (r *Relation) RowsAt(ctx context.Context, at delta.Position, fn Visitor) error {
	if at.Less(r.History.Unplaced) {
		return errs.New(errs.NotFound, "history thinned: the rows at position %v are not known, only those from %v on", at, r.History.Unplaced)
	}
	return r.visit(ctx, delta.Position{}, at, 0, fn)
}

// VisitFrom visits the live rows of a relation without keys in the order in which they were appended. It leaves out the first skip rows, and
// does not decode them.
func (r *Relation) VisitFrom(ctx context.Context, skip int64, fn Visitor) error {
	return r.visit(ctx, delta.Position{}, endOfLog, skip, fn)
}

// VisitThrough is like VisitFrom, but omits the rows that were appended after the Position through. Rows that an earlier release stored
// without their Position are always included.
func (r *Relation) VisitThrough(ctx context.Context, through delta.Position, skip int64, fn Visitor) error {
	return r.visit(ctx, delta.Position{}, through, skip, fn)
}

// tailRows is a snapshot's view of one tail, which holds unflushed rows in memory. The rows in the finished batches (sealed) precede the
// newest rows (open).
type tailRows struct {
	sealed, open []arrow.Record
	runs         []run
	dead         *roaring.Bitmap
}

// cursor reads one Parquet segment, or one tail of unflushed rows, a run at a time. A run is a range of rows that came with one append.
type cursor struct {
	lowest delta.Position
	runs   []run // the remaining runs, in the order of their Origins
	dead   *roaring.Bitmap

	tail    *tailRows // either tail or segment is set
	segment *segment
	file    *segmentReader

	// stored is the record batch or Parquet row group that is being read. padded is the current slice of stored, extended by the default
	// values of the columns that were added after the rows were stored.
	stored, padded numberedRows
	padder         *padder
}

// numberedRows is a record with consecutive rows of a tail or segment. first is the number that the record's first row has there.
type numberedRows struct {
	rec   arrow.Record
	first int64
}

func (n numberedRows) has(row int64) bool {
	return n.rec != nil && n.first <= row && row < n.first+n.rec.NumRows()
}

// visit calls fn for the live rows of the appends in [from, through], in the order of the appends, except for the first skip rows. It does a
// k-way merge of all segments and tails, because a flush that combines segments can put older rows behind newer ones.
func (r *Relation) visit(ctx context.Context, from, through delta.Position, skip int64, fn Visitor) error {
	if r.failure != nil {
		return r.failure
	}
	waiting := newCursors(r, from, through)
	var open []*cursor
	defer func() {
		for _, c := range open {
			c.close()
		}
	}()
	order := func(a, b run) int { return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.skip, b.skip)) }
	// unplaced counts the rows that an earlier release stored without a Position. They get their Origin.Index in the order of their visit.
	var unplaced int64
	for len(waiting)+len(open) > 0 {
		var c *cursor
		if len(open) > 0 {
			c = slices.MinFunc(open, func(a, b *cursor) int { return order(a.runs[0], b.runs[0]) })
		}
		// A segment or tail joins the merge only when the merge reaches its lowest Position, so that few are open at a time.
		if len(waiting) > 0 && (c == nil || !c.runs[0].at.Less(waiting[0].lowest)) {
			c, waiting = waiting[0], waiting[1:]
			if c.segment != nil {
				runs, err := r.store.readAppends(c.segment)
				if err != nil {
					return err
				}
				c.runs = slices.DeleteFunc(runs, func(r run) bool { return r.at.Less(from) || through.Less(r.at) })
				slices.SortStableFunc(c.runs, order)
			}
			if len(c.runs) > 0 {
				open = append(open, c)
			}
			continue
		}
		next := c.runs[0]
		if next.at.IsZero() {
			next.skip, unplaced = unplaced, unplaced+int64(next.rows)
		}
		if err := c.visit(ctx, r, next, &skip, fn); err != nil {
			return err
		}
		if c.runs = c.runs[1:]; len(c.runs) == 0 {
			c.close()
			open = slices.DeleteFunc(open, func(o *cursor) bool { return o == c })
		}
	}
	return nil
}

// newCursors returns a cursor for each segment and tail that may have rows of the appends in [from, through], sorted by lowest Position. It
// is not a method, because that would make Parquet's generic types reachable from Relation, and every importer of this package would compile
// them again.
func newCursors(r *Relation, from, through delta.Position) (list []*cursor) {
	p := newPadder(&r.store.opts, r.Schema)
	for _, g := range r.Segments {
		// A segment from an earlier release has no list of runs. All its rows count as having the zero Position.
		file := cmp.Or(g.segment.appends, &appendsFile{})
		if !file.Last.Less(from) && !through.Less(file.First) {
			list = append(list, &cursor{lowest: file.First, segment: g.segment, dead: g.Deleted, padder: p})
		}
	}
	for i := range r.tailRows {
		t := &r.tailRows[i]
		// A tail's runs are in the order of their Positions, so two binary searches find those in [from, through].
		runs := t.runs[sort.Search(len(t.runs), func(i int) bool { return !t.runs[i].at.Less(from) }):]
		if runs = runs[:sort.Search(len(runs), func(i int) bool { return through.Less(runs[i].at) })]; len(runs) > 0 {
			list = append(list, &cursor{lowest: runs[0].at, runs: runs, tail: t, dead: t.dead, padder: p})
		}
	}
	slices.SortStableFunc(list, func(a, b *cursor) int { return a.lowest.Compare(b.lowest) })
	return list
}

// visit calls fn for the live rows of one run, which is a range of rows from one append. It first skips up to *skip live rows, and subtracts
// their number from *skip.
func (c *cursor) visit(ctx context.Context, r *Relation, of run, skip *int64, fn Visitor) error {
	if c.dead == nil && *skip >= int64(of.rows) {
		*skip -= int64(of.rows)
		return nil
	}
	for i := range of.rows {
		row := int64(of.first + i)
		if c.dead != nil && c.dead.Contains(uint32(row)) {
			continue
		}
		if *skip > 0 {
			*skip--
			continue
		}
		if !c.padded.has(row) {
			if err := r.checkCanceled(ctx); err != nil {
				return err
			}
			if err := c.seek(r, row); err != nil {
				return err
			}
		}
		if err := fn(Origin{of.at, of.skip + int64(i)}, c.padded.rec, int(row-c.padded.first)); err != nil {
			return err
		}
	}
	return nil
}

// seek sets c.padded to a record that contains the given row and has all current columns of the relation.
func (c *cursor) seek(r *Relation, row int64) error {
	if !c.stored.has(row) {
		if err := c.read(r, row); err != nil {
			return err
		}
	}
	piece, from, err := c.padder.padPiece(unpaddedOf(c.stored.rec), row-c.stored.first)
	c.padded = numberedRows{piece, c.stored.first + from}
	return err
}

// read sets c.stored to the record batch or Parquet row group that contains the given row.
func (c *cursor) read(r *Relation, row int64) (err error) {
	c.stored, c.padded = numberedRows{}, numberedRows{}
	if c.tail != nil {
		for _, records := range [][]arrow.Record{c.tail.sealed, c.tail.open} {
			for _, rec := range records {
				if row < c.stored.first+rec.NumRows() {
					c.stored.rec = rec
					return nil
				}
				c.stored.first += rec.NumRows()
			}
		}
		return errs.New(errs.Internal, "columnar: a tail of relation %d has no row %d", r.ID, row)
	}
	g := c.segment
	if c.file == nil {
		if err := r.store.verify(g); err != nil {
			return err
		}
		if c.file, err = openSegment(r.store.fs, g.path, g.data.Bytes, g.schema); err != nil {
			return err
		}
	}
	for _, group := range c.file.pq.RowGroups() {
		if row < c.stored.first+group.NumRows() {
			c.stored.rec, err = c.file.readGroup(group, columnIndexes(g.schema))
			return err
		}
		c.stored.first += group.NumRows()
	}
	return errs.New(errs.Corrupt, "columnar: %s has no row %d", g.path, row)
}

func (c *cursor) close() {
	if c.file != nil {
		_ = c.file.close() // The file was only read, so a failure to close it loses nothing.
	}
	*c = cursor{}
}

package columnar

import (
	"context"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/internal/workers"
)

// A Rewrite computes other rows from those of a stream, into segments that no manifest names, while the stream is read and written as before.
// Replace then swaps them in. Each row keeps its Origin and its time of arrival, so readers of changes keep their place, and the rows expire
// as they would have.

// Conversion computes the rows of a Rewrite.
type Conversion struct {
	// From is the schema of the rows that Convert takes, and To that of its results. With a nil To, nothing is written.
	From, To *arrow.Schema
	// Convert returns a row for each row of rec, and the indexes of those to leave out. If it is nil, all rows are left out.
	Convert func(ctx context.Context, rec arrow.Record) (_ arrow.Record, removed *roaring.Bitmap, _ error)
}

// Rewrite has the converted rows of one stream. One goroutine uses it at a time.
type Rewrite struct {
	Conversion
	store *Store
	id    delta.RelationID
	token uint64
	// base, unless it is nil, has the rows to convert in the place of the stream.
	base *Rewrite
	// The rows of the appends up to through are converted, once hasBegun is set. taken is their number in the stream.
	through  delta.Position
	hasBegun bool
	taken    int64
	segments []*segmentState
	rows     int64
}

// convertRows bounds the rows of one call of Conversion.Convert.
const convertRows = 4096

// NewRewrite begins to rewrite a stream, or the result of an earlier Rewrite of it if base is not nil. The caller must call Release.
func (s *Store) NewRewrite(id delta.RelationID, base *Rewrite, c Conversion) *Rewrite {
	return &Rewrite{Conversion: c, store: s, id: id, base: base}
}

// NewRewrite is Store.NewRewrite of the snapshot's store.
func (s *Snapshot) NewRewrite(id delta.RelationID, base *Rewrite, c Conversion) *Rewrite {
	return s.store.NewRewrite(id, base, c)
}

// rewriteInput is a segment or tail as it was when a CatchUp began.
type rewriteInput struct {
	portion
	dead     *roaring.Bitmap
	arrivals arrivals
	runs     []run // of a tail
}

// CatchUp converts the rows of the appends up to a Position that earlier calls have not converted, and returns their number. The store must
// have those appends, and none of the rows may expire or be erased until Replace. A Rewrite with a base goes no further than that base has
// come. After an error, the Rewrite can only be released.
func (w *Rewrite) CatchUp(ctx context.Context, through delta.Position) (rows int64, err error) {
	defer workers.BeginRare()()
	if w.base != nil && w.base.through.Less(through) {
		through = w.base.through
	}
	inputs := w.holdInputs()
	defer func() {
		for _, in := range inputs {
			in.files.release()
		}
	}()
	for i := range inputs {
		n, err := w.convertInput(ctx, &inputs[i], through)
		if err != nil {
			return 0, err
		}
		rows += n
	}
	w.through, w.hasBegun, w.taken = through, true, w.taken+rows
	if w.base != nil {
		w.taken = w.base.taken
	}
	if len(w.segments) == 0 {
		return rows, nil
	}
	return rows, vfs.SyncDir(w.store.fs, w.store.dir)
}

// holdInputs returns the segments and tails to convert, with a reference to the files of each.
func (w *Rewrite) holdInputs() (inputs []rewriteInput) {
	s := w.store
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[w.id]
	if w.base != nil {
		r = &relation{segments: w.base.segments}
	}
	if r == nil {
		return nil
	}
	for _, g := range r.segments {
		inputs = append(inputs, rewriteInput{portion: portion{files: &g.refCount, segment: g.segment}, dead: g.dead.share(), arrivals: g.arrivals})
	}
	for _, t := range r.tails() {
		inputs = append(inputs, rewriteInput{portion: portion{files: &t.refCount, records: slices.Concat(t.sealed, t.open)}, dead: t.dead.share(),
			arrivals: slices.Clone(t.arrivals), runs: t.runs})
	}
	for _, in := range inputs {
		in.files.retain()
	}
	return inputs
}

// convertInput writes one segment from the live rows of an input that are due, and returns their number.
func (w *Rewrite) convertInput(ctx context.Context, in *rewriteInput, through delta.Position) (rows int64, err error) {
	isDone := func(at delta.Position) bool { return w.hasBegun && !w.through.Less(at) }
	if g := in.segment; g != nil {
		if g.appends != nil && isDone(g.appends.Last) {
			return 0, nil
		}
		if in.runs, err = w.store.readAppends(g); err != nil {
			return 0, err
		}
	}
	skipped := roaring.New()
	if in.dead != nil {
		skipped.AddMany(in.dead.ToArray()) // Or would modify the shared bitmap.
	}
	for _, r := range in.runs {
		if isDone(r.at) || through.Less(r.at) {
			skipped.AddRange(uint64(r.first), uint64(r.first)+uint64(r.rows))
		}
	}
	// The runs are numbered again without the skipped rows, as the rows reach Convert.
	runs := slices.Clone(liveRuns(in.runs, skipped))
	for i := range runs {
		runs[i].first = uint32(rows)
		rows += int64(runs[i].rows)
	}
	if rows == 0 || w.Convert == nil {
		return rows, nil
	}
	out := &rewriteOutput{Rewrite: w, removed: roaring.New()}
	err = errs.Guard(func() error { return w.readInput(ctx, in, skipped, out) })
	return rows, out.finish(runs, err)
}

// readInput passes the rows of an input to out, except the skipped ones, in pieces whose rows expire together.
func (w *Rewrite) readInput(ctx context.Context, in *rewriteInput, skipped *roaring.Bitmap, out *rewriteOutput) error {
	padder, left := newPadder(&w.store.opts, w.From), in.arrivals
	take := func(first int64, rec arrow.Record) error {
		for from, end := first, first+rec.NumRows(); from < end; {
			for len(left) > 0 && left[0].End <= from {
				left = left[1:]
			}
			to, arrived := min(end, from+convertRows), (*arrival)(nil)
			if len(left) > 0 {
				to, arrived = min(to, left[0].End), &left[0]
			}
			piece, err := dropDeadRows(rec.NewSlice(from-first, to-first), from, skipped)
			if err == nil {
				err = padder.pad(unpaddedOf(piece), func(rec arrow.Record) error { return out.add(ctx, rec, arrived) })
			}
			if err != nil {
				return err
			}
			from = to
		}
		return nil
	}
	if in.segment != nil {
		return w.store.readSegment(in.segment, columnIndexes(in.segment.schema), take)
	}
	first := int64(0)
	for _, rec := range in.records {
		if err := take(first, rec); err != nil {
			return err
		}
		first += rec.NumRows()
	}
	return nil
}

// rewriteOutput is the segment that a Rewrite is writing. segment is nil until the first row that stays.
type rewriteOutput struct {
	*Rewrite
	segment *segmentState
	file    *checksumWriter
	writer  *segmentWriter
	// seen counts the converted rows, and removed has the numbers of those that were left out.
	seen    uint32
	removed *roaring.Bitmap
}

// add converts and writes some rows. arrived is nil for rows whose time of arrival an earlier release has not recorded.
func (o *rewriteOutput) add(ctx context.Context, rec arrow.Record, arrived *arrival) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	rec, removed, err := o.Convert(ctx, rec)
	if err != nil || o.To == nil {
		return err
	}
	if removed != nil {
		o.removed.Or(roaring.AddOffset(removed, o.seen))
	}
	o.seen += uint32(rec.NumRows())
	if rec, err = dropDeadRows(rec, 0, removed); err != nil || rec.NumRows() == 0 {
		return err
	}
	if o.segment == nil {
		if err := o.create(); err != nil {
			return err
		}
	}
	g := o.segment
	g.rows += rec.NumRows()
	if arrived != nil {
		g.arrivals = g.arrivals.add(arrival{g.rows, arrived.First, arrived.Last, arrived.Through, newestOf(rec)})
	}
	return o.writer.write(rec)
}

func (o *rewriteOutput) create() (err error) {
	s := o.store
	// The rows may be older than a NOT NULL of To, and the file's schema is fixed before they are seen.
	fields, metadata := o.To.Fields(), o.To.Metadata()
	for i := range fields {
		fields[i].Nullable = true
	}
	s.apply.Lock()
	g := s.newSegment(o.id, s.newFileNumber(), arrow.NewSchema(fields, &metadata), 0)
	s.apply.Unlock()
	g.obsolete.Store(true) // Only Replace keeps the files.
	if o.file, err = createChecksumWriter(s.fs, g.path); err != nil {
		g.release()
		return fileError("create", g.path, err)
	}
	o.segment, o.writer = &segmentState{segment: g}, newSegmentWriter(o.file, g.schema)
	o.writer.maxGroupBytes = int64(s.opts.RelationTail)
	o.writer.cores-- // as for a flush that no tick waits for
	return nil
}

// finish completes the segment from the runs of the converted rows, and adds it to the Rewrite. failure is the error of converting them.
func (o *rewriteOutput) finish(runs []run, failure error) (err error) {
	g := o.segment
	if g == nil {
		return failure
	}
	o.segments, o.rows = append(o.segments, g), o.rows+g.rows
	if failure != nil {
		_, _ = o.file.finish() // Release removes the file.
		return failure
	}
	if g.data, err = finishFile(o.file, o.writer.close()); err != nil {
		return fileError("write", g.path, err)
	}
	g.verified.Store(true)
	return o.store.writeAppends(g.segment, liveRuns(runs, o.removed))
}

// Rows returns the converted rows, which are valid until the Rewrite is released.
func (w *Rewrite) Rows() *Relation {
	rows, release := w.HoldRows()
	release() // The Rewrite's own references keep the files.
	return rows
}

// HoldRows returns the rows that are converted so far, which are valid until release is called.
func (w *Rewrite) HoldRows() (_ *Relation, release func()) {
	s := w.store
	s.apply.Lock()
	defer s.apply.Unlock()
	rows := s.snapshotRelation(&relation{id: w.id, schema: w.To, segments: w.segments, live: w.rows})
	return rows, rows.release
}

// Offer lets Store.TakeRewrite find the finished Rewrite by a token. The caller must not use it any more, except for Release.
func (w *Rewrite) Offer(token uint64) {
	s := w.store
	s.apply.Lock()
	defer s.apply.Unlock()
	w.token, s.apply.rewrites[token] = token, w
}

// TakeRewrite returns the Rewrite that was offered under a token, or nil if there is none or the stream has got other rows since. The caller
// must call Release.
func (s *Store) TakeRewrite(token uint64) *Rewrite {
	s.apply.Lock()
	defer s.apply.Unlock()
	offered := s.apply.rewrites[token]
	if offered == nil {
		return nil
	}
	if r := s.apply.relations[offered.id]; r != nil && r.live != offered.taken {
		return nil
	}
	taken := *offered
	taken.token, offered.segments = 0, nil
	delete(s.apply.rewrites, token)
	return &taken
}

// Release removes the files, unless the store has taken them. w may be nil.
func (w *Rewrite) Release() {
	if w == nil {
		return
	}
	s := w.store
	s.apply.Lock()
	segments := w.segments
	w.segments = nil
	delete(s.apply.rewrites, w.token)
	s.apply.Unlock()
	for _, g := range segments {
		g.release()
	}
}

// IsRewritten reports whether a stream already has the rows that Replace would give it in the tick that ends at pos, as in a replay.
func (s *Store) IsRewritten(id delta.RelationID, pos delta.Position) bool {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	return !s.savedPosition(id).Less(pos) || r != nil && !r.history.Rewritten.Less(pos)
}

// Replace gives a stream the rows of a Rewrite, as the first part of the tick that ends at pos (see ApplyPart). changed are the columns whose
// values that Rewrite or its bases may have changed.
func (s *Store) Replace(pos delta.Position, w *Rewrite, changed []int) {
	s.flushing.Lock() // A concurrent flush would install a segment of the former rows.
	defer s.flushing.Unlock()
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	r := a.relations[w.id]
	if r == nil {
		return
	}
	for _, g := range r.segments {
		r.replaced = append(r.replaced, &g.refCount)
	}
	for _, t := range r.tails() {
		t.release()
	}
	for _, g := range w.segments {
		g.obsolete.Store(false)
	}
	r.schema, r.segments, r.frozen, r.tail, r.live, r.dirty = w.To, w.segments, nil, nil, w.rows, true
	r.history.rewrite(pos, w.To, changed)
	w.segments = nil
	a.sourceChanges++
	s.noteChange(r)
}

// rewrite notes that the columns changed have got other values, which are unknown for the expired rows.
func (h *History) rewrite(pos delta.Position, schema *arrow.Schema, changed []int) {
	h.Rewritten = pos
	if h.Newest == nil {
		return
	}
	h.Newest = h.Newest.mergedWith(nil)
	for _, column := range changed {
		delete(h.Newest, column)
		id := schema.Field(column).Type.ID()
		h.Untimed = h.Untimed || id == arrow.TIMESTAMP || id == arrow.DATE32
	}
}

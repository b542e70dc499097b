package columnar

import (
	"cmp"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A flush turns the tails of relations, which have their newest rows in memory, into Parquet segments, in four steps:
//  1. freeze, under Store.apply, freezes the tails, and chooses the old segments to merge into each relation's new segment.
//  2. write writes the new files, without that lock. Meanwhile Apply fills new tails, and may mark more rows dead.
//  3. commit replaces the manifest, which makes the flush durable.
//  4. install, under Store.apply, swaps in the new segments, and marks the rows in them that have died since the freeze.
//
// If a step fails before the manifest can have been replaced, abandon keeps the frozen tails for the next flush.

// flushInput is an input of the segment that a flush writes: either an older segment, or a tail of unflushed rows that takes no more rows.
// The flush copies the input's rows that were live when the flush began.
type flushInput struct {
	segment *segmentState // either segment or tail is set
	tail    *tail
	rows    int64
	dead    *roaring.Bitmap // the dead rows when the flush began, or nil
	base    int64           // the number that the input's first live row gets in the new segment

	arrivals arrivals // the arrival times of the rows, as they were when the flush began
}

func (c *flushInput) liveRows() int64 {
	if c.dead == nil {
		return c.rows
	}
	return c.rows - int64(c.dead.GetCardinality())
}

// newRowNumber returns the number in the new segment of a row that was live when the flush began.
func (c *flushInput) newRowNumber(row uint32) uint32 {
	if c.dead == nil {
		return uint32(c.base) + row
	}
	return uint32(c.base) + row - uint32(c.dead.Rank(row)) // Rank counts the dead rows before this row, which the new segment omits.
}

// flushJob is the flush of one relation: the inputs that its first step (freeze) chose, and the files written from them.
type flushJob struct {
	r      *relation
	schema *arrow.Schema
	// isLowPriority is set for a periodic or explicit flush, as opposed to one that frees memory for which a tick may be waiting.
	isLowPriority bool
	sources       []flushInput
	kept          []*segmentState  // the segments that are not merged into the new segment
	vectors       []deletionVector // the dead rows of the segments in kept, as they were when the flush began
	// arrivals has the arrival times of the rows of each segment in kept, as they were when the flush began. One more element follows for the
	// new segment.
	arrivals []arrivals

	segment *segment // the new segment, or nil if all rows of sources are dead
	entry   manifestRelation
	deleted *manifestFile
}

// flush makes relations durable. If the parameter all is true, it writes every changed relation. Otherwise it writes only the relations whose
// unflushed rows exceed their memory budget. Readers and Apply continue meanwhile, except during the short steps freeze and install.
func (s *Store) flush(all bool) error {
	s.flushing.Lock()
	defer s.flushing.Unlock()
	jobs, m, old, err := s.freeze(all)
	if err != nil || m == nil {
		return err
	}
	if err = s.write(jobs); err == nil {
		err = s.flushSource() // Append-only views are copied from another store, and no crash may leave a copy ahead of that store.
	}
	if err == nil {
		var tried bool
		if tried, err = s.commit(jobs, m); err != nil && (tried || !errs.Is(err, errs.Unavailable)) {
			// Only a temporary failure before the rename can be retried. After the rename it is unknown which manifest is on disk.
			err = errs.New(errs.Unavailable, "columnar: the manifest in %s: %w", s.opts.Dir, err)
			s.apply.Lock()
			s.apply.failed = err
			s.apply.Unlock()
			return err
		}
	}
	if err == nil {
		s.install(jobs, m, old)
	} else {
		s.abandon(jobs, old)
	}
	s.apply.Lock()
	s.apply.flushErr = err
	s.apply.Unlock()
	return err
}

// Flush makes everything applied so far durable.
func (s *Store) Flush() error {
	s.flushTicker.Reset(s.opts.FlushEvery)
	return s.flush(allChanged)
}

// freeze is the first step of a flush. It closes the tails (the unflushed rows) of the relations to flush to new rows, and returns a job for
// each of those relations. m is the next manifest, which still lacks the entries of the jobs, or nil if there is nothing to do. old has the
// files that the next manifest no longer names.
func (s *Store) freeze(all bool) (jobs []*flushJob, m *manifest, old []*refCount, err error) {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	if a.failed != nil {
		return nil, nil, nil, a.failed
	}
	m = &manifest{Seed: a.seed, Position: a.position}
	// A replay has not yet caught up with all relations on disk. Until it has, a flush runs only to free memory, and the manifest keeps its
	// Position, which must not move back.
	if a.position.Less(a.consistentFrom) {
		if all || s.awaitsRefill() {
			return nil, nil, nil, nil
		}
		m.Position = a.durable
	}
	least := s.flushThreshold()
	for _, r := range a.relations {
		r.isInManifest = true // From now on, install may copy the manifest's entry with this id to r.saved.
		isOverBudget := r.memory() >= least
		isAhead := s.positionOf(r).Less(s.savedPosition(r.id)) // The replay has not reached the Position that the relation has on disk.
		isDue := all || (isOverBudget && !isAhead)
		switch {
		case r.dirty && isDue, all && slices.ContainsFunc(r.segments, (*segmentState).needsRewrite):
			j, err := s.freezeRelation(r, all)
			if err != nil {
				a.failed = err
				return nil, nil, nil, err
			}
			jobs = append(jobs, j)
		// The relation is not flushed, and keeps its entry in the manifest. If it is unchanged, the entry is valid for the current Position
		// too.
		case r.saved.Schemas != nil:
			entry := r.saved
			if !r.dirty && !isAhead {
				entry.Position = s.positionOf(r)
			}
			m.Relations = append(m.Relations, entry)
		default:
			// The relation has never been flushed. It is listed at the old durable Position, so that a replay brings all its rows.
			b, err := encodeSchema(r.schema)
			if err != nil {
				return nil, nil, nil, err
			}
			history := r.savedHistory()
			if history != nil {
				history.Rewritten = delta.Position{}
			}
			m.Relations = append(m.Relations, manifestRelation{ID: r.id, Keyed: r.keyed, Position: s.savedPosition(r.id), Schemas: [][]manifestField{b}, History: history,
				Derived: r.emptyDerived()})
		}
	}
	isManifestCurrent := a.durable == a.position && len(a.garbage) == 0
	if len(jobs) == 0 && (!all || isManifestCurrent) { // Even without jobs, a full flush replaces a manifest that is out of date.
		return nil, nil, nil, nil
	}
	old, a.garbage = a.garbage, nil
	s.publish()
	return jobs, m, old, nil
}

// flushThreshold returns the size at which a relation's unflushed rows must be flushed. That is Options.RelationTail, unless all relations
// together have reached Options.AllTails. The size is then lowered until the flush frees at least half of the memory. The caller holds
// Store.apply.
func (s *Store) flushThreshold() int64 {
	a, least := &s.apply, int64(s.opts.RelationTail)
	if a.memory < int64(s.opts.AllTails) {
		return least
	}
	var sizes []int64
	for _, r := range a.relations {
		sizes = append(sizes, r.memory())
	}
	slices.Sort(sizes)
	kept := int64(0)
	for _, size := range sizes {
		kept += size
		if 2*kept > a.memory { // This relation and the larger ones together hold at least half of the memory.
			return min(least, size, a.memory/8) // Any relation with an eighth of the memory is flushed too.
		}
	}
	return least
}

// awaitsRefill reports whether a replay has dropped a relation that its later ticks may fill again. No manifest may be written then, because
// one that omits the relation would mean that the relation is empty. The caller holds Store.apply.
func (s *Store) awaitsRefill() bool {
	for id := range s.apply.droppedFrom {
		if s.apply.relations[id] == nil {
			return true
		}
	}
	return false
}

// freezeRelation closes the tail of r (its unflushed rows) to new rows, chooses the old segments to merge, and returns the job that writes
// them as one segment. The parameter all is that of Store.flush.
func (s *Store) freezeRelation(r *relation, all bool) (*flushJob, error) {
	if err := s.drainBacklog(r); err != nil {
		return nil, err
	}
	r.backlog = backlog{} // The buffers of the decoded edits are dropped, because they may still hold the bytes of erased rows.
	j := &flushJob{r: r, isLowPriority: all, schema: r.schema}
	j.entry = manifestRelation{ID: r.id, Keyed: r.keyed, Position: s.positionOf(r), Unfinished: r.partialTick.rows, Mark: r.mark,
		History: r.savedHistory(), Derived: r.copyDerived()}
	if r.tail != nil {
		if err := r.tail.seal(); err != nil {
			return nil, err
		}
		r.frozen = append(r.frozen, r.tail)
		r.tail = nil
		s.noteChange(r)
	}
	var fresh, rows, bytes int64 // fresh counts the live rows of the frozen tails. The other two include the dead rows.
	for _, t := range r.frozen {
		c := flushInput{tail: t, rows: t.rows(), dead: t.dead.share(), arrivals: t.arrivals}
		fresh, rows = fresh+c.liveRows(), rows+c.rows
		for _, rec := range t.sealed {
			bytes += recordBytes(rec)
		}
		j.sources = append(j.sources, c)
	}
	width := bytes / max(rows, 1)
	toMerge := s.pickSegmentsToMerge(r, fresh, width, !all)
	maps.DeleteFunc(toMerge, func(g *segmentState, _ bool) bool { return g.damage.Load() != nil })
	if r.derived != nil {
		r.keepOrder(toMerge) // The rows of an append-only view must stay in order.
	}
	var merged []flushInput
	for _, g := range r.segments {
		if toMerge[g] {
			rows, bytes = rows+g.rows, bytes+g.rows*cmp.Or(g.width, width)
			merged = append(merged, flushInput{segment: g, rows: g.rows, dead: g.dead.share(), arrivals: g.arrivals})
			continue
		}
		j.kept, j.arrivals = append(j.kept, g), append(j.arrivals, g.arrivals)
		if g.dead.count() > 0 {
			j.vectors = append(j.vectors, deletionVector{g.number, g.dead.share()})
		}
	}
	j.sources = append(merged, j.sources...) // The older rows come first in the new segment.
	j.arrivals = append(j.arrivals, arrivalsOf(j.sources))
	r.dirty = false
	if n := countLiveRows(j.sources); n > 0 {
		j.segment = s.newSegment(r.id, s.newFileNumber(), relaxNotNull(r.schema, j.sources), n)
		j.segment.width = bytes / rows
	}
	if len(j.vectors) > 0 {
		j.deleted = &manifestFile{Number: s.newFileNumber()}
	}
	return j, nil
}

func countLiveRows(sources []flushInput) (n int64) {
	for i := range sources {
		n += sources[i].liveRows()
	}
	return n
}

// largeFileBytes is the file size from which a segment of a relation without keys is no longer merged for being small, however few rows it
// has.
const largeFileBytes = 2 << 20

// maxMergedBytes bounds the size in memory of the rows of small segments that one flush merges. Wide rows may compress into a small file, and
// a tick that has filled the memory must wait for the running flush.
const maxMergedBytes = 64 << 20

// pickSegmentsToMerge chooses the old segments that a flush merges into its new segment. fresh is the number of live rows that the flush
// takes from memory, and width is their average size in bytes. busy means that the flush runs to free memory, so the next flush may follow at
// once. It chooses three kinds of segments:
//   - Segments in which a quarter of the rows are dead. For a keyed relation in a busy flush the threshold is three quarters, because more
//     rows are about to die.
//   - One segment that must be rewritten (needsRewrite).
//   - Small segments, if merging them lowers the number of files. In a busy flush, a small segment is merged only if the new segment has at
//     least as many rows, because otherwise every flush would rewrite it. The same rule holds in any flush for a small segment whose rows are
//     so wide that together they exceed Options.RelationTail.
func (s *Store) pickSegmentsToMerge(r *relation, fresh, width int64, busy bool) map[*segmentState]bool {
	toMerge := map[*segmentState]bool{}
	var small []*segmentState
	total := fresh // total is the number of rows that the new segment has so far.
	for _, g := range r.segments {
		dead := g.dead.count()
		live := g.rows - dead
		hasManyDead := 4*dead >= g.rows
		if busy && r.keyed {
			hasManyDead = 4*live <= g.rows
		}
		shouldCompact := dead > 0 && (hasManyDead || g.purging)
		switch {
		// Compaction may fill the new segment to a quarter of maxSegmentRows. A required rewrite may fill it completely, if it is chosen first.
		case shouldCompact && total+live <= maxSegmentRows/4,
			g.needsRewrite() && len(toMerge) == 0 && total+live <= maxSegmentRows:
			toMerge[g] = true
			total += live
		case live < s.opts.SmallRows && (r.keyed || g.data.Bytes < largeFileBytes):
			small = append(small, g)
		}
	}
	if len(small) > 1 || total > 0 { // Merging a single small segment with nothing else would not lower the number of files.
		room := int64(maxMergedBytes)
		for _, g := range slices.Backward(small) {
			live := g.rows - g.dead.count()
			size := live * cmp.Or(g.width, width)
			fits := total+live <= maxSegmentRows/4 && size <= room
			isCheap := !busy && size <= int64(s.opts.RelationTail)
			if fits && (live <= total || isCheap) {
				toMerge[g] = true
				total += live
				room -= size
			}
		}
	}
	return toMerge
}

// commit completes the manifest m with the files that the jobs have written, and writes it. After an error, the result tried is true if the
// old manifest may have been replaced nevertheless.
func (s *Store) commit(jobs []*flushJob, m *manifest) (tried bool, err error) {
	for _, j := range jobs {
		schemas := map[*arrow.Schema]int{}
		list := append([]*segmentState(nil), j.kept...)
		if j.segment != nil {
			list = append(list, &segmentState{segment: j.segment})
		}
		add := func(schema *arrow.Schema) (int, error) {
			i, ok := schemas[schema]
			if !ok {
				b, err := encodeSchema(schema)
				if err != nil {
					return 0, err
				}
				i = len(j.entry.Schemas)
				schemas[schema] = i
				j.entry.Schemas = append(j.entry.Schemas, b)
			}
			return i, nil
		}
		for k, g := range list {
			i, err := add(g.schema)
			if err != nil {
				return false, err
			}
			j.entry.Segments = append(j.entry.Segments, manifestSegment{Number: g.number, Schema: i, Rows: g.rows, Data: g.data, Keys: g.keys, Appends: g.appends, Arrivals: j.arrivals[k]})
		}
		// The last schema in the entry must be the relation's current schema, even if no segment has that schema.
		if i, ok := schemas[j.schema]; !ok || i != len(j.entry.Schemas)-1 {
			b, err := encodeSchema(j.schema)
			if err != nil {
				return false, err
			}
			j.entry.Schemas = append(j.entry.Schemas, b)
		}
		j.entry.Deleted = j.deleted
		m.Relations = append(m.Relations, j.entry)
	}
	s.apply.Lock()
	m.NextFile = s.apply.nextFile
	s.apply.Unlock()
	return writeManifest(s.fs, s.opts.Dir, m)
}

// install is the last step of a flush. It replaces the inputs of each job by the job's new segment, and releases old, the files that the new
// manifest no longer names.
func (s *Store) install(jobs []*flushJob, m *manifest, old []*refCount) {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	for _, j := range jobs {
		if a.relations[j.r.id] == j.r {
			old = append(old, s.installRelation(j)...)
			continue
		}
		// The relation was dropped during the flush. This manifest names its new files, and the next one will not.
		if j.segment != nil {
			a.garbage = append(a.garbage, &j.segment.refCount)
		}
		if j.deleted != nil {
			a.garbage = append(a.garbage, s.obsoleteFile(s.deletedPath(j.r.id, j.deleted.Number)))
		}
	}
	for _, e := range m.Relations {
		if r := a.relations[e.ID]; r != nil && r.isInManifest {
			r.saved = e
		}
	}
	a.durable = m.Position
	// The new state is published first, so that new snapshots refer to none of the files that are released below.
	s.publish()
	for _, c := range old {
		c.obsolete.Store(true)
		c.release()
	}
	if slices.ContainsFunc(jobs, (*flushJob).dropsExpired) {
		s.retired.Add(1)
	}
}

func (j *flushJob) dropsExpired() bool {
	return !j.r.keyed && slices.ContainsFunc(j.sources, func(c flushInput) bool { return c.liveRows() < c.rows })
}

// Retired returns the number of flushes that have replaced files which contained expired rows. Such a file stays on disk until every Snapshot
// from before the flush is closed.
func (s *Store) Retired() uint64 { return s.retired.Load() }

// installRelation replaces the inputs of one flush job by its new segment, and returns the files that the manifest no longer names. Rows that
// were deleted, replaced or expired during the flush are marked dead in the new segment.
func (s *Store) installRelation(j *flushJob) (old []*refCount) {
	r := j.r
	old, r.replaced = r.replaced, nil
	if d := r.saved.Deleted; d != nil {
		old = append(old, s.obsoleteFile(s.deletedPath(r.id, d.Number)))
	}
	r.segments = j.kept
	var made *segmentState
	if j.segment != nil {
		made = &segmentState{segment: j.segment, arrivals: j.arrivals[len(j.kept)]}
		r.segments = append(r.segments, made)
	}
	for i := range j.sources {
		c := &j.sources[i]
		var dead *deadRows
		if c.tail != nil {
			dead = &c.tail.dead
			old = append(old, &c.tail.refCount)
		} else {
			dead = &c.segment.dead
			old = append(old, &c.segment.refCount)
		}
		if dead.rows == nil {
			continue
		}
		// dead has the input's dead rows now, and c.dead has those at the freeze. A row that is only in dead was copied, so made is not nil.
		for it := dead.rows.Iterator(); it.HasNext(); {
			if row := it.Next(); c.dead == nil || !c.dead.Contains(row) {
				made.dead.add(c.newRowNumber(row))
			}
		}
	}
	r.frozen = nil
	r.locator.setSegments(r.segments)
	s.noteChange(r)
	return old
}

// abandon undoes a failed flush, and removes the files that it has written. The rows that it was to write stay in memory (relation.frozen),
// and the next flush writes them.
func (s *Store) abandon(jobs []*flushJob, old []*refCount) {
	a := &s.apply
	a.Lock()
	defer a.Unlock()
	a.garbage = append(a.garbage, old...)
	for _, j := range jobs {
		j.r.dirty = true
		if j.segment != nil {
			j.segment.obsolete.Store(true)
			j.segment.release()
		}
		if j.deleted != nil {
			s.fs.Remove(s.deletedPath(j.r.id, j.deleted.Number))
		}
	}
}

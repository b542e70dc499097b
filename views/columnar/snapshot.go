package columnar

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views"
)

// After each tick the store publishes a version, which has an immutable Relation for each relation, and a Snapshot is a reference to one
// version. A Relation consists of Parquet segments and of tails, which have the newest rows in memory. A tail's rows are sealed into
// batches of up to 2,048, and the rest are open. Deleted and replaced rows stay where they are, and are marked dead in bitmaps. Reference
// counts keep a file until the last version that has it is released.

var _ views.Snapshot = (*Snapshot)(nil)

// Snapshot is the state of all relations at one Position. It is safe for concurrent use, and its files stay on disk until Close.
type Snapshot struct {
	store  *Store
	v      *version
	closed atomic.Bool
}

// Snapshot returns the newest state. Errors: Unavailable after a restart, until the replay has brought all relations to one Position.
func (s *Store) Snapshot() (*Snapshot, error) {
	v := s.published.acquire()
	if v == nil || !v.readable {
		v.release()
		return nil, errs.New(errs.Unavailable, "the column store is not ready: it is reading the log since the last start")
	}
	return &Snapshot{store: s, v: v}, nil
}

// Position returns the Position of the last tick that the snapshot includes.
func (s *Snapshot) Position() delta.Position { return s.v.position }

// Close releases the snapshot's files.
func (s *Snapshot) Close() error {
	if !s.closed.Swap(true) {
		s.v.release()
	}
	return nil
}

// Relation returns a relation, or false if the relation has never had rows. The call may be slow: it may first have to decode the relation's
// latest changes, or to wait for a large tick that is being applied in the background.
func (s *Snapshot) Relation(id delta.RelationID) (*Relation, bool) {
	r, ok := s.v.relations.get(id)
	return r.resolve(), ok
}

// Size is the approximate size of a relation.
type Size struct{ Rows, Bytes int64 }

// measure returns the number of a relation's live rows, and the bytes of its segments and of its finished batches in memory. The caller holds
// Store.apply.
func (r *relation) measure() Size {
	size := Size{Rows: r.live}
	for _, g := range r.segments {
		size.Bytes += g.data.Bytes
	}
	for _, t := range r.tails() {
		if t.sealedRows > 0 {
			size.Bytes += t.sealedBytes
		}
	}
	return size
}

// SizeOf returns the size of a relation without keys. It never waits. If a large tick is still being applied to the relation in the
// background, it returns an earlier size.
func (s *Snapshot) SizeOf(id delta.RelationID) Size {
	r, ok := s.v.relations.get(id)
	if !ok {
		return Size{}
	}
	// A placeholder for a background tick has the earlier size. Once that tick has been applied, resolved has the new size.
	if r.pending != nil {
		return cmp.Or(r.pending.resolved.Load(), r).size
	}
	return r.size
}

// Relations gives the ids of all relations, in no order.
func (s *Snapshot) Relations() []delta.RelationID {
	ids := []delta.RelationID{}
	for r := range s.v.relations.all() {
		ids = append(ids, r.ID)
	}
	return ids
}

// Relation is the immutable state of one relation in a snapshot, and is valid until the snapshot is closed. Its rows are the rows of Segments
// and Tails that are not marked as deleted, plus the newest rows, which the method Open returns.
type Relation struct {
	ID     delta.RelationID
	Schema *arrow.Schema
	Keyed  bool
	Rows   int64          // the number of live rows
	Mark   delta.Position // a Position that the store keeps for its caller: the RelationChange.Mark of the last change
	// History says how far back the methods Appended and RowsAt can read.
	History History
	// Derived is nil unless the relation is an append-only view.
	Derived *Derived
	// Segments are the relation's Parquet files, and Tails hold its unflushed rows. Both are in the order of their creation, oldest first,
	// which need not be the order of their rows (see InOrder). There is usually at most one tail. During a flush there is also the tail that
	// is being written.
	Segments []Segment
	Tails    []Tail

	refCount
	store    *Store
	scans    *appender.Demand // the mutable relation's, or nil for a copy that has none
	size     Size
	pending  *pendingChanges // the changes that were not applied yet when this copy was made, or nil
	failure  error           // the error that kept those changes from being applied
	tailRows []tailRows
	open     []arrow.Record
	openAt   int64 // the number that the first row of open has in its tail
	openDead *roaring.Bitmap

	openOnce sync.Once
	openRec  arrow.Record
	openErr  error
}

// Segment is one Parquet file of a relation. The bitmap Deleted must only be read. It shares memory with other bitmaps, so even its Clone
// method modifies it.
type Segment struct {
	Path    string
	Rows    int64 // including dead rows
	Bytes   int64
	Deleted *roaring.Bitmap // the numbers of the dead rows in the file, or nil
	// Schema is the file's schema, which has a prefix of the relation's columns. For the file's rows, a column that was added later is NULL,
	// or has the default with which it was added (row.Absent). Columns that were renamed later have their old names.
	Schema *arrow.Schema

	segment *segment
}

// Tail holds unflushed rows of a relation in memory, as finished Arrow batches. The bitmap Deleted must only be read, as in Segment.
type Tail struct {
	Bytes   int64           // the approximate size in memory
	Rows    int64           // including dead rows
	Deleted *roaring.Bitmap // the numbers of the dead rows, or nil; some may be beyond Rows
	// Batches have at most 2,048 rows each.
	Batches []arrow.Record
	Schema  *arrow.Schema
	// NaNColumns are the decimal columns that may have a NaN, dead rows included.
	NaNColumns []int

	file *tailFile
}

// File makes the Batches available in a file, for another process to read. It writes only the batches that the file still lacks. The file's
// first size bytes are then an Arrow IPC stream of the Batches, until the snapshot is closed. Errors: Unavailable when the disk has no space;
// a later call may succeed.
func (t *Tail) File() (path string, size int64, err error) {
	size, err = t.file.write(t.Schema, t.Batches)
	return t.file.path, size, err
}

// Open returns the relation's newest live rows, which are not yet in a finished batch of Tails, and are in no file. There are fewer than
// 2,048 of them. The record is shared, and must not be released.
func (r *Relation) Open() (arrow.Record, error) {
	if r.scans != nil { // Every scan of all rows comes here, in either executor.
		r.scans.NoteRead()
	}
	r.openOnce.Do(func() {
		if len(r.open) == 0 {
			r.openRec = emptyRecord(r.Schema)
			return
		}
		rec, err := concatenate(r.Schema, r.open)
		if err == nil {
			rec, err = dropDeadRows(rec, r.openAt, r.openDead)
		}
		r.openRec, r.openErr = rec, err
	})
	return r.openRec, cmp.Or(r.failure, r.openErr)
}

// version is the published state of all relations after a tick.
type version struct {
	refCount
	position  delta.Position
	readable  bool
	relations directory
}

func (v *version) release() {
	if v != nil {
		v.refCount.release()
	}
}

// versionSlot holds the newest version.
type versionSlot struct {
	mu struct {
		sync.Mutex
		v *version
	}
}

// acquire returns the newest version with a reference that the caller must release. It returns nil once the store is closed.
func (p *versionSlot) acquire() *version {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.v != nil {
		p.mu.v.retain()
	}
	return p.mu.v
}

func (p *versionSlot) replace(v *version) {
	p.mu.Lock()
	old := p.mu.v
	p.mu.v = v
	p.mu.Unlock()
	old.release()
}

// publish makes the current state of the relations visible to new snapshots, as a new version. The new version shares the unchanged relations
// with the previous version. The caller holds Store.apply.
func (s *Store) publish() {
	a := &s.apply
	old := s.published.acquire()
	defer old.release()
	before := new(directory)
	if old != nil {
		before = &old.relations
	}
	// After a restart, the relations are at different Positions until the replay has reached consistentFrom.
	v := &version{position: a.position, readable: !a.position.Less(a.consistentFrom)}
	v.relations = before.with(maps.Keys(a.changed), func(id delta.RelationID) *Relation {
		if r := a.relations[id]; r != nil {
			return s.snapshotOrPlaceholder(r)
		}
		return nil
	})
	clear(a.changed)
	v.refs.Store(1)
	v.free = func(bool) { v.relations.release() }
	s.published.replace(v)
}

// snapshotRelation returns an immutable copy of a relation's current state, which holds references to its segments and tails.
func (s *Store) snapshotRelation(r *relation) *Relation {
	w := &Relation{ID: r.id, Schema: r.schema, Keyed: r.keyed, Rows: r.live, Mark: r.mark, History: r.history, Derived: r.copyDerived(), store: s}
	w.size, w.scans = r.measure(), &r.scans
	var held []*refCount
	for _, g := range r.segments {
		w.Segments = append(w.Segments, Segment{
			Path: g.path, Rows: g.rows, Bytes: g.data.Bytes, Deleted: g.dead.share(), Schema: g.schema, segment: g.segment,
		})
		held = append(held, &g.refCount)
	}
	for _, t := range r.tails() {
		dead := t.dead.share()
		// Only the current tail can have open rows, because a flush seals the rows of the tails that it takes.
		if t == r.tail {
			w.open, w.openAt, w.openDead = t.open, t.sealedRows, dead
		}
		// tailRows lets a reader visit the rows of a relation without keys in the order of their appends.
		if !r.keyed {
			w.tailRows = append(w.tailRows, tailRows{t.sealed, t.open, t.runs, dead})
		}
		held = append(held, &t.refCount)
		if t.sealedRows > 0 {
			w.Tails = append(w.Tails, Tail{file: &t.file, Bytes: t.sealedBytes, Rows: t.sealedRows, Deleted: dead, Batches: t.sealed, Schema: t.schema, NaNColumns: t.nan})
		}
	}
	for _, c := range held {
		c.retain()
	}
	w.refs.Store(1)
	w.free = func(bool) {
		// A copy that lacked some changes owns a reference to the complete copy that was made for it later.
		if w.pending != nil && w.pending.resolved.Load() != nil {
			w.pending.resolved.Load().release()
		}
		for _, c := range held {
			c.release()
		}
	}
	return w
}

package columnar

import (
	"cmp"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/views"
)

var _ views.Snapshot = (*Snapshot)(nil)

// Snapshot is all relations at one Position. It is safe for several goroutines; what it names stays until Close.
type Snapshot struct {
	store  *Store
	v      *version
	closed atomic.Bool
}

// Snapshot gives the newest state. Errors: Unavailable while the ticks since before a restart are being replayed.
func (s *Store) Snapshot() (*Snapshot, error) {
	v := s.published.acquire()
	if v == nil || !v.readable {
		v.release()
		return nil, errs.New(errs.Unavailable, "the column store is not ready: it is reading the log since the last start")
	}
	return &Snapshot{store: s, v: v}, nil
}

// Position says what the snapshot has seen.
func (s *Snapshot) Position() delta.Position { return s.v.position }

// Close gives up the files that the snapshot names.
func (s *Snapshot) Close() error {
	if !s.closed.Swap(true) {
		s.v.release()
	}
	return nil
}

// Relation gives a relation; false: it has had no rows. It may have to decode the Edits of the latest ticks first,
// or to wait for a Background.
func (s *Snapshot) Relation(id delta.RelationID) (*Relation, bool) {
	r, ok := s.v.relations.get(id)
	return r.complete(), ok
}

// Relations gives the ids of all relations, in no order.
func (s *Snapshot) Relations() []delta.RelationID {
	ids := []delta.RelationID{}
	for r := range s.v.relations.all() {
		ids = append(ids, r.ID)
	}
	return ids
}

// Relation is one relation of a snapshot, unchanging and valid until the snapshot is closed. Its rows are those of the
// segments and tails that are not dead, and those of Open.
type Relation struct {
	ID     delta.RelationID
	Schema *arrow.Schema
	Keyed  bool
	Rows   int64          // living ones
	Mark   delta.Position // of the last change
	// History bounds Appended and RowsAt.
	History History
	// Derived is nil unless the relation is derived.
	Derived *Derived
	// Segments and Tails are in the order in which their rows came, oldest first. There is mostly one tail, or none;
	// while a flush runs also the one being flushed.
	Segments []Segment
	Tails    []Tail

	counted
	store    *Store
	debt     *debt // nil: it lacks nothing
	failure  error // of decoding its Edits, or of its Background
	tailRows []tailRows
	open     []arrow.Record
	openAt   int64 // the tail row number of the first open row
	openDead *roaring.Bitmap

	openOnce sync.Once
	openRec  arrow.Record
	openErr  error
}

// Segment is a Parquet file. Only read Deleted: it shares memory with others, and even a Clone changes it.
type Segment struct {
	Path    string
	Rows    int64 // dead ones among them
	Bytes   int64
	Deleted *roaring.Bitmap // row numbers in the file; nil: no row is dead
	// Schema is that of the file: the first columns of the relation's. Columns added since are null in its rows; columns
	// renamed since have their old name.
	Schema *arrow.Schema

	segment *segment
}

// Tail is rows in memory that are in no segment yet. Only read Deleted.
type Tail struct {
	Bytes   int64           // about, in memory
	Rows    int64           // dead ones among them
	Deleted *roaring.Bitmap // row numbers in the file, and of rows after Rows; nil: no row is dead
	// Batches have at most 2,048 rows each.
	Batches []arrow.Record
	Schema  *arrow.Schema
	// NaNColumns are the decimal columns that may have a NaN, dead rows included.
	NaNColumns []int

	file *tailFile
}

// File writes what a file lacks of the tail. Its first size bytes are then an Arrow IPC stream of the Batches, until the snapshot is closed.
// Errors: Unavailable when the disk has no space; a later call may succeed.
func (t *Tail) File() (path string, size int64, err error) {
	size, err = t.file.write(t.Schema, t.Batches)
	return t.file.path, size, err
}

// Open gives the newest rows, fewer than 2,048, which are in no file; dead ones are left out. The record is shared: it is
// not to be released.
func (r *Relation) Open() (arrow.Record, error) {
	r.openOnce.Do(func() {
		if len(r.open) == 0 {
			r.openRec = emptyRecord(r.Schema)
			return
		}
		rec, err := concatenate(r.Schema, r.open)
		if err == nil {
			rec, err = living(rec, r.openAt, r.openDead)
		}
		r.openRec, r.openErr = rec, err
	})
	return r.openRec, cmp.Or(r.failure, r.openErr)
}

// version is the published state of all relations after a tick.
type version struct {
	counted
	position  delta.Position
	readable  bool
	relations directory
}

func (v *version) release() {
	if v != nil {
		v.counted.release()
	}
}

// published holds the newest version.
type published struct {
	mu struct {
		sync.Mutex
		v *version
	}
}

// acquire gives the newest version, retained; nil after replace(nil).
func (p *published) acquire() *version {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.v != nil {
		p.mu.v.retain()
	}
	return p.mu.v
}

func (p *published) replace(v *version) {
	p.mu.Lock()
	old := p.mu.v
	p.mu.v = v
	p.mu.Unlock()
	old.release()
}

// publish makes the applier's state the newest version. Relations that did not change are shared with the version
// before. Caller holds apply.
func (s *Store) publish() {
	a := &s.apply
	old := s.published.acquire()
	defer old.release()
	before := new(directory)
	if old != nil {
		before = &old.relations
	}
	v := &version{position: a.position, readable: !a.position.Less(a.readable)}
	v.relations = before.with(maps.Keys(a.changed), func(id delta.RelationID) *Relation {
		if r := a.relations[id]; r != nil {
			return s.show(r)
		}
		return nil
	})
	clear(a.changed)
	v.refs.Store(1)
	v.free = func(bool) { v.relations.release() }
	s.published.replace(v)
}

// view makes the unchanging form of a relation.
func (s *Store) view(r *relation) *Relation {
	w := &Relation{ID: r.id, Schema: r.schema, Keyed: r.keyed, Rows: r.live, Mark: r.mark, History: r.history, Derived: r.copyDerived(), store: s}
	var held []*counted
	for _, g := range r.segments {
		w.Segments = append(w.Segments, Segment{
			Path: g.path, Rows: g.rows, Bytes: g.data.Bytes, Deleted: g.dead.share(), Schema: g.schema, segment: g.segment,
		})
		held = append(held, &g.counted)
	}
	for _, t := range r.tails() {
		dead := t.dead.share()
		if t == r.tail {
			w.open, w.openAt, w.openDead = t.open, t.sealedRows, dead
		}
		if !r.keyed {
			w.tailRows = append(w.tailRows, tailRows{t.sealed, t.open, t.runs, dead})
		}
		held = append(held, &t.counted)
		if t.sealedRows > 0 {
			w.Tails = append(w.Tails, Tail{file: &t.file, Bytes: t.sealedBytes, Rows: t.sealedRows, Deleted: dead, Batches: t.sealed, Schema: t.schema, NaNColumns: t.nan})
		}
	}
	for _, c := range held {
		c.retain()
	}
	w.refs.Store(1)
	w.free = func(bool) {
		if w.debt != nil && w.debt.paid.Load() != nil {
			w.debt.paid.Load().release()
		}
		for _, c := range held {
			c.release()
		}
	}
	return w
}

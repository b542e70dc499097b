package columnar

import (
	"slices"
	"sync/atomic"

	"github.com/RoaringBitmap/roaring/v2"
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/appender"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file has the writer's state of one relation. Its rows are in segments, which are immutable Parquet files, and in tails, which hold
// the unflushed rows in memory. No row is changed in place: an update marks the old row dead in a bitmap, and appends the new row to the
// tail. Snapshots share segments and tails by reference counts.

// refCount is a reference count. It calls free when the last reference is released.
type refCount struct {
	refs     atomic.Int64
	obsolete atomic.Bool         // set once the manifest no longer names the file, which free then removes
	free     func(obsolete bool) // called once
}

func (c *refCount) retain() { c.refs.Add(1) }

// retainIfHeld takes a reference unless the count has already reached zero, and reports whether it took one.
func (c *refCount) retainIfHeld() bool {
	for {
		if n := c.refs.Load(); n == 0 || c.refs.CompareAndSwap(n, n+1) {
			return n > 0
		}
	}
}

func (c *refCount) release() {
	if c.refs.Add(-1) == 0 {
		c.free(c.obsolete.Load())
	}
}

// deadRows is the bitmap of the dead rows of a tail or segment. One goroutine changes it. Snapshots hold immutable copies, which share
// memory with it until it changes.
type deadRows struct {
	rows   *roaring.Bitmap // nil if no row is dead
	shared *roaring.Bitmap // the newest copy, or nil if rows has changed since
}

// add marks a row dead, and reports whether the row was live before.
func (d *deadRows) add(row uint32) bool {
	if d.rows == nil {
		d.rows = roaring.New()
		d.rows.SetCopyOnWrite(true)
	}
	d.shared = nil
	return d.rows.CheckedAdd(row)
}

func (d *deadRows) has(row uint32) bool { return d.rows != nil && d.rows.Contains(row) }

func (d *deadRows) count() int64 {
	if d.rows == nil {
		return 0
	}
	return int64(d.rows.GetCardinality())
}

// share returns an immutable copy of the bitmap, or nil if no row is dead. The holder must not even call Clone on the copy, because Clone
// modifies a copy-on-write bitmap.
func (d *deadRows) share() *roaring.Bitmap {
	if d.rows != nil && d.shared == nil {
		d.shared = d.rows.Clone()
	}
	return d.shared
}

// segment is one immutable Parquet file of a relation. In a keyed relation it comes with a key file, which maps the hashes of keys to rows.
type segment struct {
	refCount
	number  uint64
	schema  *arrow.Schema
	rows    int64
	data    fileSum
	keys    *fileSum
	path    string
	keyPath string
	index   *keyIndex
	// appends describes the file that says which append brought each row. It is nil for a keyed relation, and for a segment from a release
	// that wrote no such file.
	appends     *appendsFile
	appendsPath string
	verified    atomic.Bool // this process has written the file, or has verified its checksum
	damage      atomic.Pointer[error]
	// width is the mean size of a row in memory. It is 0 unless this process has written the segment.
	width int64
	// statistics caches what the Parquet footer says about the columns. It is nil until a query needs it.
	statistics atomic.Pointer[statistics]
}

// segmentState is a segment together with its mutable state, such as its dead rows. The mutex Store.apply guards that state.
type segmentState struct {
	*segment
	dead          deadRows
	arrivals      arrivals
	purging       bool // Purge is waiting for the segment to be rewritten
	locatorNumber int  // the segment's number in the locator, or 0 if it is not there
}

// relation is the mutable state of one relation in the column store: its segments, and the rows that are not flushed yet.
// Store.apply guards it.
type relation struct {
	id     delta.RelationID
	keyed  bool
	schema *arrow.Schema

	segments    []*segmentState
	frozen      []*tail     // the closed tails, which wait for a flush to finish, oldest first
	tail        *tail       // the newest rows, in memory; nil until the first row after a flush
	replaced    []*refCount // the segments from before Store.Replace, which the manifest names until the relation is flushed
	backlog     backlog
	locator     locator
	pendingDead []keyHash // keys that markDeadInSegments has yet to look for in the segments

	live            int64
	accountedMemory int64 // the relation's share of Store.apply.memory
	dirty           bool  // the relation has changes that no flush has taken yet

	// saved is the relation's entry in the manifest. After a restart, ticks up to its Position are skipped.
	saved manifestRelation
	// isInManifest is set by the first flush that includes the relation. Until then, a manifest entry with the same id belongs to an earlier
	// relation that was dropped, and must not be copied to saved.
	isInManifest bool
	mark         delta.Position

	// background has the large ticks that are still being applied to the relation in the background, oldest first.
	background  []*Background
	partialTick partialTick
	history     History
	derived     *Derived        // nil unless the relation is an append-only view
	scans       appender.Demand // needs no lock
}

// tails returns the relation's buffers of unflushed rows, oldest first. The list includes those that are being flushed.
func (r *relation) tails() []*tail {
	all := append([]*tail(nil), r.frozen...)
	if r.tail != nil {
		all = append(all, r.tail)
	}
	return all
}

func (r *relation) memory() (n int64) {
	for _, t := range r.tails() {
		n += t.memory
	}
	return n + r.backlog.memory()
}

// markDead marks the live row of a key dead, if there is one. It searches only the unflushed rows. If the key is not among them, it queues
// the key for Store.markDeadInSegments, which the caller must call afterwards.
func (r *relation) markDead(h keyHash) {
	inTail := func(t *tail) bool {
		row, ok := t.liveRow(h)
		if ok {
			t.dead.add(row)
		}
		return ok
	}
	if r.tail != nil && inTail(r.tail) || slices.ContainsFunc(r.frozen, inTail) {
		r.live--
	} else if len(r.segments) > 0 {
		r.pendingDead = append(r.pendingDead, h)
	}
}

// addKey records the key of the row that will be appended next to the relation's unflushed rows, and counts that row as live.
func (r *relation) addKey(h keyHash) {
	t := r.tail
	// The capacity is doubled, because append grows a large slice by only a quarter.
	if n := len(t.hashes); n == cap(t.hashes) {
		t.hashes = slices.Grow(t.hashes, n+1)
	}
	t.hashes, t.memory = append(t.hashes, h), t.memory+tailKeyBytes
	r.live++
}

// checkSchema returns an error unless rows with the given schema can be added to r. The schema must begin with columns of r's types, and may
// have more columns at the end.
//
// A relation that stores no rows accepts any schema. A flush lists such a relation at an earlier Position but with its newest schema, so a
// replay may bring rows from before a column was added or changed.
func (r *relation) checkSchema(schema *arrow.Schema) error {
	if len(r.segments) == 0 && len(r.tails()) == 0 {
		return nil
	}
	old := r.schema
	if schema.NumFields() < old.NumFields() {
		return errs.New(errs.Unsupported, "columnar: relation %d has %d columns, rows with %d cannot follow", r.id, old.NumFields(), schema.NumFields())
	}
	for i, f := range old.Fields() {
		if g := schema.Field(i); !arrow.TypeEqual(f.Type, g.Type) {
			return errs.New(errs.Unsupported, "columnar: column %q of relation %d is %v, rows with %v cannot follow", f.Name, r.id, f.Type, g.Type)
		}
	}
	return nil
}
